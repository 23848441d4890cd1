import assert from 'node:assert/strict'
import { it } from 'node:test'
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

it('a write above the feature level is retried only while a leader that knows the level is catching up', () => {
  const refusalAt = (appliedTerm: number, own: number) => {
    const levels = { allows: () => false, holdersBelow: () => [], own }
    const state = { machine: { applied: { term: appliedTerm } } }
    const guard = new RequestGuard({ levels, state } as unknown as RequestGuardDeps, false)
    const status = { role: 'leader', term: 5, leader: 'n1' } as const
    return guard.refusalOf({ featureLevel: 3 } as PendingWrite, status, {
      accessChanges: () => [],
      waiting: 0,
    })
  }
  assert.deepEqual(refusalAt(4, 3), notApplied())
  assert.deepEqual(refusalAt(5, 3), upgradeRequired())
  assert.deepEqual(refusalAt(4, 2), upgradeRequired())
})
