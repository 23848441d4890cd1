import type { Finding } from '../../health/findings.ts'
import type { NodeId } from '../../raft/types.ts'
import { majorityOf } from '../../raft/voting/quorum.ts'
import type { Estimate, SpeedReport } from '../../wire/peers/ping.ts'

/** A voter is clearly faster if it would commit this many times as fast, and this many milliseconds sooner. */
const FACTOR = 2
const MARGIN_MS = 20

const UNKNOWN: Estimate = Object.freeze({ lowMs: 0, highMs: Infinity })

export type Slowness = Finding<'disk slow' | 'link slow'>

/** A leader that seems slower than another voter. */
export interface SlowLeader {
  readonly id: NodeId
  readonly commitMs: number
  readonly kind: Slowness['kind']
}

/**
 * Compares the voters as leaders. It sets one's low estimates against the other's high ones, so noise, load and
 * missing reports never make a difference look larger. No duration is slow in itself, because fixed thresholds handle
 * slow faults badly (Lu et al., NSDI 2025).
 */
export class Comparison {
  readonly #voters: readonly NodeId[]
  readonly #reports: ReadonlyMap<NodeId, SpeedReport>

  constructor(voters: readonly NodeId[], reports: ReadonlyMap<NodeId, SpeedReport>) {
    this.#voters = voters
    this.#reports = reports
  }

  isClearlyFaster(id: NodeId, than: NodeId): boolean {
    const slowMs = this.commitMs(than, 'lowMs')
    return slowMs >= MARGIN_MS && isClearlyLess(this.commitMs(id, 'highMs'), slowMs)
  }

  /** Ignores the outliers of the faster voter, because among a few pings, a single one sets the high estimate. */
  mayBeFaster(id: NodeId, than: NodeId): boolean {
    const isKnown = this.commitMs(id, 'highMs') < Infinity
    return isKnown && isClearlyLess(this.commitMs(id, 'lowMs'), this.commitMs(than, 'lowMs'))
  }

  /** Returns undefined unless another voter may be faster. */
  slownessOf(id: NodeId): SlowLeader | undefined {
    const faster = this.#voters.filter((other) => this.mayBeFaster(other, id))
    if (faster.length === 0) return undefined
    const syncMs = this.#sync(id).lowMs
    const isDisk = faster.some((other) => isClearlyLess(this.commitMs(other, 'lowMs'), syncMs))
    return { id, commitMs: this.commitMs(id, 'lowMs'), kind: isDisk ? 'disk slow' : 'link slow' }
  }

  /** A weaker test, for a leader that must leave anyway. It also counts load, and syncs from before an idle period. */
  seemsFaster(id: NodeId, than: NodeId): boolean {
    const slowMs = this.commitMs(than, 'highMs')
    return slowMs < Infinity && isClearlyLess(this.commitMs(id, 'highMs'), slowMs)
  }

  /** A write needs a majority, and the leader's own disk even if the majority does not include it. */
  commitMs(leader: NodeId, bound: keyof Estimate): number {
    const acknowledgments = this.#voters
      .filter((id) => id !== leader)
      .map((id) => this.#link(leader, id)[bound] + this.#sync(id)[bound])
      .sort((a, b) => a - b)
    return Math.max(this.#sync(leader)[bound], acknowledgments[majorityOf(this.#voters.length) - 2] ?? 0)
  }

  /** Returns a voter's measured links. */
  linksOf(id: NodeId): Map<NodeId, Estimate> {
    const links = this.#voters.map((peer) => [peer, this.#link(id, peer)] as const)
    return new Map(links.filter(([, link]) => link !== UNKNOWN))
  }

  /** Names the disk or the links that make a voter clearly slower than another. */
  causeOf(id: NodeId, faster: NodeId): Slowness {
    const writeMs = this.#sync(id).lowMs
    const fastMs = this.commitMs(faster, 'highMs')
    const links = [...this.linksOf(id)]
      .filter(([, { lowMs }]) => lowMs > fastMs)
      .map(([peer, { lowMs }]) => ({ peer, roundTripMs: lowMs }))
    const isDisk = isClearlyLess(fastMs, writeMs) || links.length === 0
    return isDisk ? { kind: 'disk slow', writeMs } : { kind: 'link slow', links }
  }

  #sync(id: NodeId): Estimate {
    return this.#reports.get(id)?.sync ?? UNKNOWN
  }

  #link(one: NodeId, other: NodeId): Estimate {
    return this.#reported(one, other) ?? this.#reported(other, one) ?? UNKNOWN
  }

  #reported(by: NodeId, to: NodeId): Estimate | undefined {
    return this.#reports.get(by)?.links.find(({ peer }) => peer === to)
  }
}

export function isClearlyLess(ms: number, thanMs: number): boolean {
  return thanMs >= FACTOR * ms && thanMs >= ms + MARGIN_MS
}
