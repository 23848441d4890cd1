import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { type Flags, TestCluster, type TestNode } from '../../support/cluster.ts'

/** Starts three founders with the same flags. Returns a function that restarts a node with them. */
async function startRepairing(cluster: TestCluster, extra: Flags = {}) {
  const addresses = cluster.nodes.map(({ clientAddress }) => clientAddress).join(',')
  const flags = { '--self-repair': 'on', '--join': addresses, '--stop-wait-ms': '0', ...extra }
  for (const node of cluster.nodes) node.start(flags)
  await cluster.leader()
  await cluster.client().put('a', '1')
  return { flags, restart: (node: TestNode) => node.start({ ...flags, '--bootstrap': 'off' }) }
}

function logged(cluster: TestCluster, node: TestNode, text: string, from = 0): Promise<unknown> {
  return cluster.until(`${node.id} to log "${text}"`, () => node.log.includes(text, from))
}

async function expectVoters(cluster: TestCluster, ids: string): Promise<void> {
  const client = cluster.client()
  await cluster.until(`the voters ${ids}`, async () => {
    const members = await client.members().catch(() => [])
    const voters = members.filter(({ voter, connected }) => voter && connected).map(({ id }) => id)
    return members.length === voters.length && voters.sort().join(' ') === ids
  })
}

const damage = (node: TestNode): Promise<void> => writeFile(join(node.dataDir, 'peers'), 'damaged')

describe('self-repair', () => {
  it('replaces an empty disk, then a damaged one, and keeps the damaged data', async () => {
    await using cluster = await TestCluster.create()
    const { restart } = await startRepairing(cluster)
    const wiped = await cluster.leader()
    await wiped.kill()
    await rm(wiped.dataDir, { recursive: true })
    restart(wiped)
    await logged(cluster, wiped, 'this node is now a voter')

    const damaged = cluster.othersThan(wiped.id)[0]!
    await damaged.kill()
    await damage(damaged)
    restart(damaged)
    await logged(cluster, damaged, 'this node is now a voter')
    assert.ok(existsSync(join(`${damaged.dataDir}.damaged-1`, 'identity')))
    await expectVoters(cluster, 'n1 n2 n3')
    await cluster.converged()
    assert.equal((await cluster.client({ nodes: [damaged] }).get('a'))?.text(), '1')

    await damaged.kill()
    await damage(damaged)
    for (const copy of [2, 3]) await mkdir(`${damaged.dataDir}.damaged-${copy}`)
    restart(damaged)
    assert.equal((await damaged.ended).code, 4)
    assert.match(damaged.log, /already kept 3 damaged copies/)
  })

  it('leaves a lost majority to the operator, and founds no second cluster', async () => {
    await using cluster = await TestCluster.create()
    const { flags, restart } = await startRepairing(cluster)
    const [survivor, wiped, damaged] = cluster.nodes as [TestNode, TestNode, TestNode]
    await cluster.converged()
    await Promise.all([wiped.kill(), damaged.kill()])
    await cluster.until('the survivor to lose its leader', async () =>
      (await cluster.statuses()).every(({ health }) => health.startsWith('no leader')),
    )
    await rm(wiped.dataDir, { recursive: true })
    await damage(damaged)
    wiped.start(flags)
    restart(damaged)
    await logged(cluster, wiped, 'will not found a new one: n1 has data')
    await logged(cluster, damaged, 'the damaged data stays in place')
    assert.equal(existsSync(`${damaged.dataDir}.damaged-1`), false)

    await Promise.all([survivor.kill(), wiped.kill()])
    restart(wiped)
    await logged(cluster, wiped, '--bootstrap is off')
    assert.deepEqual(await wiped.stop(), { code: 0, signal: null })
    assert.equal((await damaged.stop()).code, 4)
  })

  it('removes a voter that is gone, but not below --voters', async () => {
    await using cluster = await TestCluster.create()
    const { flags } = await startRepairing(cluster, { '--remove-after-ms': '500' })
    const [gone] = cluster.othersThan((await cluster.leader()).id)
    await gone!.kill()
    const client = cluster.client()
    const until = Date.now() + 4 * cluster.electionMs
    while (Date.now() < until) assert.equal((await client.members()).length, 3)

    await cluster.join('n4', cluster.nodes[0]!, flags)
    await expectVoters(cluster, [...cluster.othersThan(gone!.id)].map(({ id }) => id).join(' '))
    // It comes back with its data.
    gone!.start({ ...flags, '--remove-after-ms': '1h' })
    await logged(cluster, gone!, 'this node is now a voter')
  })
})
