import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { explain } from '../../src/cli/failure.ts'
import { LastErrors } from '../../src/client/search/last-errors.ts'
import { Topology } from '../../src/client/search/topology.ts'
import { DIAGNOSES, type ErrorCode, GRPC_STATUS, UnavailableError } from '../../src/common/errors.ts'
import {
  EXPIRED_TOKEN,
  externalIdentity,
  INVALID_LOGIN,
  INVALID_TOKEN,
  unauthenticated,
} from '../../src/kv/access/identity.ts'
import { upgradeRequired } from '../../src/replica/refusals.ts'
import {
  decodeErrorDetail,
  detailFrom,
  encodeErrorDetail,
  receivedDiagnosis,
  toError,
} from '../../src/wire/errors/error-detail.ts'

describe('a diagnosis', () => {
  it('crosses the wire, and decides the exit code and the advice whatever the message says', () => {
    const messages = ['reworded', 'this port has TLS', 'n1 runs an older release', 'no S3 credentials']
    for (const code of Object.keys(GRPC_STATUS) as ErrorCode[]) {
      for (const diagnosis of DIAGNOSES) {
        const outcomes = messages.map((message) => {
          const sent = encodeErrorDetail({ code, diagnosis, message, notExecuted: true, leader: undefined })
          const error = toError(decodeErrorDetail(sent), { write: true })
          assert.equal(detailFrom(error).diagnosis, diagnosis)
          return { ...explain(error), message: '' }
        })
        for (const outcome of outcomes) assert.deepEqual(outcome, outcomes[0])
      }
    }
  })

  it('decides whether calls fail fast', () => {
    const opens = (error: Error): boolean => {
      const errors = new LastErrors(new Topology(['a:1']))
      errors.add('a:1', error, 0)
      return errors.areAllClosed
    }
    assert.equal(opens(new UnavailableError('reworded', { diagnosis: 'CONNECTION_REFUSED' })), true)
    assert.equal(opens(new UnavailableError('ECONNREFUSED')), false)
  })

  it('stays out of what applications log', () => {
    const error = new UnavailableError('a', { diagnosis: 'TLS_REQUIRED' })
    assert.deepEqual(Object.keys(error), Object.keys(new UnavailableError('a')))
  })

  it('is ignored if only a newer release knows it', () => {
    assert.equal(receivedDiagnosis('NEW'), undefined)
  })

  it('is set where a caller or a feature is refused', () => {
    for (const [detail, diagnosis] of [
      [unauthenticated(undefined), 'LOGIN_REQUIRED'],
      [unauthenticated('ann'), 'CALLER_UNKNOWN'],
      [unauthenticated(externalIdentity('ci', 'job', [])), 'CALLER_UNBOUND'],
      [unauthenticated(INVALID_LOGIN), 'LOGIN_INVALID'],
      [unauthenticated(INVALID_TOKEN), 'TOKEN_INVALID'],
      [unauthenticated(EXPIRED_TOKEN), 'TOKEN_INVALID'],
      [upgradeRequired(), 'OLDER_RELEASE'],
    ] as const)
      assert.equal(decodeErrorDetail(encodeErrorDetail(detail)).diagnosis, diagnosis, detail.message)
  })

  it('is never inferred from a message, and neither is a reason', () => {
    for (const [code, message] of [
      ['UNAUTHENTICATED', 'this port has TLS: use https://host:port'],
      ['INVALID_ARGUMENT', 'an increment has an unknown range'],
      ['INVALID_ARGUMENT', 'there is no user "ann"'],
    ] as const) {
      const detail = { code, message, notExecuted: true, leader: undefined }
      assert.deepEqual(decodeErrorDetail(encodeErrorDetail(detail)), detail)
    }
  })
})
