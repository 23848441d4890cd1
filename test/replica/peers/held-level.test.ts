import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { allFeatures, peersOf, startMember } from '../../support/live-cluster.ts'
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
})
