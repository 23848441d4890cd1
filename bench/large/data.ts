import { randomBytes } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cluster } from './cluster.ts'

export const KEY_BYTES = 35

export const PREFIX = 'large/'

/** The prefix of every tenth key. */
export const TENTH_PREFIX = `${PREFIX}0`

/** etcd's default limits are 128 operations and 1.5 MiB per request. */
const MAX_BATCH_KEYS = 128
const MAX_BATCH_BYTES = 1024 * 1024

const IN_FLIGHT = 8
const PROGRESS_INTERVAL_MS = 5000

export interface DataSet {
  readonly keys: number
  readonly valueBytes: number
}

/** Reversed digits scatter the keys, so that their order differs from the order in which they are written. */
export function keyOf(number: number): Buffer {
  const digits = String(number).padStart(KEY_BYTES - PREFIX.length, '0')
  return Buffer.from(PREFIX + [...digits].reverse().join(''))
}

/** Writes random values to every `stride`th key. */
export async function fill(
  cluster: Cluster,
  { keys, valueBytes }: DataSet,
  log: (text: string) => void,
  stride = 1,
): Promise<void> {
  const total = Math.ceil(keys / stride)
  const batchKeys = Math.max(1, Math.min(MAX_BATCH_KEYS, Math.floor(MAX_BATCH_BYTES / valueBytes)))
  const startedAt = performance.now()
  let reportedAt = startedAt
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < total) {
      const first = next
      const length = Math.min(batchKeys, total - first)
      next += length
      const values = randomBytes(length * valueBytes)
      await cluster.putMany(
        Array.from({ length }, (_, i) => ({
          key: keyOf((first + i) * stride),
          value: values.subarray(i * valueBytes, (i + 1) * valueBytes),
        })),
      )
      if (performance.now() - reportedAt < PROGRESS_INTERVAL_MS) continue
      reportedAt = performance.now()
      const secondsLeft = Math.round(((reportedAt - startedAt) / 1000) * (total / next - 1))
      log(
        `  ${Math.floor((100 * next) / total)}% of ${total.toLocaleString('en')} keys, ${secondsLeft} s left`,
      )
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
