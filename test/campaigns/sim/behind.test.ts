import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { MemberAction } from '../../../src/wire/admin/members.ts'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'

function change(calm: CalmCluster, action: MemberAction, id: string): void {
  const { world } = calm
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

describe('a member that was down', () => {
  it('finds a leader that joined in the meantime', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 5)
      const { world } = calm
      calm.advance(2000)
      change(calm, 'remove', 'n5')
      calm.advance(1000)
      world.node('n2').crash(false)
      change(calm, 'learner', 'n5')
      calm.advance(2000)
      change(calm, 'voter', 'n5')
      world.node(world.leader!).transferLeadership('n5')
      calm.advance(3000)
      assert.equal(world.leader, 'n5')
      world.node('n2').start()
      calm.advance(30_000)
      assert.equal(world.node('n2').replica!.view().leader, 'n5')
    }))
})

describe('a member that is receiving a snapshot', () => {
  const interruptions: Record<string, (calm: CalmCluster, id: string) => void> = {
    'it is removed and added again'(calm, id) {
      change(calm, 'remove', id)
      change(calm, 'learner', id)
    },
    // The first change also records the founders' incarnations, which resets the leader's progress for them.
    'another member is added': (calm) => change(calm, 'learner', 'n4'),
    'it is demoted': (calm, id) => change(calm, 'learner', id),
    'it restarts'({ world }, id) {
      world.node(id).crash(false)
      world.node(id).start()
    },
    'its connections are reset': ({ world }, id) => world.network.reset(world.leader!, id),
    'the leader changes'({ world }, id) {
      const successor = world.ids.find((other) => other !== id && other !== world.leader)!
      world.node(world.leader!).transferLeadership(successor)
    },
  }

  for (const [what, interrupt] of Object.entries(interruptions)) {
    it(`catches up if ${what}`, () =>
      outsidePromises(() => {
        const calm = new CalmCluster(1, 3, [], { logKeepBytes: 0, checkpointIntervalMs: 100 })
        const { world } = calm
        calm.advance(2000)
        const id = world.ids.find((other) => other !== world.leader)!
        const viewOf = (node: string) => world.node(node).replica?.view()
        world.node(id).crash(false)
        const client = calm.client('a')
        for (let i = 0; i < 10; i++) calm.waitFor(client.put(`k${i}`, 'v'))
        calm.advance(1000)
        const { commitIndex, firstIndex } = viewOf(world.leader!)!
        world.node(id).start()
        const { disk } = world.node(id)
        disk.behavior.addedSyncMs = 2000
        const databases = disk.image().databases.size
        for (let waits = 0; disk.image().databases.size === databases; waits++) {
          assert.ok(waits < 1000, 'no snapshot is offered')
          calm.advance(10)
        }
        interrupt(calm, id)
        assert.ok((viewOf(id)?.lastIndex ?? 0) < firstIndex - 1, 'the snapshot arrived too early')
        calm.advance(20_000)
        assert.ok(viewOf(id)!.commitIndex >= commitIndex)
      }))
  }
})
