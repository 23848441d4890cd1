import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { TestCluster, type Flags } from '../../support/cluster.ts'

describe('cluster membership', () => {
  it('refuses nodes started with a different peer list, with a clear message', async () => {
    await using cluster = await TestCluster.create()
    const [first, second, odd] = cluster.nodes
    const list = cluster.nodes.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',')
    first!.start()
    second!.start()
    odd!.start({ '--peers': `${list},n4=127.0.0.1:1` })
    for (const node of cluster.nodes) {
      await cluster.until(
        `${node.id} to say so`,
        () => /same cluster name and the same list of peers/.test(node.log) || undefined,
      )
    }
    await cluster.until('the others to wait for it', () => /waiting for n3/.test(first!.log) || undefined)
    // A different list means a different cluster, so this cluster's status omits the third node.
    assert.deepEqual(
      (await cluster.statuses()).map(({ id, term }) => [id, term]),
      [
        ['n1', 0],
        ['n2', 0],
      ],
    )
    await odd!.kill()
    await rm(odd!.dataDir, { recursive: true })
    odd!.start()
    await cluster.client().put('a', '1')
  })

  it('does not start on the directory of another node or cluster: exit code 7, and nothing is changed', async () => {
    await using cluster = await TestCluster.start({ nodes: 1 })
    const [node] = cluster.nodes
    await cluster.client().put('a', '1')
    await node!.stop()
    const wrong: readonly (readonly [Flags, RegExp])[] = [
      [{ '--cluster-name': 'other' }, /cluster/],
      [{ '--id': 'n2', '--peers': `n2=${node!.peerAddress}` }, /n1/],
    ]
    for (const [flags, words] of wrong) {
      node!.start(flags)
      assert.deepEqual(await node!.ended, { code: 7, signal: null })
      assert.match(node!.log.slice(-2000), words)
    }
    node!.start()
    assert.equal((await cluster.client().get('a'))?.text(), '1')
  })

  it('does not start on a damaged directory: exit code 4, with the problem and the fix', async () => {
    await using cluster = await TestCluster.start()
    const leader = await cluster.leader()
    const [victim] = cluster.othersThan(leader.id)
    await cluster.client().put('a', '1')
    await cluster.converged()
    await victim!.stop()
    await rm(join(victim!.dataDir, 'mark'))
    victim!.start()
    assert.deepEqual(await victim!.ended, { code: 4, signal: null })
    assert.match(victim!.log.slice(-3000), /mark/)
    await cluster.client().put('a', '2')
  })
})
