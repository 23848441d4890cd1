import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as errors from '../../src/common/errors.ts'
import {
  decodeErrorDetail,
  encodeErrorDetail,
  refusalFor,
  toError,
} from '../../src/wire/errors/error-detail.ts'
import { oracleOf } from './oracle.ts'

const leader = { id: 'n2', clientAddress: 'localhost:7002', term: 5 }

const classes: (new (message: string, options?: errors.BalsaErrorOptions) => errors.BalsaError)[] = [
  errors.UnavailableError,
  errors.NotLeaderError,
  errors.TimeoutError,
  errors.OutcomeUnknownError,
  errors.InvalidArgumentError,
  errors.ResourceExhaustedError,
  errors.SessionExpiredError,
  errors.CompactedError,
  errors.DamagedError,
  errors.AbortedError,
  errors.RestoredError,
  errors.WrongClusterError,
]

/** Errors as nodes of 6a6adbf send them, without a reason. */
const OLD_MESSAGES: readonly (readonly [errors.ErrorCode, string, errors.ErrorReason | undefined])[] = [
  ['INVALID_ARGUMENT', 'revision 9 is in the future: the store is at revision 5', 'FUTURE_REVISION'],
  [
    'INVALID_ARGUMENT',
    'lease 7 is not known: it was revoked, has expired, or was never granted',
    'LEASE_NOT_FOUND',
  ],
  ['INVALID_ARGUMENT', 'lease 7 exists already', 'LEASE_EXISTS'],
  ['INVALID_ARGUMENT', 'lease 7 has too many keys: use several leases', undefined],
  ['INVALID_ARGUMENT', 'the key has 5000 bytes, at most 4096 are allowed', 'REQUEST_TOO_LARGE'],
  ['INVALID_ARGUMENT', 'the value has 1572865 bytes, at most 1572864 are allowed', 'REQUEST_TOO_LARGE'],
  ['INVALID_ARGUMENT', 'the range has a key of 5000 bytes, at most 4096 are allowed', 'REQUEST_TOO_LARGE'],
  [
    'INVALID_ARGUMENT',
    'the request has 5000000 bytes, at most 2097152 are allowed: split it',
    'REQUEST_TOO_LARGE',
  ],
  [
    'INVALID_ARGUMENT',
    'the request message has 5000000 bytes, at most 3145728 are allowed: split it',
    'REQUEST_TOO_LARGE',
  ],
  ['INVALID_ARGUMENT', 'there is a user ann already', 'USER_EXISTS'],
  ['INVALID_ARGUMENT', 'there is no user "ann"', 'USER_NOT_FOUND'],
  ['UNAUTHENTICATED', 'there is no user "ann"', undefined],
  ['INVALID_ARGUMENT', 'there is a role editor already', 'ROLE_EXISTS'],
  ['INVALID_ARGUMENT', 'there is no role "editor"', 'ROLE_NOT_FOUND'],
  ['INVALID_ARGUMENT', 'ann does not have the role editor', 'ROLE_NOT_GRANTED'],
  ['INVALID_ARGUMENT', 'editor has no permission for exactly these keys', 'PERMISSION_NOT_GRANTED'],
  ['INVALID_ARGUMENT', 'add the user root first, or nobody could switch this off again', 'NO_ROOT_USER'],
  ['INVALID_ARGUMENT', 'root is needed while rights are checked', 'ROOT_IN_USE'],
  ['INVALID_ARGUMENT', 'root needs this role while rights are checked', 'ROOT_IN_USE'],
  ['UNAVAILABLE', 'that would endanger the cluster: n4 is not connected to the leader', 'LEARNER_NOT_READY'],
  ['UNAVAILABLE', 'that would endanger the cluster: n4 still lacks 1001 entries', 'LEARNER_NOT_READY'],
  [
    'UNAVAILABLE',
    'that would endanger the cluster: of the voters n1, n2, only n1 would be connected to the leader, which is no majority',
    'CLUSTER_AT_RISK',
  ],
  [
    'UNAVAILABLE',
    'that would endanger the cluster: n4 was added before and is not connected to the leader: repair or remove it first',
    'CLUSTER_AT_RISK',
  ],
  ['UNAVAILABLE', 'an earlier change of members has not ended yet', undefined],
]

describe('errors over the wire', () => {
  for (const ErrorClass of classes) {
    for (const outcomeUnknown of [true, false]) {
      const sent = new ErrorClass('in words', { outcomeUnknown })
      it(`${sent.name} round-trips with its outcome ${outcomeUnknown ? 'unknown' : 'known'}`, () => {
        const { code, message } = sent
        const detail = { code, message, notExecuted: !outcomeUnknown, leader: undefined }
        const got = toError(decodeErrorDetail(encodeErrorDetail(detail)), { write: true })
        assert.ok(got instanceof ErrorClass)
        assert.equal(got.code, sent.code)
        assert.equal(got.message, 'in words')
        assert.equal(got.retryable, sent.retryable)
        assert.equal(got.outcomeUnknown, sent.outcomeUnknown)
      })
    }
  }

  it('use the numbers in the .proto file', () => {
    for (const ErrorClass of classes) {
      const { code } = new ErrorClass('')
      const detail = { code, message: '', notExecuted: false, leader: undefined }
      const theirs = oracleOf('ErrorDetail').deserialize(encodeErrorDetail(detail)) as { code: string }
      assert.equal(theirs.code, code)
    }
  })

  it('with NOT_LEADER carry the leader', () => {
    const detail = { code: 'NOT_LEADER', message: 'not me', notExecuted: true, leader } as const
    const got = toError(decodeErrorDetail(encodeErrorDetail(detail)), { write: true })
    assert.ok(got instanceof errors.NotLeaderError)
    assert.deepEqual(got.leader, leader)
  })

  it("leave a write's outcome unknown unless marked as not executed, and never a read's", () => {
    const detail = { code: 'UNAVAILABLE' as const, message: '', notExecuted: false, leader: undefined }
    assert.equal(toError(detail, { write: true }).outcomeUnknown, true)
    assert.equal(toError({ ...detail, notExecuted: true }, { write: true }).outcomeUnknown, false)
    assert.equal(toError(detail, { write: false }).outcomeUnknown, false)
  })

  it('keep their reason', () => {
    for (const reason of Object.keys(errors.REASONS) as errors.ErrorReason[]) {
      const got = toError(decodeErrorDetail(encodeErrorDetail(refusalFor(reason, 'in words'))), {
        write: true,
      })
      assert.deepEqual([got.reason, got.code], [reason, errors.REASONS[reason]])
    }
  })

  it('from 6a6adbf get their reason from their message', () => {
    for (const [code, message, reason] of OLD_MESSAGES) {
      const bytes = oracleOf('ErrorDetail').serialize({ code, message, notExecuted: true })
      assert.equal(decodeErrorDetail(bytes).reason, reason, message)
    }
  })

  it('keep an explicit reason regardless of their message', () => {
    for (const [code, message] of OLD_MESSAGES) {
      const detail = { code, message, notExecuted: true, leader: undefined }
      const named = encodeErrorDetail({ ...detail, reason: 'INVALID_REQUEST' })
      assert.equal(decodeErrorDetail(named).reason, 'INVALID_REQUEST')
      const fromTheFuture = oracleOf('ErrorDetail').serialize({ code, message, reason: 'NOT_KNOWN_YET' })
      assert.equal(decodeErrorDetail(fromTheFuture).reason, undefined)
    }
  })

  it('with an unknown code become UNAVAILABLE and keep their outcome', () => {
    for (const notExecuted of [true, false]) {
      const bytes = oracleOf('ErrorDetail').serialize({ code: 77, message: 'the future', notExecuted })
      const got = toError(decodeErrorDetail(bytes), { write: true })
      assert.equal(got.code, 'UNAVAILABLE')
      assert.match(got.message, /unknown error code 77: the future/)
      assert.equal(got.outcomeUnknown, !notExecuted)
    }
  })
})
