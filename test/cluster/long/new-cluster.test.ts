import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { balsa } from '../../cli/support/balsa.ts'
import { TestCluster } from '../../support/cluster.ts'

describe('a cluster that has permanently lost its majority', () => {
  it('continues as a new cluster from the last directory, which new nodes can join but old members cannot', async () => {
    await using cluster = await TestCluster.start()
    const [returning, , survivor] = cluster.nodes
    await cluster.client().put('a', '1')
    await cluster.converged()
    const force = ['recover', '--data', survivor!.dataDir, '--force-new-cluster']
    assert.match((await balsa(...force, '--yes')).errors, /in use|another process/, 'not while it runs')
    await Promise.all(cluster.nodes.map((node) => node.kill()))

    const told = await balsa(...force)
    assert.equal(told.exitCode, 0, told.errors)
    assert.match(told.text, /last entry has term \d+ and index \d+.*highest term.*--force-new-cluster --yes/s)
    const done = await balsa(...force, '--yes')
    assert.equal(done.exitCode, 0, done.errors)

    survivor!.start()
    const client = cluster.client({ nodes: [survivor!] })
    assert.equal((await client.get('a'))?.text(), '1')
    const joined = await cluster.join('n0', survivor!)
    await cluster.until('n0 to vote', async () => {
      const members = await client.members()
      return (members.length === 2 && members.every(({ voter }) => voter)) || undefined
    })
    assert.equal((await cluster.client({ nodes: [joined] }).get('a'))?.text(), '1')

    returning!.start()
    for (const node of [returning!, survivor!])
      await cluster.until(
        `${node.id} to refuse the other`,
        () => /n1 belongs to cluster .*n3 belongs to cluster .* with --join/.test(node.log) || undefined,
      )
  })
})
