import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LEVELS, readTails } from './recording.ts'
import { Release } from './release.ts'

// `record-tails.ts` describes the entries.
describe('the entries after the checkpoint of a node of 0.7.0', () => {
  for (const level of LEVELS) {
    it(`get the results and hashes that they got at level ${level}`, async () => {
      const tails = readTails(level)
      const release = new Release()
      using _ = release.lowerLimits(tails.limits)
      assert.deepEqual(await release.replay(tails), tails.replayed)
    })
  }
})
