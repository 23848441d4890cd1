import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { PendingWrite } from '../../src/replica/pending.ts'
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
