import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { peerAddress } from '../../../campaigns/sim/engine/addresses.ts'

describe('a rolling upgrade', () => {
  // The simulator fails if a node on the older release has to apply an entry from the newer one.
  it('raises the feature level once every node supports it, and only then changes membership', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3, ['n2', 'n3'])
      const { world } = calm
      const client = calm.client('a')
      const levels = () => world.nodes.map(({ replica }) => replica?.view().featureLevel)
      const demote = async () => {
        const id = world.ids.find((each) => each !== world.leader)!
        const change = { action: 'learner', id, peerAddress: peerAddress(id), clientAddress: '' }
        const { memberChanges } = world.node(world.leader!).replica!
        const changes = [{ ...change, incarnation: 0, featureLevel: 0 }]
        return (await memberChanges.change({ changes, force: true }))?.message
      }
      calm.waitFor(client.put('x', '1'))
      calm.advance(5000)
      assert.match(calm.waitFor(demote())!, /n\d.* runs? an older release/)
      world.node('n2').upgrade()
      calm.advance(5000)
      assert.deepEqual(levels(), [0, 0, 0])
      assert.match(calm.waitFor(demote())!, /n3 runs an older release /)
      const { revision } = calm.waitFor(client.put('x', '2'))
      world.node('n3').upgrade()
      calm.advance(5000)
      assert.deepEqual(levels(), [NEWEST_LEVEL, NEWEST_LEVEL, NEWEST_LEVEL])
      assert.equal(calm.waitFor(client.put('x', '3')).revision, revision + 1, 'the level takes no revision')
      assert.equal(calm.waitFor(demote()), undefined)
      calm.advance(1000)
    }))

  it('terminates: an idle cluster writes one entry for the feature level', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3)
      calm.advance(1500)
      const { replica } = calm.world.node('n1')
      const { featureLevel, lastIndex } = replica!.view()
      calm.advance(500)
      assert.deepEqual([featureLevel, replica!.view().lastIndex - lastIndex], [NEWEST_LEVEL, 0])
    }))
})
