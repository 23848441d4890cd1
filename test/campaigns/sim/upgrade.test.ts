import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { OLD_RELEASES } from '../../../campaigns/sim/releases.ts'
import { FEATURES } from '../../../src/transport/hello.ts'

describe('a rolling upgrade', () => {
  // The simulator fails if a node on the older release has to apply an entry from the newer one.
  for (const oldRelease of Object.values(OLD_RELEASES))
    it(`from ${oldRelease.name} raises the feature level once every node supports it`, () =>
      outsidePromises(() => {
        const calm = new CalmCluster(1, 3, ['n2', 'n3'], { oldRelease })
        const { world } = calm
        const client = calm.client('a')
        const levels = () => new Set(world.nodes.map(({ replica }) => replica?.view().featureLevel))
        calm.waitFor(client.put('x', '1'))
        calm.advance(5000)
        world.node('n2').upgrade()
        calm.advance(5000)
        assert.deepEqual(levels(), new Set([oldRelease.level]))
        const { revision } = calm.waitFor(client.put('x', '2'))
        world.node('n3').upgrade()
        calm.advance(5000)
        assert.deepEqual(levels(), new Set([NEWEST_LEVEL]))
        assert.equal(calm.waitFor(client.put('x', '3')).revision, revision + 1, 'the level takes no revision')
      }))

  it('starts only from releases whose peer features this one has', () => {
    const features = Object.values(OLD_RELEASES).flatMap((release) => release.features)
    assert.deepEqual(
      features.filter((feature) => !FEATURES.includes(feature)),
      [],
    )
  })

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
