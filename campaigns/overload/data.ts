import { randomBytes } from 'node:crypto'
import type { Cluster } from '../../bench/clusters/cluster.ts'

/** The keys that scenarios need, at full scale. Each set is stored under its name. */
export const DATA = Object.freeze({
  changes: { keys: 10_000, valueBytes: 300 },
  pods: { keys: 10_000, valueBytes: 10_000 },
  jobs: { keys: 300_000, valueBytes: 8 },
  million: { keys: 1_000_000, valueBytes: 8 },
})

/** One of {@link DATA}. */
export type DataSet = keyof typeof DATA

/** A count at a smaller scale, at least 1. */
export function scaled(count: number, scale: number): number {
  return Math.max(1, Math.round(count * scale))
}

/** Keys sort by their number. */
export function keyOf(prefix: string, number: number): Buffer {
  return Buffer.from(`${prefix}/${String(number).padStart(7, '0')}`)
}

/** The etcd range of the first `count` keys. */
export function firstKeys(prefix: string, count: number): { key: Buffer; rangeEnd: Buffer } {
  return { key: keyOf(prefix, 0), rangeEnd: keyOf(prefix, count) }
}

/** Writes a set with incompressible values, and returns a revision at or before its first change. */
export async function load(system: Cluster, set: DataSet, scale: number): Promise<number> {
  const { valueBytes } = DATA[set]
  const keys = scaled(DATA[set].keys, scale)
  // etcd allows 128 operations per transaction.
  const batch = Math.min(system.name === 'etcd' ? 128 : 2000, Math.ceil(250_000 / valueBytes))
  const before = await system.revision()
  let next = 0
  const write = async (): Promise<void> => {
    while (next < keys) {
      const from = next
      next = Math.min(keys, from + batch)
      const values = randomBytes((next - from) * valueBytes)
      const pairs = Array.from({ length: next - from }, (_, i) => ({
        key: keyOf(set, from + i),
        value: values.subarray(i * valueBytes, (i + 1) * valueBytes),
      }))
      await system.putMany(pairs)
    }
  }
  await Promise.all(Array.from({ length: 8 }, write))
  return before + 1
}
