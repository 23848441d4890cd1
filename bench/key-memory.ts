import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { pino } from 'pino'
import { BalsaClient } from '../src/index.ts'
import { resolveConfig, startNode } from '../src/server/index.ts'
import { processHeap } from '../src/workarounds/garbage-limit.ts'

const KEY_BYTES = 35
const BATCH = 1000

/** Small caches and frequent checkpoints, so that little besides the index stays in memory. */
const FLAGS = {
  id: 'n1',
  listen: '127.0.0.1:0',
  peerListen: '127.0.0.1:0',
  cacheBytes: '1MiB',
  logTailBytes: '1MiB',
  checkpointIntervalMs: '500',
}

export interface KeyMemory {
  readonly keys: number
  readonly keyBytes: number
  /** V8's heap and array buffers, after garbage collection. */
  readonly bytesPerKey: number
  /** The longest of three forced collections, with both sets of keys. */
  readonly collectionMs: number
}

/**
 * Measures the memory that a node retains per key. It writes two sets of `keys` keys and counts only the second, so that fixed
 * costs cancel out. The node runs in this process, because resident memory would include garbage and mapped files.
 */
export async function measureKeyMemory(keys: number): Promise<KeyMemory> {
  const data = await mkdtemp(join(tmpdir(), 'balsa-bench-'))
  const { config } = resolveConfig({ flags: { ...FLAGS, data } })
  const node = await startNode(config, { logger: pino({ level: 'silent' }), version: 'bench' })
  try {
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    await write(client, 0, keys)
    const before = await collect(client)
    await write(client, keys, 2 * keys)
    const { retainedBytes, collectionMs } = await collect(client)
    const bytesPerKey = Math.round((retainedBytes - before.retainedBytes) / keys)
    return { keys, keyBytes: KEY_BYTES, bytesPerKey, collectionMs }
  } finally {
    await node.stop()
    await rm(data, { recursive: true })
  }
}

async function write(client: BalsaClient, from: number, to: number): Promise<void> {
  // Reversed digits scatter the keys. Ascending keys would pack the index unusually well.
  const keyOf = (n: number) => [...String(n).padStart(KEY_BYTES, '0')].reverse().join('')
  for (let first = from; first < to; first += BATCH) {
    const length = Math.min(BATCH, to - first)
    await client.putMany(Array.from({ length }, (_, i) => [keyOf(first + i), 'value'] as const))
  }
}

async function collect(client: BalsaClient): Promise<{ retainedBytes: number; collectionMs: number }> {
  const status = async () => (await client.status()).nodes[0]!
  const { lastApplied } = await status()
  while ((await status()).checkpointIndex! < lastApplied!) await sleep(100)

  const heap = processHeap(setFlagsFromString)
  let collectionMs = 0
  // Array buffers are freed in the background, after the collection that finds them.
  for (let i = 0; i < 3; i++) {
    const startedAt = performance.now()
    heap.collect()
    collectionMs = Math.max(collectionMs, Math.round(performance.now() - startedAt))
    await sleep(200)
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return { retainedBytes: heapUsed + arrayBuffers, collectionMs }
}
