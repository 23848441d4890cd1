import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { startNode } from '../../../src/server/node.ts'
import { balsa, realWorld } from '../../cli/support/balsa.ts'
import { allFeatures, LiveCluster, peersOf, startMember } from '../../support/live-cluster.ts'
import { BalsaClient } from '../../../src/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

describe('--max-feature-level', () => {
  it('holds the level while any node has it, and cannot lower it afterward', async () => {
    const [dir, peers] = [temporaryDirectory(), await peersOf(2)]
    const start = (id: string, maxFeatureLevel: string) =>
      startMember({ id, dir: join(dir, id), peers, clusterName: 'held' }, { maxFeatureLevel })
    await using free = await start('n1', '0')
    await using client = new BalsaClient({ endpoints: [free.clientAddress], timeoutMs: 20_000 })
    {
      await using _holding = await start('n2', '9')
      await until('level 9', async () => (await client.status()).nodes[0]!.featureLevel === 9)
      await client.put('count', '1')
      await assert.rejects(client.increment('count', 1, { timeoutMs: 300 }), /newer release/)
      assert.match((await balsa('status', '--endpoints', free.clientAddress)).text, /level is 9, held by n2/)
    }
    {
      await using released = await start('n2', '0')
      await allFeatures([free, released])
      await client.increment('count', 1)
    }
    await using _late = await start('n2', '9')
    await client.increment('count', 1)
    assert.equal((await client.status()).nodes[0]!.featureLevel, NEWEST_LEVEL)
  })

  it('keeps a new node from joining a cluster that is past the level', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 1, 'held')
    await allFeatures(cluster.nodes)
    const world = realWorld({ startNode })
    const exited = world.run(
      ...['serve', '--id', 'n2', '--data', temporaryDirectory(), '--min-free-bytes', '0'],
      ...['--listen', '127.0.0.1:0', '--peer-listen', '127.0.0.1:0'],
      ...['--join', cluster.addresses[0]!, '--max-feature-level', '9'],
    )
    try {
      await until('the refusal', () => /n2 .*too old.*without --max-feature-level/.test(world.stdout.text), {
        evidence: () => world.stdout.text,
      })
    } finally {
      world.signals.emit('SIGTERM')
      await exited
    }
    assert.equal((await cluster.client.status()).nodes.length, 1)
  })
})
