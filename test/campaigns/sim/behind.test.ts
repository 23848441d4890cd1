import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { MemberAction } from '../../../src/wire/members.ts'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'

describe('a member that was down', () => {
  it('finds a leader that joined in the meantime', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 5)
      const { world } = calm
      const change = (action: MemberAction, id: string): void => {
        for (let tries = 0; tries < 50; tries++) {
          const { memberChanges } = world.node(world.leader!).replica!
          const changes = [
            { action, id, peerAddress: peerAddress(id), clientAddress: '', incarnation: 0, featureLevel: 0 },
          ]
          const error = calm.waitFor(memberChanges.change({ changes, force: false }))
          if (error === undefined) return
          calm.advance(200)
        }
        assert.fail(`${action} ${id} is refused`)
      }
      calm.advance(2000)
      change('remove', 'n5')
      calm.advance(1000)
      world.node('n2').crash(false)
      change('learner', 'n5')
      calm.advance(2000)
      change('voter', 'n5')
      world.node(world.leader!).transferLeadership('n5')
      calm.advance(3000)
      assert.equal(world.leader, 'n5')
      world.node('n2').start()
      calm.advance(30_000)
      assert.equal(world.node('n2').replica!.view().leader, 'n5')
    }))
})
