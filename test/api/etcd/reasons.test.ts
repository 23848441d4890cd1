import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ErrorReason, REASONS } from '../../../src/common/errors.ts'
import { errorOf } from '../../../src/api/etcd/errors.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { applyAccessChange } from '../../../src/kv/access/changes.ts'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { Store } from '../../../src/replica/store.ts'
import { checkSafety } from '../../../src/replica/membership/member-changes.ts'
import {
  decodeErrorDetail,
  encodeErrorDetail,
  refusalFor,
  type ErrorDetail,
} from '../../../src/wire/errors/error-detail.ts'
import type { AccessChange } from '../../../src/wire/access/access-control.ts'
import type { Operation } from '../../../src/wire/types.ts'
import { readAt, Replica } from '../../kv/support.ts'

type Expected = readonly [code: number, message: string]

/** The etcd 3.7 error for each Balsa reason. */
const EXPECTED: Readonly<
  Record<
    Exclude<
      ErrorReason,
      | 'FEATURE_LEVEL_HELD'
      | 'INVALID_REQUEST'
      | 'NOT_ARCHIVED'
      | 'READ_ONLY'
      | 'QUOTA_EXCEEDED'
      | 'RATE_LIMITED'
      | 'TIME_NOT_RETAINED'
      | 'MAX_HOLD_EXCEEDED'
    >,
    Expected
  >
> = {
  REQUEST_TOO_LARGE: [3, 'etcdserver: request is too large'],
  FUTURE_REVISION: [11, 'etcdserver: mvcc: required revision is a future revision'],
  KEY_NOT_FOUND: [3, 'etcdserver: key not found'],
  LEASE_NOT_FOUND: [5, 'etcdserver: requested lease not found'],
  LEASE_EXISTS: [9, 'etcdserver: lease already exists'],
  USER_NOT_FOUND: [9, 'etcdserver: user name not found'],
  USER_EXISTS: [9, 'etcdserver: user name already exists'],
  ROLE_NOT_FOUND: [9, 'etcdserver: role name not found'],
  ROLE_EXISTS: [9, 'etcdserver: role name already exists'],
  ROLE_NOT_GRANTED: [9, 'etcdserver: role is not granted to the user'],
  PERMISSION_NOT_GRANTED: [9, 'etcdserver: permission is not granted to the role'],
  NO_ROOT_USER: [9, 'etcdserver: root user does not exist'],
  ROOT_IN_USE: [3, 'etcdserver: invalid auth management'],
  LEARNER_NOT_READY: [9, 'etcdserver: can only promote a learner member which is in sync with leader'],
  CLUSTER_AT_RISK: [14, 'etcdserver: unhealthy cluster'],
}

const reasons = Object.keys(EXPECTED) as (keyof typeof EXPECTED)[]

/** The error that an etcd client gets from a node that received this detail from another node. */
function etcdErrorFor(detail: ErrorDetail): Expected {
  const { code, message } = errorOf(decodeErrorDetail(encodeErrorDetail(detail)), true)
  return [code, message]
}

const key = Buffer.from('k')
const permission = { from: key, to: Buffer.from('l'), read: true, write: true }

function rightsAfter(changes: readonly Partial<AccessChange>[]): AccessControl | ErrorDetail {
  const none = { action: '', user: '', role: '', password: Buffer.alloc(0), permission: null }
  let rights: AccessControl | ErrorDetail = AccessControl.NONE
  for (const change of changes) {
    assert.ok(rights instanceof AccessControl, JSON.stringify(rights))
    rights = applyAccessChange(rights, { ...none, ...change }, NEWEST_LEVEL)
  }
  return rights
}

const addAnn = { action: 'addUser', user: 'ann' }
const addRole = { action: 'addRole', role: 'editor' }

/** Sequences of access control changes in which the last one is refused. */
const RIGHTS: readonly (readonly [reason: ErrorReason, ...changes: Partial<AccessChange>[]])[] = [
  ['USER_NOT_FOUND', { action: 'deleteUser', user: 'ann' }],
  ['USER_EXISTS', addAnn, addAnn],
  ['ROLE_NOT_FOUND', { action: 'deleteRole', role: 'editor' }],
  ['ROLE_EXISTS', addRole, addRole],
  ['ROLE_NOT_GRANTED', addAnn, addRole, { action: 'revokeRole', user: 'ann', role: 'editor' }],
  ['PERMISSION_NOT_GRANTED', addRole, { action: 'revokePermission', role: 'editor', permission }],
  ['NO_ROOT_USER', { action: 'enable' }],
  [
    'ROOT_IN_USE',
    { action: 'addUser', user: 'root' },
    { action: 'enable' },
    { action: 'deleteUser', user: 'root' },
  ],
  [
    'ROOT_IN_USE',
    { action: 'addUser', user: 'root' },
    { action: 'enable' },
    { action: 'revokeRole', user: 'root', role: 'root' },
  ],
]

/** Refusals produced by the real code paths. */
async function refusals(): Promise<(readonly [ErrorReason, ErrorDetail])[]> {
  const found: (readonly [ErrorReason, unknown])[] = []
  const replica = await Replica.create()
  replica.run({ type: 'grantLease', lease: 7n, ttlMs: 1000 })
  found.push(['LEASE_EXISTS', replica.run({ type: 'grantLease', lease: 7n, ttlMs: 1000 })])
  found.push(['LEASE_NOT_FOUND', replica.run({ type: 'put', key, value: key, lease: 8n })])
  const keep = { type: 'put', key, value: key, previous: false, keepsValue: true } as const
  const body = { conditions: [], then: [keep], otherwise: [], maxAnswerBytes: 1000, etcdRules: true }
  replica.raise()
  found.push(['KEY_NOT_FOUND', replica.run({ type: 'transaction', ...body })])
  found.push(['FUTURE_REVISION', readAt(replica.machine, ['k'], 9)])
  for (const [reason, ...changes] of RIGHTS) found.push([reason, rightsAfter(changes)])

  const never = (): void => assert.fail('it is refused')
  const refused = {
    succeed: never,
    fail: (error: ErrorDetail) => void found.push(['REQUEST_TOO_LARGE', error]),
  }
  const limits = { maxKeyBytes: 4, maxValueBytes: 8, maxRequestBytes: 64 }
  const store = new Store({ write: never, hold: never, read: never, readApplied: never }, limits)
  const large: Operation[] = [
    { type: 'put', key: Buffer.alloc(5), value: key },
    { type: 'put', key, value: Buffer.alloc(9) },
    { type: 'put', key, value: Buffer.alloc(65) },
  ]
  for (const operation of large) store.write({ session: 0, sequence: 0, firstUnacked: 0, operation }, refused)
  const range = { from: Buffer.alloc(65), to: undefined, limit: 0, keysOnly: false, countOnly: false }
  const query = {
    ...range,
    reverse: false,
    total: false,
    delimiter: Buffer.alloc(0),
    foldAfter: 0,
    changes: false,
  }
  const bounds = { minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 }
  const request = { keys: [], range: { ...query, ...bounds }, consistency: 'stale', revision: 0 } as const
  store.read({ ...refused, body: request })

  const [three, four] = [
    configurationOf(['n1', 'n2', 'n3'], ['n4']),
    configurationOf(['n1', 'n2', 'n3', 'n4']),
  ]
  const with5 = configurationOf(['n1', 'n2', 'n3'], ['n4', 'n5'])
  const alone = (id: string): { connected: boolean; entriesBehind: number } => ({
    connected: id === 'n1',
    entriesBehind: 0,
  })
  const without4 = (id: string): { connected: boolean; entriesBehind: number } => ({
    connected: id !== 'n4',
    entriesBehind: 0,
  })
  found.push(['LEARNER_NOT_READY', checkSafety(three, four, without4)])
  found.push([
    'LEARNER_NOT_READY',
    checkSafety(three, four, () => ({ connected: true, entriesBehind: 5000 })),
  ])
  found.push(['CLUSTER_AT_RISK', checkSafety(four, three, alone)])
  found.push(['CLUSTER_AT_RISK', checkSafety(three, with5, without4)])
  return found as (readonly [ErrorReason, ErrorDetail])[]
}

describe("the errors of etcd's API", () => {
  for (const reason of reasons)
    it(`for ${reason} do not depend on Balsa's wording`, () => {
      for (const message of ['', 'quite other words', 'lease 7 is not known', 'there is no user "ann"'])
        assert.deepEqual(etcdErrorFor(refusalFor(reason, message)), EXPECTED[reason])
    })

  it("use Balsa's own message if etcd has no equivalent", () => {
    for (const message of ['no key is given', 'lease 7 is not known'])
      assert.deepEqual(etcdErrorFor(refusalFor('INVALID_REQUEST', message)), [3, message])
    assert.deepEqual(etcdErrorFor(refusalFor('FEATURE_LEVEL_HELD', 'held by n2')), [9, 'held by n2'])
  })

  it('get their reason at the source', async () => {
    const found = await refusals()
    for (const [reason, detail] of found)
      assert.deepEqual([detail.reason, detail.code], [reason, REASONS[reason]], detail.message)
    assert.deepEqual(new Set(found.map(([reason]) => reason)), new Set(reasons))
  })
})
