import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Clock } from '../../../src/common/clock.ts'
import { routerOf } from '../../requests/support/router.ts'
import { EtcdError } from '../../../src/api/etcd/errors.ts'
import { EtcdStore } from '../../../src/api/etcd/store.ts'
import type { Pending } from '../../../src/replica/pending.ts'
import { status } from '../../../src/rpc/status.ts'
import type { Method } from '../../../src/requests/request.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'

const clock = {
  now: () => 0,
  after: (_milliseconds: number, run: () => void) => void setImmediate(run),
} as unknown as Clock

const leader = () => ({ id: 'n1', clientAddress: '', term: 1 })

type Detail = Pick<ErrorDetail, 'code' | 'notExecuted' | 'reason'>

/** Resolves to the error of a request that is refused with each of these details in turn. */
async function errorFor(
  ask: (store: EtcdStore, members: Method<object, unknown>) => Promise<unknown>,
  details: readonly Detail[],
): Promise<EtcdError> {
  const left = [...details]
  const refuse = (request: Pending<never>): void =>
    request.fail({ message: 'no', leader: undefined, ...left.shift()! })
  const members = { kind: 'other', execute: refuse }
  const router = routerOf({ store: { write: (_command, request) => refuse(request) }, clock, leader })
  const store = new EtcdStore(router, { tokenOf: () => undefined })
  const error: unknown = await ask(store, members as unknown as Method<object, unknown>).catch(
    (why: unknown) => why,
  )
  assert.ok(error instanceof EtcdError, String(error))
  assert.deepEqual(left, [])
  return error
}

const ann = { peerName: 'ann' }

describe("the store behind etcd's API", () => {
  it('retries a write, or reports it as not executed, only if nothing was done', async () => {
    const { message } = await errorFor(
      (store) => store.write({ type: 'delete', key: Buffer.from('k') }, ann),
      [
        { code: 'NOT_LEADER', notExecuted: true },
        { code: 'UNAVAILABLE', notExecuted: false },
      ],
    )
    assert.equal(message, 'etcdserver: request timed out, possibly due to connection lost')
  })

  it('treats a refusal with a reason as final, without waiting', async () => {
    const error = await errorFor(
      (store, members) => store.call(members, {}, ann),
      [{ code: 'UNAVAILABLE', reason: 'LEARNER_NOT_READY', notExecuted: true }],
    )
    assert.equal(error.code, status.FAILED_PRECONDITION)
    assert.match(error.message, /in sync with leader$/)
  })

  it('reports auth errors for membership changes, so that clients get a new token', async () => {
    const error = await errorFor(
      (store, members) => store.call(members, {}, ann),
      [{ code: 'UNAUTHENTICATED', notExecuted: true }],
    )
    assert.deepEqual([error.code, error.message], [status.UNAUTHENTICATED, 'etcdserver: invalid auth token'])
  })
})
