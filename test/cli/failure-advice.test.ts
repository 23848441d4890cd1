import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { explain } from '../../src/cli/failure.ts'
import { ResourceExhaustedError, TimeoutError, UnavailableError } from '../../src/errors.ts'
import { upgradeRequired } from '../../src/replica/refusals.ts'
import { status } from '../../src/rpc/status.ts'
import { unreachableError } from '../../src/requests/peer-channels.ts'

describe('the advice for a cluster that is reachable', () => {
  it('names the rate limit, also after waiting for it', () => {
    const cause = new ResourceExhaustedError('rate limit exceeded for web', { reason: 'RATE_LIMITED' })
    for (const error of [cause, new TimeoutError('no response', { cause })])
      assert.match(explain(error).advice, /balsa rate-limit ls/)
    const unknown = new TimeoutError('no response', { cause, outcomeUnknown: true })
    assert.doesNotMatch(explain(unknown).advice, /rate-limit/)
  })

  it('is to upgrade if the leader lacks a method, or a member lacks a feature', () => {
    const details = 'There is no method /balsa.v1.Cluster/SetLimit'
    const oldLeader = unreachableError({ code: status.UNIMPLEMENTED, details }, 'n2')
    assert.match(oldLeader.message, /^the leader, n2, runs an older release/)
    assert.equal(oldLeader.notExecuted, true)
    for (const { message } of [oldLeader, upgradeRequired()])
      assert.match(explain(new UnavailableError(message)).advice, /^Upgrade all nodes/)
  })

  it('does not blame the cluster for a failure of S3', () => {
    for (const message of [
      'S3 at http://127.0.0.1:1 is unreachable (ECONNREFUSED).',
      'The token service at http://127.0.0.1:1 returned HTTP 503.',
      'Cannot get S3 credentials from the container.',
    ])
      assert.equal(explain(new UnavailableError(message)).advice, '')
  })
})

describe('the advice for a cluster that is unreachable', () => {
  it('covers containers as well as a local cluster', () => {
    const { advice } = explain(new UnavailableError('no node is reachable'))
    assert.match(advice, /`docker compose start` for containers.*`balsa cluster start`/)
  })
})
