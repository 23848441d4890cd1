import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { ResourceExhaustedError } from '../../src/index.ts'
import { SmallDisk } from '../../test/cluster/support/small-disk.ts'
import { TestCluster, type TestNode } from '../../test/support/cluster.ts'

/** One of three nodes has a small disk and no free-space guard. */
export async function fullDisk(): Promise<void> {
  using disk = new SmallDisk(48)
  await using cluster = await TestCluster.create()
  const [victim, ...others] = cluster.nodes as [TestNode, ...TestNode[]]
  const small = { '--data': join(disk.path, 'n1'), '--min-free-bytes': '0' }
  for (const node of others) node.start()
  victim.start(small)
  await cluster.leader()
  const client = cluster.client()
  const value = randomBytes(256 * 1024)
  let acknowledged = 0
  while (victim.running && acknowledged < 1000) await client.put(`k${acknowledged++}`, value)
  assert.deepEqual(await victim.ended, { code: 6, signal: null }, victim.log.slice(-3000))
  assert.match(victim.log.slice(-4000), /no space left on device\. Free up/)
  for (let i = 0; i < 20; i++) await client.put(`after${i}`, 'x')
  disk.grow(1024)
  victim.start(small)
  await cluster.converged()
  for (let i = 0; i < acknowledged; i++) {
    assert.equal((await client.get(`k${i}`))?.version, 1, `k${i} was acknowledged`)
  }
}

/** A single node with a small disk and the free-space guard enabled. */
export async function lowSpace(): Promise<void> {
  using disk = new SmallDisk(224)
  await using cluster = await TestCluster.create({ nodes: 1 })
  const [node] = cluster.nodes as [TestNode]
  node.start({ '--data': join(disk.path, 'n1'), '--min-free-bytes': '128MiB' })
  await cluster.leader()
  const client = cluster.client()
  await client.put('first', 'x')
  const value = randomBytes(64 * 1024)
  let refusal: unknown
  for (let i = 0; i < 4000 && refusal === undefined; i++) {
    await client.put(`k${i}`, value).catch((error: unknown) => (refusal = error))
    // Write slowly: the guard checks once per second, and the disk is tiny.
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
  assert.ok(refusal instanceof ResourceExhaustedError, `${String(refusal)}\n${node.log.slice(-3000)}`)
  assert.equal(refusal.outcomeUnknown, false)
  assert.match(refusal.message, /n1 has [\d.]+ MiB left/)
  assert.equal((await client.get('first'))?.text(), 'x')
  assert.equal((await client.delete('k0')).deleted, true)
  const [status] = await cluster.statuses()
  assert.match(status!.health, /low on disk space/)
  disk.grow(1024)
  await cluster.until('writes to resume', () => client.put('again', 'x').catch(() => undefined))
}
