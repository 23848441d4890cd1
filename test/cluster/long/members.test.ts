import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { TestCluster } from '../../support/cluster.ts'

describe('members', () => {
  it('refuses a wiped node under its old identity with a clear message, and continues without it', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    await client.put('a', '1')
    const leader = await cluster.leader()
    const [victim, witness] = cluster.othersThan(leader.id)
    await victim!.kill()
    await rm(victim!.dataDir, { recursive: true })
    victim!.start()
    for (const node of [leader, witness!]) {
      await cluster.until(
        `${node.id} to refuse`,
        () => new RegExp(`${victim!.id} has a different data directory`).test(node.log) || undefined,
      )
    }
    await cluster.until(
      'the wiped node to be told',
      () => victim!.log.includes('has a different data directory') || undefined,
    )
    await client.put('a', '2')
    const own = (await cluster.statuses()).find(({ id }) => id === victim!.id)
    assert.equal(own?.lastIndex, 0, 'nothing is replicated to it')
    assert.match(own.health, /a different data directory/)
  })

  it('remembers an incarnation across restarts of the nodes that saw it', async () => {
    await using cluster = await TestCluster.start()
    await cluster.client().put('a', '1')
    await cluster.converged()
    const [victim, ...others] = cluster.nodes
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    await rm(victim!.dataDir, { recursive: true })
    for (const node of cluster.nodes) node.start()
    for (const node of others) {
      await cluster.until(
        `${node.id} to refuse`,
        () => node.log.includes('a different data directory') || undefined,
      )
    }
    assert.equal((await cluster.client({ nodes: others }).get('a'))?.text(), '1')
  })

  it('refuses unsafe changes unless forced', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    const leader = await cluster.leader()
    const [victim, other] = cluster.othersThan(leader.id)
    await victim!.kill()
    await cluster.until('the leader to notice', async () => {
      const members = await client.members()
      return members.some(({ id, connected }) => id === victim!.id && !connected)
    })
    const removal = [{ action: 'remove', id: other!.id }] as const
    await assert.rejects(client.changeMembers(removal), /endanger .* which is not a majority/)
    const peerAddress = '127.0.0.1:1'
    await assert.rejects(
      client.changeMembers([{ action: 'voter', id: 'n4', peerAddress }], { force: true }),
      /n4 is not a member/,
    )
    await client.changeMembers([{ action: 'learner', id: 'n4', peerAddress }])
    await assert.rejects(
      client.changeMembers([{ action: 'learner', id: 'n5', peerAddress: '127.0.0.1:2' }]),
      /n4 was added earlier and is not connected/,
    )
    await assert.rejects(client.changeMembers([{ action: 'voter', id: 'n4' }]), /n4 is not connected/)
    await client.changeMembers([{ action: 'remove', id: victim!.id }])
    assert.equal((await client.members()).length, 3)
  })

  it('loses nothing when every node is replaced, including the leader', async () => {
    await using cluster = await TestCluster.start()
    const founders = cluster.nodes
    // A long-running program knows only the founders.
    const client = cluster.client()
    await client.put('a', '1')
    const seen: (string | undefined)[] = []
    const watch = client.watch({ key: 'a' })
    const watching = (async () => {
      for await (const { entry } of watch) if (seen.push(entry?.text()) === 2) break
    })()
    await watch.begun
    for (const [i, founder] of founders.entries()) {
      const host = cluster.nodes.at(-1)!
      const joined = await cluster.join(`m${i + 1}`, host)
      await cluster.until(`${joined.id} to vote`, async () => {
        const members = await client.members().catch(() => [])
        return members.find(({ id }) => id === joined.id)?.voter ? true : undefined
      })
      await client.changeMembers([{ action: 'remove', id: founder.id }])
      await founder.kill()
    }
    await cluster.until('the new nodes alone', async () => {
      const members = await client.members().catch(() => [])
      return members.map(({ id }) => id).join(' ') === 'm1 m2 m3' || undefined
    })
    assert.equal((await client.get('a'))?.text(), '1')
    await client.put('a', '2')
    await client.put('a', '3')
    await watching
    assert.deepEqual(seen, ['2', '3'])
  })
})
