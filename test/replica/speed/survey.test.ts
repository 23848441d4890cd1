import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Comparison } from '../../../src/replica/speed/comparison.ts'
import { Survey } from '../../../src/replica/speed/survey.ts'

/** Returns what the leader n1 concludes after a minute in which the voters need these times to commit. */
function fasterThanLeader(commitMs: Record<string, number>): readonly string[] {
  const isClearlyFaster = (one: string, other: string): boolean => 2 * commitMs[one]! <= commitMs[other]!
  const comparison: Partial<Comparison> = {
    isClearlyFaster,
    mayBeFaster: isClearlyFaster,
    linksOf: () => new Map(),
  }
  const survey = new Survey('n1')
  for (let now = 0; now < 60_000; now += 100) survey.update(now, comparison as Comparison, ['n2', 'n3'])
  return survey.faster
}

describe('a survey', () => {
  it('finds no successor among voters that are about as slow as the leader', () =>
    assert.deepEqual(fasterThanLeader({ n1: 100, n2: 100, n3: 80 }), []))

  it('finds only the voter that is clearly faster', () =>
    assert.deepEqual(fasterThanLeader({ n1: 100, n2: 100, n3: 5 }), ['n3']))
})
