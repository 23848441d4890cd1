import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Relay } from '../../src/tools/chaos/index.ts'
import { BalsaClient } from '../../src/index.ts'
import { Leader } from '../../src/raft/leader.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { until } from '../support/until.ts'

const ELECTION_MS = 300
const MBIT_PER_SECOND = 10
/** The number of bytes that a link carries in four election timeouts. */
const BYTES = 4 * ELECTION_MS * MBIT_PER_SECOND * 125

it('a write that takes several election timeouts to transmit keeps the leader and is applied once', async (t) => {
  const ports = await reservePorts(3)
  const ids = ['n1', 'n2', 'n3']
  const relay = await Relay.listen({ nodes: new Map(ids.map((id, i) => [id, ports[i]!])) })
  const start = (id: string, i: number) => {
    const addressOf = (peer: string) => (peer === id ? `127.0.0.1:${ports[i]}` : relay.address(id, peer))
    return startLiveNode({
      id,
      peerListen: `127.0.0.1:${ports[i]}`,
      peers: ids.map((peer) => `${peer}=${addressOf(peer)}`).join(','),
      heartbeatMs: String(ELECTION_MS / 10),
      electionMs: String(ELECTION_MS),
      minFreeBytes: '0',
    })
  }
  const nodes = await Promise.all(ids.map(start))
  const client = new BalsaClient({ endpoints: nodes.map(({ clientAddress }) => clientAddress) })
  t.after(async () => {
    await client.close()
    await Promise.all(nodes.map((node) => node.stop()))
    await relay.close()
  })
  const before = await until('all nodes to serve', async () => {
    const status = await client.status()
    return status.nodes.length === 3 && status.nodes.every(({ health }) => health === 'serving') && status
  })
  const { mock } = t.mock.method(Leader.prototype, 'propose')

  const how = { delayMs: 0, lossRate: 0, mbitPerSecond: MBIT_PER_SECOND }
  relay.setFaults({ cuts: [], slow: Object.fromEntries(ids.map((id) => [id, how])) })
  const began = performance.now()
  const pairs = Array.from({ length: 4 }, (_, i) => [`k${i}`, Buffer.alloc(BYTES / 4)] as const)
  await client.putMany(pairs, { timeoutMs: 30_000 })
  assert.ok(performance.now() - began > 3 * ELECTION_MS, 'the link was slow')

  const after = await client.status()
  assert.deepEqual([after.leader, after.term], [before.leader, before.term])
  const proposed = mock.calls.flatMap(({ result }) => result ?? [])
  assert.equal(proposed.filter(({ kind }) => kind === EntryKind.Command).length, 1)
})
