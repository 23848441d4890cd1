import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

describe('balsa init', () => {
  it('creates the directory with which a node founds its cluster, once', async () => {
    const data = temporaryDirectory()
    const init = () => balsa('init', '--data', data, '--cluster-name', 'shop', '--json')
    assert.deepEqual(JSON.parse((await init()).text), {
      id: 'n1',
      clusterName: 'shop',
      members: ['n1'],
      data,
    })
    await using node = await startLiveNode({ data, clusterName: 'shop', bootstrap: 'off' })
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put('a', 'b')
    assert.equal((await init()).exitCode, 7)
    assert.equal((await client.get('a'))?.text(), 'b')
  })

  for (const flags of [[], ['--peers', 'n1=127.0.0.1:8001']])
    it(`refuses a node that only joins (${flags.join(' ')})`, async () => {
      const data = join(temporaryDirectory(), 'n4')
      const result = await balsa('init', '--id', 'n4', '--data', data, '--join', '127.0.0.1:1', ...flags)
      assert.match(result.errors, /set up to join a cluster/)
      assert.equal(result.exitCode, 2)
      assert.equal(existsSync(data), false)
    })
})
