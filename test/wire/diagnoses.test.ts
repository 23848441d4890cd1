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

  it('advises an upgrade if a node does not know a part of a command', () => {
    for (const message of [
      'an increment has an unknown range',
      'a condition has an unknown subject or comparison',
    ]) {
      const sent = encodeErrorDetail({
        code: 'INVALID_ARGUMENT',
        message,
        notExecuted: true,
        leader: undefined,
      })
      assert.match(explain(toError(decodeErrorDetail(sent), { write: true })).advice, /^Upgrade all nodes/)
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
    assert.equal(receivedDiagnosis('NEW', 'UNAUTHENTICATED', 'this port has TLS'), undefined)
  })

  it('is recovered after an older follower has dropped it', () => {
    const callers = [
      undefined,
      'ann',
      externalIdentity('ci', 'job', []),
      INVALID_LOGIN,
      INVALID_TOKEN,
      EXPIRED_TOKEN,
    ]
    for (const { diagnosis, ...rest } of [...callers.map(unauthenticated), upgradeRequired()]) {
      assert.ok(diagnosis, rest.message)
      assert.equal(decodeErrorDetail(encodeErrorDetail(rest)).diagnosis, diagnosis)
    }
  })

  it('is inferred for older nodes', () => {
    for (const [code, message, diagnosis] of [
      ['UNAUTHENTICATED', 'this port has TLS: use https://host:port', 'TLS_REQUIRED'],
      [
        'UNAUTHENTICATED',
        'this port asks for a certificate, and none was shown',
        'CLIENT_CERTIFICATE_REQUIRED',
      ],
      [
        'UNAUTHENTICATED',
        'the client certificate was rejected: it has expired',
        'CLIENT_CERTIFICATE_INVALID',
      ],
      ['UNAUTHENTICATED', 'the user or the password is wrong', 'LOGIN_INVALID'],
      ['UNIMPLEMENTED', 'There is no method /balsa.v1.Cluster/SetLimit', 'METHOD_UNKNOWN'],
      ['INVALID_ARGUMENT', '"join" is not a change of members', 'JOIN_UNSUPPORTED'],
      ['INVALID_ARGUMENT', 'there is no user "ann"', undefined],
    ] as const)
      assert.equal(receivedDiagnosis(undefined, code, message), diagnosis, message)
  })
})
