import { FaultsError } from '../faults-error.ts'
import type { Slowness } from '../target.ts'

/** The complete set of link faults. Setting it replaces the previous set. */
export interface LinkFaults {
  /** Everything that `from` sends to `to` is held back. The other direction is not affected. */
  readonly cuts: readonly (readonly [from: string, to: string])[]
  /** The slowdown of each slow node, applied to all its links in both directions. */
  readonly slow: Readonly<Record<string, Slowness>>
}

export const NO_LINK_FAULTS: LinkFaults = Object.freeze({ cuts: [], slow: {} })

/** The state of one direction of a link. */
export interface LinkState {
  readonly cut: boolean
  readonly delayMs: number
  readonly lossRate: number
  /** Infinity means no limit. */
  readonly mbitPerSecond: number
}

/**
 * The state of the link from one node to another under these faults. If both nodes are slow, their delays add up and
 * the lower bandwidth applies.
 */
export function linkState(faults: LinkFaults, from: string, to: string): LinkState {
  const ends = [faults.slow[from], faults.slow[to]].filter((end) => end !== undefined)
  return {
    cut: faults.cuts.some(([sender, receiver]) => sender === from && receiver === to),
    delayMs: ends.reduce((sum, { delayMs }) => sum + delayMs, 0),
    lossRate: 1 - ends.reduce((kept, { lossRate }) => kept * (1 - lossRate), 1),
    mbitPerSecond: Math.min(...ends.map(({ mbitPerSecond = Infinity }) => mbitPerSecond)),
  }
}

/**
 * Validates faults received as JSON from another process.
 * @throws FaultsError
 */
export function parseLinkFaults(value: unknown, nodes: readonly string[]): LinkFaults {
  const { cuts = [], slow = {} } = (typeof value === 'object' && value !== null ? value : {}) as {
    cuts?: unknown
    slow?: unknown
  }
  const isNode = (id: unknown): id is string => typeof id === 'string' && nodes.includes(id)
  if (
    !Array.isArray(cuts) ||
    !cuts.every((cut) => Array.isArray(cut) && cut.length === 2 && cut.every(isNode))
  ) {
    throw new FaultsError('"cuts" must be an array of node pairs, such as [["n1", "n2"]]')
  }
  if (typeof slow !== 'object' || slow === null || !Object.keys(slow).every(isNode)) {
    throw new FaultsError(
      '"slow" must be an object keyed by node, such as {"n1": {"delayMs": 50, "lossRate": 0}}',
    )
  }
  for (const [id, slowness] of Object.entries(slow)) checkSlowness(slowness, `slow.${id}`)
  return { cuts: cuts as LinkFaults['cuts'], slow: slow as LinkFaults['slow'] }
}

/**
 * Asserts that a value is a valid Slowness.
 * @throws FaultsError naming the invalid field
 */
export function checkSlowness(slowness: unknown, path: string): asserts slowness is Slowness {
  const {
    delayMs,
    lossRate,
    mbitPerSecond = 1,
  } = (slowness ?? {}) as Partial<Record<keyof Slowness, unknown>>
  if (typeof delayMs !== 'number' || !(delayMs >= 0 && delayMs <= 60_000)) {
    throw new FaultsError(`${path}: "delayMs" must be a number from 0 to 60000`)
  }
  if (typeof lossRate !== 'number' || !(lossRate >= 0 && lossRate < 1)) {
    throw new FaultsError(`${path}: "lossRate" must be a number from 0 (inclusive) to 1 (exclusive)`)
  }
  if (typeof mbitPerSecond !== 'number' || !(mbitPerSecond >= 0.01 && mbitPerSecond <= 10_000)) {
    throw new FaultsError(`${path}: "mbitPerSecond" must be a number from 0.01 to 10000, or omitted`)
  }
}
