import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { recorded, unpackDirectory } from '../recorded/recording.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { balsa } from './support/balsa.ts'

const HINT =
  /has format version 2; .* reads versions 3 and 4\. Start the node once with this version to migrate it\./

describe('data from the version that stored current state and history separately', () => {
  it('is read by `recover` and `backup --data` once its node has started, and left unchanged until then', async () => {
    const dir = temporaryDirectory()
    const data = join(dir, 'n1')
    unpackDirectory(2, data)
    const files = (await readdir(data)).sort()
    const commands = [
      ['recover', '--data', data, '--yes'],
      ['recover', '--data', data, '--force-new-cluster', '--yes'],
      ['backup', join(dir, 'backup'), '--data', data],
    ]
    for (const command of commands) {
      const { exitCode, errors } = await balsa(...command)
      assert.equal(exitCode, 7, command[0])
      assert.match(errors, HINT)
    }
    assert.deepEqual((await readdir(data)).sort(), files)
    await (await LiveCluster.start(dir, 1, 'old'))[Symbol.asyncDispose]()
    for (const command of commands.toReversed()) {
      const { exitCode, errors } = await balsa(...command)
      assert.equal(exitCode, 0, `${command.join(' ')}: ${errors}`)
    }
  })

  it('can be migrated by restoring a backup into a new cluster', async () => {
    const dir = temporaryDirectory()
    const file = join(dir, 'backup')
    await writeFile(file, recorded(2, 'backup'))
    const verified = await balsa('backup', 'verify', file)
    assert.equal(verified.exitCode, 0, verified.errors)
    assert.match(verified.text, /is intact: cluster "old" at revision 49: 28 keys, 1 session/)
    const options = ['--dir', join(dir, 'new'), '--cluster-name', 'new', '--first-revision', '1000']
    const restored = await balsa('restore', file, ...options)
    assert.equal(restored.exitCode, 0, restored.errors)
    for (const revision of [1001, 1002]) {
      await using cluster = await LiveCluster.start(join(dir, 'new'), 3, 'new')
      const { client } = cluster
      const entry = await client.get('key/0')
      assert.deepEqual(
        [entry?.text(), entry?.createRevision, entry?.modRevision, entry?.version],
        ['third of key/0', 1, 41, 3],
      )
      assert.equal((await client.get('large'))?.value.length, 70_000)
      assert.equal(await client.get('key/28'), undefined)
      assert.deepEqual(await client.put('key/1', 'new'), { revision })
      assert.equal((await client.get('key/1', { revision: 49 }))?.text(), 'second of key/1')
      assert.equal((await client.get('key/1', { revision: 31 }))?.text(), 'first of key/1')
      assert.equal((await client.get('key/28', { revision: 43 }))?.text(), 'first of key/28')
      assert.equal(await client.get('key/5', { revision: 5 }), undefined)
    }
  })
})
