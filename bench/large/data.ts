import { randomBytes } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cluster } from '../clusters/cluster.ts'

export const KEY_BYTES = 35

export const PREFIX = 'large/'

/** The keys whose numbers end with 0 to 4. */
export const HALF = Object.freeze({ from: PREFIX, to: `${PREFIX}5` })

/** etcd's default limit is 1.5 MiB per request. */
const MAX_BATCH_BYTES = 1_000_000

/** etcd keeps thousands of log entries in memory. With its maximum of 128 keys each, a node needs gigabytes. */
const MAX_BATCH_KEYS = { balsa: 2000, etcd: 48 }

/** etcd's default of 2 GiB would end the fill early. */
export const ETCD_FLAGS: readonly string[] = ['--quota-backend-bytes', `${2 ** 40}`]

const IN_FLIGHT = 8
const PROGRESS_INTERVAL_MS = 10_000

export interface DataSet {
  readonly keys: number
  readonly valueBytes: number
}

/** The disk space that one node needs. etcd's pages are often half empty. Both systems also keep a log. */
export function diskBytesOf({ keys, valueBytes }: DataSet, etcd = false): number {
  return (etcd ? 2.2 : 1.05) * keys * (KEY_BYTES + valueBytes) + 0.5e9
}

/** Reversed digits scatter the keys, so that their order differs from the order in which they are written. */
export function keyOf(number: number): Buffer {
  const digits = String(number).padStart(KEY_BYTES - PREFIX.length, '0')
  return Buffer.from(PREFIX + [...digits].reverse().join(''))
}

/** Writes random values to the keys from number `from` on, and reports every few seconds where to resume. */
export async function fill(
  cluster: Cluster,
  { keys, valueBytes }: DataSet,
  from: number,
  onProgress: (text: string, resumeAt: number) => void,
): Promise<void> {
  const batchKeys = Math.max(
    1,
    Math.min(MAX_BATCH_KEYS[cluster.name], Math.floor(MAX_BATCH_BYTES / valueBytes)),
  )
  const startedAt = performance.now()
  let reportedAt = startedAt
  let next = from
  const inFlight = new Set<number>()
  const worker = async (): Promise<void> => {
    while (next < keys) {
      const first = next
      const length = Math.min(batchKeys, keys - first)
      next += length
      inFlight.add(first)
      const values = randomBytes(length * valueBytes)
      await cluster.putMany(
        Array.from({ length }, (_, i) => ({
          key: keyOf(first + i),
          value: values.subarray(i * valueBytes, (i + 1) * valueBytes),
        })),
      )
      inFlight.delete(first)
      if (next >= keys || performance.now() - reportedAt < PROGRESS_INTERVAL_MS) continue
      reportedAt = performance.now()
      const secondsLeft = Math.round(((reportedAt - startedAt) / 1000) * ((keys - next) / (next - from)))
      const text = `${Math.floor((100 * next) / keys)}% of ${keys.toLocaleString('en')} keys, ${secondsLeft} s left`
      onProgress(text, Math.min(next, ...inFlight))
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
