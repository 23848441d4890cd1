import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { MessageListener } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import { FakeCluster, type FakeNode, Outcome } from './support.ts'

const REFUSAL = Object.freeze({ code: status.UNIMPLEMENTED, details: 'HTTP status 404' })

/** Replaces a node with a proxy that refuses every call. */
function refuse(node: FakeNode): void {
  node.kill()
  node.accept = (listener: MessageListener) => {
    let isOpen = true
    node.clock.after(1, () => isOpen && listener.closed(REFUSAL))
    const nothing = (): void => {}
    const abort = (): void => void (isOpen = false)
    return { unsentBytes: 0, abort, send: nothing, end: nothing, pause: nothing, resume: nothing }
  }
}

/** A client that has been served at its only endpoint, and knows the addresses of two other nodes. */
async function servedClient(cluster: FakeCluster) {
  for (const node of cluster.members) node.knownMembers = ['b:1', 'c:1']
  const client = cluster.client({ endpoints: ['a:1'], timeoutMs: 60_000 })
  const put = new Outcome(client.put('k', '1'))
  await cluster.clock.advance(100)
  assert.ok(put.value)
  return client
}

describe('refusals', () => {
  it('are final immediately if no node has ever responded', async () => {
    const cluster = new FakeCluster()
    refuse(cluster.n1)
    const put = new Outcome(cluster.client({ endpoints: ['a:1'], timeoutMs: 60_000 }).put('k', '1'))
    await cluster.clock.advance(100)
    assert.match(String(put.error), /HTTP status 404/)
  })

  it('are final only if all configured addresses refuse', async () => {
    const cluster = new FakeCluster()
    refuse(cluster.n1)
    cluster.n2.kill()
    const client = cluster.client({ endpoints: ['a:1', 'b:1'], timeoutMs: 60_000 })
    const put = new Outcome(client.put('k', '1'))
    await cluster.clock.advance(30_000)
    assert.equal(put.error, undefined)
    cluster.n2.up = true
    cluster.elect(cluster.n2, 2)
    await cluster.clock.advance(5000)
    assert.ok(put.value)
  })

  it('are final only after a full round, since a discovered address may work', async () => {
    const cluster = new FakeCluster()
    const client = await servedClient(cluster)
    refuse(cluster.n1)
    cluster.n2.kill()
    cluster.n3.kill()
    const first = new Outcome(client.put('k', '2'))
    await cluster.clock.advance(20_000)
    assert.match(String(first.error), /HTTP status 404/)
    // The other nodes are back. The proxy still refuses, and responds before they do.
    cluster.n2.up = cluster.n3.up = true
    cluster.elect(cluster.n2, 2)
    const second = new Outcome(client.put('k', '3'))
    await cluster.clock.advance(5000)
    assert.equal(second.error, undefined)
    assert.ok(second.value)
  })

  it('are final for a new watch only after a few seconds if a node has responded to a call', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ endpoints: ['a:1'] })
    const put = new Outcome(client.put('k', '1'))
    await cluster.clock.advance(100)
    assert.ok(put.value)
    const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
    const next = new Outcome(watch[Symbol.asyncIterator]().next())
    const refuseFor = async (seconds: number): Promise<void> => {
      for (let second = 0; second < seconds; second++) {
        for (const { listener, isOpen } of cluster.watches) if (isOpen) listener.closed(REFUSAL)
        await cluster.clock.advance(1000)
      }
    }
    await cluster.clock.advance(10)
    await refuseFor(9)
    assert.equal(next.error, undefined)
    await refuseFor(4)
    assert.match(String(next.error), /HTTP status 404/)
  })

  it('are final for a call only after a few seconds if a node has responded to a watch', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ endpoints: ['a:1'], timeoutMs: 60_000 })
    const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
    void watch[Symbol.asyncIterator]().next()
    await cluster.clock.advance(10)
    cluster.watches[0]!.listener.message(new Uint8Array(0))
    refuse(cluster.n1)
    const put = new Outcome(client.put('k', '1'))
    await cluster.clock.advance(9000)
    assert.equal(put.error, undefined)
    await cluster.clock.advance(6000)
    assert.match(String(put.error), /HTTP status 404/)
  })

  it('are ignored if they are old', async () => {
    const cluster = new FakeCluster()
    const client = await servedClient(cluster)
    cluster.n2.kill()
    cluster.n3.kill()
    const accept = cluster.n1.accept.bind(cluster.n1)
    refuse(cluster.n1)
    const first = new Outcome(client.put('k', '2', { timeoutMs: 1000 }))
    await cluster.clock.advance(3_600_000)
    assert.match(String(first.error), /^UnavailableError: .*HTTP status 404/)
    // The proxy restarts again.
    const second = new Outcome(client.put('k', '3'))
    await cluster.clock.advance(100)
    cluster.n1.up = true
    cluster.n1.accept = accept
    await cluster.clock.advance(5000)
    assert.ok(second.value)
  })

  it('end a watch even if a discovered address never responds', async () => {
    const cluster = new FakeCluster()
    const client = await servedClient(cluster)
    const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
    const next = new Outcome(watch[Symbol.asyncIterator]().next())
    await cluster.clock.advance(10)
    for (let second = 0; second < 120; second++) {
      for (const { endpoint, listener, isOpen } of cluster.watches)
        if (isOpen && endpoint === 'a:1') listener.closed(REFUSAL)
      await cluster.clock.advance(1000)
    }
    assert.match(String(next.error), /HTTP status 404/)
  })
})
