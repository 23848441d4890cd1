// Forces a snapshot from one release to another, and checks the receiver's state.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { unaryCall } from '../../src/client/network/unary-call.ts'
import type { BalsaClient } from '../../src/index.ts'
import { clusterMethods } from '../../src/wire/proto.ts'
import { until } from '../../test/support/until.ts'

/** Enough for a node that only restarts to catch up from the log. */
export const LOG_KEEP_BYTES = 4 * 2 ** 20

/** Together, more than the log keeps, and than a receiver queues. */
const VALUES = 96
const VALUE_BYTES = 128 * 1024

/** Writes until the log no longer reaches back to a stopped node. Returns what it wrote. */
export async function outrunLog(client: BalsaClient): Promise<Map<string, Buffer>> {
  const running = async () => (await client.status()).nodes.filter(({ reachable }) => reachable)
  await client.put('missed', '')
  const missed = Math.max(...(await running()).map(({ lastIndex }) => lastIndex!))
  const values = new Map(Array.from({ length: VALUES }, (_, i) => [`missed/${i}`, randomBytes(VALUE_BYTES)]))
  for (const [key, value] of values) await client.put(key, value)
  await until('trimmed logs', async () => (await running()).every(({ firstIndex }) => firstIndex! > missed))
  return values
}

/** Waits until a node logs that it has installed a snapshot. */
export async function installedSnapshot(node: {
  readonly output: string
}): Promise<{ peer: string; index: number }> {
  const find = () => /^.*installed the snapshot from.*\n/m.exec(node.output)?.[0]
  const line = await until('a snapshot', find, { evidence: () => `\n${node.output}` })
  return JSON.parse(line) as { peer: string; index: number }
}

/** Compares the nodes' state hashes at an entry after `afterIndex`, and returns that entry's index. */
export function assertSameHashes(endpoints: readonly string[], afterIndex: number): Promise<number> {
  return until('a hash of the same entry from every node', async () => {
    const responses = await Promise.all(
      endpoints.map((endpoint) => unaryCall(endpoint, clusterMethods().StateDigests, {}, 10_000)),
    )
    const index = Math.min(...responses.map(({ digests }) => digests.at(-1)?.index ?? 0))
    const hashes = responses.map(({ digests }) => digests.find((digest) => digest.index === index)?.hash)
    if (index <= afterIndex || hashes.includes(undefined)) return undefined
    assert.equal(new Set(hashes).size, 1, `the hashes at entry ${index} differ: ${hashes.join(', ')}`)
    return index
  })
}
