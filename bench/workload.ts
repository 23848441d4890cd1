import { randomBytes } from 'node:crypto'
import type { BalsaClient } from '../src/index.ts'
import { chooserOf, type KeyDistribution } from './keys.ts'
import type { LoadOptions, CallTimer } from './load.ts'

/** The operations that a worker can run in a loop. */
export const OPS = Object.freeze([
  ...(['put', 'get', 'lease-get', 'stale-get', 'mixed', 'recent'] as const),
  ...(['fast-put', 'fast-mixed', 'fast-recent'] as const),
  ...(['range', 'scan', 'count', 'increment'] as const),
])

/** One of OPS. */
export type Op = (typeof OPS)[number]

/** Whether the operation uses fast writes, which must be enabled on the nodes. */
export function isFast(op: string): boolean {
  return op.startsWith('fast-')
}

/** Whether `percent` applies to the operation. */
export function hasPercent(op: Op): boolean {
  return /mixed|recent/.test(op)
}

export interface WorkloadOptions {
  readonly keys: number
  readonly valueBytes: number
  readonly distribution: KeyDistribution
  /**
   * For `mixed`, the percentage of operations that are puts; the rest are linearizable gets. For `recent`, the
   * percentage that are a put followed by a linearizable get of the same key; the rest are gets of a random key.
   */
  readonly percent: number
}

/** An operation, and the total number of writes that it has made so far. */
export interface Workload {
  readonly run: (timed?: CallTimer) => Promise<unknown>
  readonly writes: { begun: number; acknowledged: number }
}

type Store = Pick<BalsaClient, 'put' | 'get' | 'count'> &
  Partial<Pick<BalsaClient, 'increment'>> & {
    scan(...args: Parameters<BalsaClient['scan']>): AsyncIterable<{ readonly value: Uint8Array }>
  }

const untimed: CallTimer = (_name, call) => call()

/** The number of keys that `range` reads. */
export const RANGE_KEYS = 1000

/** Uses 256 pregenerated values, so that generating random bytes is not part of the measurement. */
export function workloadOf(op: Op, client: Store, options: WorkloadOptions, random = Math.random): Workload {
  const choose = chooserOf(options.distribution, options.keys, random)
  const names = Array.from({ length: options.keys }, (_, i) => Buffer.from(`key-${i}`))
  const values = Array.from({ length: 256 }, () => randomBytes(options.valueBytes))
  const writes = { begun: 0, acknowledged: 0 }
  /** Returns the revision, or 0 for a fast write, which has none. */
  const put = async (key: Buffer): Promise<number> => {
    const value = values[writes.begun++ % values.length]!
    const revision = isFast(op)
      ? await client.put(key, value, { fast: true }).then(() => 0)
      : (await client.put(key, value)).revision
    writes.acknowledged++
    return revision
  }
  const get = () => client.get(names[choose()]!)
  const recent = async (timed: CallTimer): Promise<void> => {
    const key = names[choose()]!
    const revision = await timed('put', () => put(key))
    const entry = await timed('get of the new key', () => client.get(key))
    if (entry === undefined || entry.modRevision < revision) {
      throw new Error(`a read after the write of revision ${revision} did not see it`)
    }
  }
  const read = async (from: Buffer, limit: number | undefined, expected: number): Promise<void> => {
    let found = 0
    for await (const { value } of client.scan({ from }, { limit })) if (value.length > 0) found++
    if (found < expected) throw new Error(`a scan found ${found} keys instead of ${expected}`)
  }
  const shouldWrite = (): boolean => random() * 100 < options.percent
  const putRandom = () => put(names[choose()]!)
  const mixed = (timed: CallTimer) => (shouldWrite() ? timed('put', putRandom) : timed('get', get))
  const recentOrOld = (timed: CallTimer) => (shouldWrite() ? recent(timed) : timed('get of any key', get))
  const runs: Record<Op, LoadOptions['run']> = {
    put: putRandom,
    'fast-put': putRandom,
    increment: async () => {
      writes.begun++
      await client.increment!('counter')
      writes.acknowledged++
    },
    get,
    'lease-get': () => client.get(names[choose()]!, { consistency: 'lease' }),
    'stale-get': () => client.get(names[choose()]!, { consistency: 'stale' }),
    mixed,
    'fast-mixed': mixed,
    recent: recentOrOld,
    'fast-recent': recentOrOld,
    // A range that starts at the last key contains only that key.
    range: () => read(names[choose()]!, RANGE_KEYS, 1),
    scan: () => read(Buffer.alloc(0), undefined, options.keys),
    count: async () => {
      const found = await client.count({})
      if (found < options.keys) throw new Error(`a count found ${found} keys instead of ${options.keys}`)
    },
  }
  return { run: (timed = untimed) => runs[op](timed), writes }
}
