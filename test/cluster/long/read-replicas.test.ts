import assert from 'node:assert/strict'
import { it } from 'node:test'
import { BalsaClient } from '../../../src/index.ts'
import { TestCluster, type TestNode } from '../../support/cluster.ts'
import { needs } from '../../support/needs.ts'

async function getsAt({ clientAddress }: TestNode): Promise<number> {
  const text = await (await fetch(`http://${clientAddress}/metrics`)).text()
  return Number(/^balsa_requests_total\{.*method="get".*\} (\d+)$/im.exec(text)?.[1] ?? 0)
}

it(
  'reads its own writes on followers and a learner, and survives a paused and a killed member',
  needs('posix'),
  async () => {
    await using cluster = await TestCluster.start({ electionMs: 2000, flags: { '--write-mode': 'nilext' } })
    const endpoints = cluster.nodes.map(({ clientAddress }) => clientAddress)
    const leader = await cluster.leader()
    const learner = await cluster.join('r1', leader, { '--join-as': 'learner' })
    await cluster.converged()
    await using any = new BalsaClient({ endpoints, readFrom: 'any' })
    await using nearest = new BalsaClient({ endpoints, readFrom: 'nearest' })
    let count = 0
    const writeAndRead = async (client: BalsaClient): Promise<void> => {
      const value = `${++count}`
      await (count % 2 === 0 ? client.put('k', value) : client.put('k', value, { fast: true }))
      const consistency = count % 3 === 0 ? 'lease' : 'linearizable'
      const entries = await Promise.all([1, 2, 3, 4].map(() => client.get('k', { consistency })))
      for (const entry of entries) assert.equal(entry?.text(), value)
    }

    await cluster.until('reads at every member', async () => {
      await writeAndRead(any)
      return (await Promise.all(cluster.nodes.map(getsAt))).every((gets) => gets >= 20)
    })
    // Each read was served by the node that received it, so the leader did not have to repeat any.
    assert.ok((await getsAt(leader)) < 0.75 * 4 * count)

    await any.putMany(Array.from({ length: 20 }, (_, i) => [`scan/${i}`, 'v'] as const))
    for (const consistency of ['linearizable', 'stale'] as const) {
      const keys = []
      for await (const key of any.keys({ prefix: 'scan/' }, { pageSize: 2, consistency })) keys.push(key)
      assert.equal(keys.length, 20)
    }

    const rounds = async (): Promise<void> => {
      for (let i = 0; i < 10; i++) for (const client of [any, nearest]) await writeAndRead(client)
    }
    await rounds()
    learner.signal('SIGSTOP')
    await rounds()
    learner.signal('SIGCONT')
    const follower = cluster.othersThan(leader.id)[0]!
    await Promise.all([rounds(), follower.kill()])
    const before = await getsAt(learner)
    await cluster.until('reads at the learner again', async () => {
      await writeAndRead(any)
      return (await getsAt(learner)) > before + 5
    })
  },
)
