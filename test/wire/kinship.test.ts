import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { kinshipOf, withAncestors } from '../../src/wire/admin/kinship.ts'
import type { ClusterIds, ClusterRef } from '../../src/wire/types.ts'

/** `east:2 west:1 east` is the cluster east with identity 2, which continues west, and an east of unknown identity. */
function cluster(text: string): ClusterIds {
  const [own, ...ancestors] = text.split(' ').map((name): ClusterRef => {
    const [id, identity] = name.split(':')
    return {
      clusterId: Buffer.from(id!),
      identity: identity === undefined ? undefined : Buffer.from(identity),
    }
  })
  return withAncestors(own!, ancestors)
}

describe('the relation of a cluster to a known one', () => {
  const cases = [
    ['east:1', 'east:1', 'same'],
    ['east:1', 'east', 'same'],
    ['west:1 east:1', 'west:1', 'same'],
    ['east', 'east:1', 'unconfirmed'],
    ['east:2', 'east:1', 'unrelated'],
    ['again:2 east:1', 'again:1 east:1', 'unrelated'],
    ['west:1 east:1', 'east:1', 'successor'],
    ['west:1 east', 'east:1', 'successor'],
    ['west:1 east:1', 'east:2', 'unrelated'],
    // A restored cluster that was only seen before its first election.
    ['west:1 east:1', 'west east:1', 'same'],
    ['west:2', 'west east:1', 'unrelated'],
    // A failback under the old name.
    ['east:2 west:1 east:1', 'west:1 east:1', 'successor'],
    ['west:1 east:1', 'east:2 west:1 east:1', 'ancestor'],
    ['east:2 west:1 east:1', 'east:1', 'successor'],
    ['east:2 west:1 east', 'east', 'successor'],
    ['west:1 east', 'east:2 west:1 east', 'ancestor'],
    ['west east', 'east west', 'unrelated'],
  ] as const
  for (const [other, known, expected] of cases)
    it(`is ${expected} for [${other}] and [${known}]`, () =>
      assert.equal(kinshipOf(cluster(other), cluster(known)), expected))
})
