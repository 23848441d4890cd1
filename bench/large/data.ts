import { randomBytes } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cluster } from './cluster.ts'

export const KEY_BYTES = 35

export const PREFIX = 'large/'

/** The prefix of every tenth key. */
export const TENTH_PREFIX = `${PREFIX}0`

/** etcd's default limit is 1.5 MiB per request. */
const MAX_BATCH_BYTES = 1_000_000

const IN_FLIGHT = 8
const PROGRESS_INTERVAL_MS = 10_000

export interface DataSet {
  readonly keys: number
  readonly valueBytes: number
}

/** Reversed digits scatter the keys, so that their order differs from the order in which they are written. */
export function keyOf(number: number): Buffer {
  const digits = String(number).padStart(KEY_BYTES - PREFIX.length, '0')
  return Buffer.from(PREFIX + [...digits].reverse().join(''))
}

/** The keys that a store lacks: every `stride`th, from number `from` on. */
export interface MissingKeys {
  readonly from: number
  readonly stride: number
}

/** Writes random values to the missing keys, and reports its progress every few seconds. */
export async function fill(
  cluster: Cluster,
  { keys, valueBytes }: DataSet,
  { from, stride }: MissingKeys,
  onProgress: (text: string, missing: MissingKeys) => void,
): Promise<void> {
  const batchKeys = Math.max(1, Math.min(cluster.maxBatchKeys, Math.floor(MAX_BATCH_BYTES / valueBytes)))
  const startedAt = performance.now()
  let reportedAt = startedAt
  let next = from
  const inFlight = new Set<number>()
  const worker = async (): Promise<void> => {
    while (next < keys) {
      const first = next
      const length = Math.min(batchKeys, Math.ceil((keys - first) / stride))
      next += length * stride
      inFlight.add(first)
      const values = randomBytes(length * valueBytes)
      await cluster.putMany(
        Array.from({ length }, (_, i) => ({
          key: keyOf(first + i * stride),
          value: values.subarray(i * valueBytes, (i + 1) * valueBytes),
        })),
      )
      inFlight.delete(first)
      if (next >= keys || performance.now() - reportedAt < PROGRESS_INTERVAL_MS) continue
      reportedAt = performance.now()
      const secondsLeft = Math.round(((reportedAt - startedAt) / 1000) * ((keys - next) / (next - from)))
      const text = `${Math.floor((100 * next) / keys)}% of ${keys.toLocaleString('en')} keys, ${secondsLeft} s left`
      onProgress(text, { from: Math.min(next, ...inFlight), stride })
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker))
}

/** The disk space that a directory's files occupy. Files may disappear meanwhile. */
export async function directoryBytes(dir: string): Promise<number> {
  let bytes = 0
  for (const name of await readdir(dir, { recursive: true }))
    bytes += 512 * ((await stat(join(dir, name)).catch(() => undefined))?.blocks ?? 0)
  return bytes
}
