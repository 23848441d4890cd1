import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { inspectIdentity } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { hasRecording, RECORDED_RELEASES, unpackDirectory } from './recording.ts'

function unpacked(release: string, name: string): string {
  const data = temporaryDirectory()
  unpackDirectory(release, data, name)
  return data
}

for (const release of RECORDED_RELEASES.filter((each) => hasRecording(each, 'joined.json'))) {
  describe(`the grown cluster of release ${release}`, () => {
    it('knows at which index a node joined', async () => {
      const { joined, joinedIndex } = await inspectIdentity(new NodeDisk(unpacked(release, 'joined')))
      assert.deepEqual(joined?.voters, ['n1'])
      assert.equal(typeof joinedIndex, 'number')
    })

    it('keeps its keys and members', async () => {
      const settings = { clusterName: 'grown', minFreeBytes: '0' }
      await using founder = await startLiveNode({ ...settings, data: unpacked(release, 'founder') })
      await using client = new BalsaClient({ endpoints: [founder.clientAddress] })
      assert.equal((await client.get('greeting'))?.text(), 'hello')
      assert.deepEqual(
        (await client.members()).map(({ id }) => id),
        ['n1', 'n2'],
      )
    })
  })
}
