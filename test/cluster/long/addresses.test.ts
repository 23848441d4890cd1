import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type TestNode, TestCluster } from '../../support/cluster.ts'

/** Stops nodes, and starts them on other addresses. */
async function move(nodes: readonly TestNode[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.stop()))
  for (const node of nodes) {
    await node.move()
    node.start()
  }
}

/** Waits until the cluster has recorded its nodes' addresses. */
async function recorded(cluster: TestCluster): Promise<void> {
  const client = cluster.client()
  const wanted = cluster.nodes.map(({ id, peerAddress, clientAddress }) => [id, peerAddress, clientAddress])
  await cluster.until('the new addresses to be recorded', async () => {
    const members = await client.members().catch(() => [])
    const found = members.map(({ id, peerAddress, clientAddress }) => [id, peerAddress, clientAddress])
    return JSON.stringify(found) === JSON.stringify(wanted) || undefined
  })
  // The leader lists a change as soon as it is in its own log. The others may not have it yet.
  await cluster.converged()
}

describe('nodes that move to other addresses', () => {
  it('are found by other nodes and by clients, even if most of them move together', async () => {
    await using cluster = await TestCluster.start()
    const [stays, ...others] = cluster.nodes
    const client = cluster.client()
    await client.put('a', '1')
    await move(others)
    await client.put('a', '2')
    await recorded(cluster)

    // The two that moved can also reach each other. The client was never given their addresses.
    await stays!.kill()
    await client.put('a', '3')
    stays!.start()
    await cluster.converged()
  })

  it('are discovered by clients, even if only the client ports change', async () => {
    await using cluster = await TestCluster.start()
    const leader = await cluster.leader()
    const client = cluster.client()
    await client.put('a', '1')
    for (const node of cluster.othersThan(leader.id)) {
      await node.stop()
      await node.move({ onlyForClients: true })
      node.start()
      await cluster.converged()
    }
    await leader.kill()
    await client.put('a', '2')
  })

  it('are found by a node that was down during the move', async () => {
    await using cluster = await TestCluster.start()
    const [away, ...others] = cluster.nodes
    await away!.stop()
    await cluster.client({ nodes: others }).put('a', '1')
    await move([others[1]!])
    await cluster.client({ nodes: others }).put('a', '2')
    away!.start()
    await cluster.converged()
    assert.equal((await cluster.client({ nodes: [away!] }).get('a'))?.text(), '2')
  })

  it('find each other if all move together and their settings have the new addresses', async () => {
    await using cluster = await TestCluster.start()
    await cluster.client().put('a', '1')
    for (let round = 0; round < 2; round++) {
      // The first round records addresses. In the second, all of those are wrong.
      await move(cluster.nodes.slice(1))
      await recorded(cluster)
    }
    await Promise.all(cluster.nodes.map((node) => node.stop()))
    for (const node of cluster.nodes) await node.move()
    const peers = cluster.nodes.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',')
    for (const node of cluster.nodes) node.start({ '--peers': peers })
    await recorded(cluster)
    await cluster.client().put('a', '2')
    await cluster.converged()
  })
})
