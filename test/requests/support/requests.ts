import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import type { kvMethods } from '../../../src/wire/services.ts'
import * as leases from '../../../src/wire/unary/leases.ts'
import * as reads from '../../../src/wire/unary/reads.ts'
import { issueTokenRequest } from '../../../src/wire/unary/access-control.ts'
import { compareAndSwapRequest } from '../../../src/wire/commands/cas.ts'
import { compactRequest } from '../../../src/wire/commands/compact.ts'
import { deleteRequest } from '../../../src/wire/commands/delete.ts'
import { grantLeaseRequest } from '../../../src/wire/commands/grant-lease.ts'
import { incrementRequest } from '../../../src/wire/commands/increment.ts'
import { putManyRequest } from '../../../src/wire/commands/put-many.ts'
import { putRequest } from '../../../src/wire/commands/put.ts'
import { revokeLeaseRequest } from '../../../src/wire/commands/revoke-lease.ts'
import { changeRightsRequest } from '../../../src/wire/commands/rights.ts'
import { transactionRequest } from '../../../src/wire/commands/transaction.ts'
import * as sessions from '../../../src/wire/unary/sessions.ts'

/** What a request requires: any user, permissions on the keys `a/…`, or the root role. */
export type Need = 'user' | 'read' | 'write' | 'read and write' | 'root'

const bytes = (text: string): Uint8Array => Buffer.from(text)
const [key, value] = [bytes('a/1'), bytes('v')]
const now = { consistency: 'linearizable', revision: 0 } as const
const command = { session: 0, sequence: 0, firstUnacked: 0 }
const part = { from: bytes('a/'), to: bytes('a0') }
/** A lease with a key that only root may write. */
export const LEASE = 77n

/** A request for each store method. Those that read what they change need both permissions. */
export const REQUESTS: Readonly<
  Record<Exclude<keyof typeof kvMethods, 'Exchange' | 'Watch'>, readonly [Need, Uint8Array][]>
> = {
  Get: [
    ['read', reads.getRequest.encode({ key, ...now })],
    ['read', reads.getRequest.encode({ key, ...now, consistency: 'stale' })],
    ['root', reads.getRequest.encode({ key: bytes('b'), ...now })],
  ],
  GetMany: [
    ['read', reads.getManyRequest.encode({ keys: [key, bytes('a/2')], ...now })],
    ['root', reads.getManyRequest.encode({ keys: [key, bytes('b')], ...now })],
  ],
  Range: [
    ['read', reads.rangeRequest.encode({ keys: [], range: { ...WHOLE_RANGE, ...part }, ...now })],
    [
      'root',
      reads.rangeRequest.encode({ keys: [], range: { ...WHOLE_RANGE, ...part, to: bytes('a1') }, ...now }),
    ],
    [
      'root',
      reads.rangeRequest.encode({ keys: [], range: { ...WHOLE_RANGE, from: key, to: undefined }, ...now }),
    ],
  ],
  Put: [
    ['write', putRequest.encode({ ...command, operation: { type: 'put', key, value } })],
    [
      'read and write',
      putRequest.encode({ ...command, operation: { type: 'put', key, value, previous: true } }),
    ],
    ['root', putRequest.encode({ ...command, operation: { type: 'put', key: bytes('b'), value } })],
  ],
  PutMany: [
    ['write', putManyRequest.encode({ ...command, operation: { type: 'putMany', puts: [{ key, value }] } })],
    [
      'root',
      putManyRequest.encode({
        ...command,
        operation: {
          type: 'putMany',
          puts: [
            { key, value },
            { key: bytes('b'), value },
          ],
        },
      }),
    ],
  ],
  Delete: [['write', deleteRequest.encode({ ...command, operation: { type: 'delete', key: bytes('a/9') } })]],
  Increment: [
    [
      'read and write',
      incrementRequest.encode({
        ...command,
        operation: { type: 'increment', key: bytes('a/n'), value: bytes('1'), increment: 'int64' },
      }),
    ],
  ],
  CompareAndSwap: [
    [
      'read and write',
      compareAndSwapRequest.encode({
        ...command,
        operation: { type: 'cas', key, expected: { type: 'absent' }, newValue: value },
      }),
    ],
  ],
  Transaction: [
    ['write', transaction({ then: [{ type: 'put', key, value, previous: false }] })],
    ['read and write', transaction({ then: [{ type: 'put', key, value, previous: true }] })],
    ['read', transaction({ then: [{ type: 'range', ...WHOLE_RANGE, ...part }] })],
    ['root', transaction({ then: [{ type: 'range', ...WHOLE_RANGE, ...part, to: undefined }] })],
    // The branch that is not taken counts too.
    [
      'root',
      transaction({ otherwise: [{ type: 'delete', from: bytes('b'), to: bytes('c'), previous: false }] }),
    ],
    [
      'root',
      transaction({
        conditions: [{ from: bytes('b'), to: bytes('c'), comparison: 'equal', subject: 'version', with: 1 }],
      }),
    ],
  ],
  Compact: [['root', compactRequest.encode({ ...command, operation: { type: 'compact', revision: 1 } })]],
  GrantLease: [
    [
      'user',
      grantLeaseRequest.encode({
        ...command,
        operation: { type: 'grantLease', lease: 0n, ttlMs: 60_000 },
      }),
    ],
  ],
  KeepLeaseAlive: [['user', leases.leasesRequest.encode({ leases: [LEASE], renew: false, keys: false })]],
  LeaseTimeToLive: [
    ['user', leases.leasesRequest.encode({ leases: [LEASE], renew: false, keys: false })],
    ['root', leases.leasesRequest.encode({ leases: [LEASE], renew: false, keys: true })],
  ],
  RevokeLease: [
    ['root', revokeLeaseRequest.encode({ ...command, operation: { type: 'revokeLease', lease: LEASE } })],
  ],
  ChangeRights: [
    [
      'root',
      changeRightsRequest.encode({
        ...command,
        operation: {
          type: 'rights',
          action: 'enable',
          user: '',
          role: '',
          password: bytes(''),
          permission: null,
        },
      }),
    ],
  ],
  Times: [['user', reads.timesRequest.encode({ keys: [], times: { revisions: [2], atMs: 1 }, ...now })]],
  Rights: [['root', bytes('')]],
  IssueToken: [['user', issueTokenRequest.encode({ ttlSeconds: 60 })]],
  OpenSession: [['user', sessions.openSessionRequest.encode({ ttlMs: 0 })]],
  CloseSession: [],
}

function transaction(
  steps: Partial<Parameters<typeof transactionRequest.encode>[0]['operation']>,
): Uint8Array {
  const operation = {
    type: 'transaction',
    conditions: [],
    then: [],
    otherwise: [],
    maxAnswerBytes: 0,
    ...steps,
  } as const
  return transactionRequest.encode({ ...command, operation })
}
