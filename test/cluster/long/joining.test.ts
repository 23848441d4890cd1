import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../../src/index.ts'
import { TestCluster } from '../../support/cluster.ts'

/** The members by role, such as `n1 n2 n3 (n4)` with n4 as a learner. */
async function memberSummary(client: BalsaClient): Promise<string> {
  const members = await client.members()
  return members.map(({ id, voter }) => (voter ? id : `(${id})`)).join(' ')
}

describe('membership changes', () => {
  it('a node joins with one command, gets all data, and votes', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    for (let i = 0; i < 100; i++) await client.put(`k${i}`, `v${i}`)
    const [host] = cluster.nodes
    const joined = await cluster.join('n4', host!)
    await cluster.until('n4 to vote', async () =>
      (await memberSummary(client)) === 'n1 n2 n3 n4' ? true : undefined,
    )
    await cluster.converged()
    assert.equal((await cluster.client({ nodes: [joined] }).get('k99'))?.text(), 'v99')

    // Two of the four are no longer a majority. Three, including n4, are.
    const leader = await cluster.leader()
    const [victim] = cluster.othersThan(leader.id).filter(({ id }) => id !== 'n4')
    await victim!.kill()
    await client.put('after', 'one is gone')
    await joined.kill()
    joined.start()
    victim!.start()
    await cluster.converged()
  })

  it('replaces a founder while a later member leads', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    const [founder, , victim] = cluster.nodes
    await cluster.join('n4', founder!)
    await cluster.until(
      'n4 to vote',
      async () => (await memberSummary(client)) === 'n1 n2 n3 n4' || undefined,
    )
    await client.transferLeader('n4')
    await victim!.kill()
    await rm(victim!.dataDir, { recursive: true })
    victim!.start()
    const replace = () => client.changeMembers([{ action: 'replace', id: victim!.id }])
    await cluster.until('the replacement', () => replace().catch(() => undefined))
    await cluster.converged()
  })

  it('a node that lost its disk rejoins in its old place', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    await client.put('a', '1')
    const leader = await cluster.leader()
    const [victim] = cluster.othersThan(leader.id)
    await victim!.kill()
    await assert.rejects(client.changeMembers([{ action: 'replace', id: victim!.id }]), /has not reconnected/)
    await rm(victim!.dataDir, { recursive: true })
    victim!.start()
    await cluster.until(
      'the leader to notice',
      () => leader.log.includes('a different data directory') || undefined,
    )
    await client.changeMembers([{ action: 'replace', id: victim!.id }])
    await cluster.until('it to vote again', () =>
      client.changeMembers([{ action: 'voter', id: victim!.id }]).catch(() => undefined),
    )
    await cluster.converged()
    assert.equal(await memberSummary(client).then((words) => words.split(' ').sort().join(' ')), 'n1 n2 n3')
  })
})
