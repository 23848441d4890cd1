import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { inspectIdentity } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { peersOf, launchMember, serving } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { hasRecording, RECORDED_RELEASES, unpackDirectory } from './recording.ts'

function unpacked(release: string, name: string): string {
  const data = temporaryDirectory()
  unpackDirectory(release, data, name)
  return data
}

for (const release of RECORDED_RELEASES.filter((each) => hasRecording(each, 'joined.json'))) {
  describe(`the grown cluster of release ${release}`, () => {
    it('knows at which index a node joined', async () => {
      const { joined, joinedIndex } = await inspectIdentity(await NodeDisk.open(unpacked(release, 'joined')))
      assert.deepEqual(joined?.voters, ['n1'])
      assert.equal(typeof joinedIndex, 'number')
    })

    it('continues with both nodes, at new addresses', async () => {
      const cluster = { clusterName: 'grown', peers: await peersOf(2) }
      await using founder = await launchMember({ ...cluster, id: 'n1', dir: unpacked(release, 'founder') })
      await using joined = await launchMember(
        { ...cluster, id: 'n2', dir: unpacked(release, 'joined') },
        { joinAs: 'learner' },
      )
      await serving([founder, joined])
      await using client = new BalsaClient({ endpoints: [founder.clientAddress] })
      assert.equal((await client.get('greeting'))?.text(), 'hello')
      await until('n2 to be ready', async () => (await fetch(`http://${joined.clientAddress}/readyz`)).ok)
    })
  })
}
