import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { explain, ImportError } from '../../src/cli/failure.ts'
import { ResourceExhaustedError, TimeoutError, UnavailableError } from '../../src/common/errors.ts'
import { upgradeRequired } from '../../src/replica/refusals.ts'
import { status } from '../../src/rpc/status.ts'
import { unreachableError } from '../../src/requests/peer-channels.ts'
import { levelHeld, toError } from '../../src/wire/errors/error-detail.ts'
import { s3Unavailable } from '../../src/backup/archive/stores/s3-errors.ts'
import { fileWriteFailure } from '../../src/storage/disk-failure.ts'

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
    const oldLeader = unreachableError(
      { code: status.UNIMPLEMENTED, details, diagnosis: 'METHOD_UNKNOWN' },
      'n2',
    )
    assert.match(oldLeader.message, /^the leader, n2, runs an older release/)
    assert.equal(oldLeader.notExecuted, true)
    for (const detail of [oldLeader, upgradeRequired()])
      assert.match(explain(toError(detail, { write: true })).advice, /^Upgrade all nodes/)
  })

  it('does not blame the cluster for a failure of S3', () => {
    for (const message of [
      'S3 at http://127.0.0.1:1 is unreachable (ECONNREFUSED).',
      'The token service at http://127.0.0.1:1 returned HTTP 503.',
      'Cannot get S3 credentials from the container.',
    ])
      assert.equal(explain(s3Unavailable(message)).advice, '')
  })
})

describe('the advice for a cluster that is unreachable', () => {
  it('covers containers as well as a local cluster', () => {
    const { advice } = explain(new UnavailableError('no node is reachable'))
    assert.match(advice, /`docker compose up -d` for containers.*`balsa cluster start`/)
  })
})

describe('the wording of a failure', () => {
  it('says that nothing was changed, except partway through an import', () => {
    const error = toError(levelHeld(11, ['n1']), { write: true })
    assert.match(explain(error).advice, /^Nothing was changed\. To finish the upgrade, restart each node/)
    assert.match(explain(new ImportError('', '3 keys were imported', error)).advice, /^To finish the upgrade/)
  })

  it('omits the temporary name of a file that cannot be written', () => {
    const cause = Object.assign(new Error("EIO: i/o error, open 'a.partial'"), {
      code: 'EIO',
      syscall: 'open',
      path: 'a.partial',
    })
    assert.equal(explain(fileWriteFailure(cause, 'a')).message, 'a cannot be written: i/o error')
  })
})
