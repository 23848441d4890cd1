import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { clusterToJoin, newIdentity, readIdentity, writeIdentity } from '../../src/storage/identity.ts'
import { MemoryDisk } from '../../test/support/memory-disk.ts'

describe('the identity of a node that joins', () => {
  for (const configurationIndex of [0, 7, undefined])
    it(`keeps the index of the configuration across a restart (${configurationIndex})`, async () => {
      const disk = new MemoryDisk()
      const expected = { nodeId: 'n2', clusterName: 'balsa', members: [] }
      const addresses = { peerAddress: 'n1:8001', clientAddress: 'n1:7001' }
      const members = [
        { id: 'n1', ...addresses, voter: true, leader: true, connected: true, entriesBehind: 0 },
      ]
      const cluster = clusterToJoin({
        clusterId: Buffer.alloc(16),
        clusterName: 'balsa',
        members,
        configurationIndex,
      })
      await writeIdentity(disk, newIdentity(expected, 1, cluster))
      assert.equal((await readIdentity(disk, expected))!.joinedIndex, configurationIndex)
    })
})
