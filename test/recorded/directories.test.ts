import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { LockedError } from '../../src/index.ts'
import { inspectIdentity } from '../../src/storage/identity.ts'
import { segmentsIn } from '../../src/storage/log/segment-files.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { balsa } from '../cli/support/balsa.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { contentsOf } from './installation.ts'
import type { Directories } from './record-directories.ts'
import { hasRecording, recorded, RECORDED_RELEASES, unpackDirectory } from './recording.ts'
import { withNode } from './small-cluster.ts'

/** Starts a node on the directory, and reads all of its contents. */
function contentsIn(data: string) {
  return withNode(data, (client, node) =>
    contentsOf({ client, operator: { endpoints: [node.clientAddress], timeoutMs: 20_000 } }),
  )
}

// `record-directories.ts` describes each recording.
for (const release of RECORDED_RELEASES.filter((each) => hasRecording(each, 'directories.json'))) {
  describe(`the data directories of release ${release}`, () => {
    const expected = JSON.parse(recorded(release, 'directories.json').toString()) as Directories

    function unpacked(name: string): string {
      const data = temporaryDirectory()
      unpackDirectory(release, data, name)
      return data
    }

    for (const name of ['segments', 'trimmed'] as const) {
      it(`replays a log of several segments, and appends to it (${name})`, async () => {
        const data = unpacked(name)
        assert.ok(segmentsIn(readdirSync(data)).length > 3)
        assert.equal(existsSync(join(data, 'log-1')), name === 'segments')
        const checked = await balsa('recover', '--data', data)
        assert.match(checked.text, /No damage found/, checked.errors)
        assert.deepEqual(await contentsIn(data), expected[name])
        await withNode(data, (client) => client.put('greeting', 'upgraded'))
        assert.equal((await withNode(data, (client) => client.get('greeting')))?.text(), 'upgraded')
      })
    }

    it('knows that a restore created a directory, and has its data', async () => {
      const data = unpacked('restored')
      assert.equal((await inspectIdentity(await NodeDisk.open(data))).restored, true)
      assert.equal((await withNode(data, (client) => client.get('greeting')))?.text(), 'hello')
    })

    it('admits another reader to a shared lock, but no writer', () =>
      withNode(unpacked('shared-lock'), async (client) => {
        await client.lock('report', () => {}, { mode: 'shared', waitMs: 0 })
        await assert.rejects(client.lock('report', { waitMs: 0 }), LockedError)
      }))

    it('keeps a displaced founder down, and says that its directory is intact', async () => {
      const data = unpacked('displaced')
      await assert.rejects(startLiveNode({ data, clusterName: 'recorded' }), { exitCode: 8 })
      const { text, errors } = await balsa('recover', '--data', data)
      assert.match(text + errors, /The directory is intact/)
    })
  })
}
