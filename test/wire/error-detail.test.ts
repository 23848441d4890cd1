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

  it('lose a reason that only a newer release knows', () => {
    const sent = { code: 'INVALID_ARGUMENT', message: 'no', reason: 'NOT_KNOWN_YET' }
    assert.equal(decodeErrorDetail(oracleOf('ErrorDetail').serialize(sent)).reason, undefined)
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
