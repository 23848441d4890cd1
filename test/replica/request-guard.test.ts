import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OLDEST_LEVEL } from '../../src/kv/feature-level.ts'
import type { StateMachine } from '../../src/kv/types.ts'
import type { Role } from '../../src/raft/types.ts'
import { FeatureLevels } from '../../src/replica/peers/feature-levels.ts'
import type { PendingWrite } from '../../src/replica/pending.ts'
import { notApplied, upgradeRequired } from '../../src/replica/refusals.ts'
import { RequestGuard, type RequestGuardDeps } from '../../src/replica/request-guard.ts'

it('a heavy write without a session is refused while its connection has many unread responses', () => {
  const guard = new RequestGuard({ responses: { isFull: false } } as RequestGuardDeps, false)
  const writes = [
    { weight: 1, request: { congested: true } },
    { weight: 1, request: { congested: false } },
    { request: { congested: true } },
    { weight: 1, session: 7, request: { congested: true } },
  ] as PendingWrite[]
  assert.deepEqual(
    writes.map((write) => guard.responseRefusal(write)?.notExecuted),
    [true, undefined, undefined, undefined],
  )
})

const NEXT_LEVEL = OLDEST_LEVEL + 1

interface Situation {
  readonly role?: Role
  /** The level of the applied state. */
  readonly level?: number
  /** The current term is 5. */
  readonly appliedTerm?: number
  readonly supported?: number
  /** The level that n2 holds. */
  readonly held?: number
}

/** Returns n1's refusal of a write that needs this level. */
function refusalOf(featureLevel: number, situation: Situation) {
  const { role = 'leader', level = OLDEST_LEVEL, appliedTerm = 5, supported = NEXT_LEVEL, held } = situation
  const state = { machine: { featureLevel: level, applied: { term: appliedTerm } } as StateMachine }
  const n2 = { id: 'n2', connected: true, featureLevel: held ?? supported, holdsLevel: held !== undefined }
  const levels = new FeatureLevels(supported, state, () => [n2])
  const guard = new RequestGuard({ levels, state } as unknown as RequestGuardDeps, false)
  const status = { role, term: 5, leader: role === 'leader' ? 'n1' : undefined }
  return guard.refusalOf({ featureLevel } as PendingWrite, status, { accessChanges: () => [], waiting: 0 })
}

describe('a write above the feature level', () => {
  it('is retried only while a leader that knows the level is catching up', () => {
    assert.deepEqual(refusalOf(NEXT_LEVEL, { appliedTerm: 4 }), notApplied())
    assert.deepEqual(refusalOf(NEXT_LEVEL, {}), upgradeRequired())
    assert.deepEqual(refusalOf(NEXT_LEVEL, { appliedTerm: 4, supported: OLDEST_LEVEL }), upgradeRequired())
    assert.equal(refusalOf(NEXT_LEVEL, { level: NEXT_LEVEL }), undefined)
  })

  it('is refused with the name of the node that holds the level', () => {
    const { code, reason, message } = refusalOf(NEXT_LEVEL, { held: OLDEST_LEVEL })!
    assert.deepEqual([code, reason], ['UNAVAILABLE', 'FEATURE_LEVEL_HELD'])
    assert.match(message, new RegExp(`requires feature level ${NEXT_LEVEL}, .* held by n2 with`))
    assert.equal(refusalOf(OLDEST_LEVEL, { held: OLDEST_LEVEL }), undefined)
  })
})

describe('a node whose state is below the oldest level', () => {
  for (const level of [0, OLDEST_LEVEL - 1]) {
    it(`accepts writes up to that level as leader, at level ${level}`, () => {
      for (const needed of [0, OLDEST_LEVEL])
        assert.equal(refusalOf(needed, { level, appliedTerm: 0 }), undefined)
    })

    it(`queues no write before it is leader, at level ${level}`, () => {
      for (const role of ['follower', 'candidate'] as const) {
        assert.deepEqual(refusalOf(0, { role, level }), notApplied())
        assert.equal(refusalOf(0, { role }), undefined)
      }
    })
  }
})
