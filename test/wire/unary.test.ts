import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { watchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { WireError } from '../../src/wire/encoding/protobuf.ts'
import type { Consistency } from '../../src/wire/keys/reads.ts'
import type { Command } from '../../src/wire/types.ts'
import {
  getManyRequest,
  getManyResponse,
  getRequest,
  getResponse,
  rangeRequest,
  rangeResponse,
} from '../../src/wire/unary/reads.ts'
import {
  closeSessionRequest,
  closeSessionResponse,
  openSessionRequest,
  openSessionResponse,
} from '../../src/wire/unary/sessions.ts'
import { issueTokenRequest, issueTokenResponse } from '../../src/wire/unary/access-control.ts'
import { leasesRequest, leasesResponse } from '../../src/wire/unary/leases.ts'
import { compareAndSwapRequest, compareAndSwapResponse } from '../../src/wire/commands/cas.ts'
import { compactRequest, compactResponse } from '../../src/wire/commands/compact.ts'
import { deleteRequest, deleteResponse } from '../../src/wire/commands/delete.ts'
import { grantLeaseRequest, grantLeaseResponse } from '../../src/wire/commands/grant-lease.ts'
import { putManyRequest, putManyResponse } from '../../src/wire/commands/put-many.ts'
import { putRequest, putResponse } from '../../src/wire/commands/put.ts'
import { revokeLeaseRequest, revokeLeaseResponse } from '../../src/wire/commands/revoke-lease.ts'
import { transactionRequest } from '../../src/wire/commands/transaction.ts'
import { bytes, testContract, normal, oracleOf, text, uint } from './oracle.ts'
import {
  commandOf,
  consistency,
  keyEntry,
  leaseQuery,
  leaseStatus,
  maybeEntry,
  operations,
  plainExpectation,
  readResult,
  plainTransaction,
  rangeQuery,
} from './values.ts'

function header({ session, sequence, firstUnacked }: Command): object {
  return { header: { session, sequence, firstUnacked } }
}

/** An absent header in the oracle equals a header of zeros: both mean no session. */
const asIs = <T extends object>(value: T): object => value

const CONSISTENCY: Record<Consistency, number> = { linearizable: 0, stale: 1, lease: 2 }

describe('unary reads', () => {
  testContract({
    message: 'GetRequest',
    arbitrary: fc.record({ key: bytes, consistency, revision: uint }),
    ...getRequest,
    plain: ({ consistency, ...rest }) => ({ ...rest, consistency: CONSISTENCY[consistency] }),
  })
  testContract({
    message: 'GetResponse',
    arbitrary: fc.record({ revision: uint, entry: maybeEntry }),
    ...getResponse,
    plain: asIs,
  })
  testContract({
    message: 'GetManyRequest',
    arbitrary: fc.record({ keys: fc.array(bytes, { maxLength: 5 }), consistency, revision: uint }),
    ...getManyRequest,
    plain: ({ consistency, ...rest }) => ({ ...rest, consistency: CONSISTENCY[consistency] }),
  })
  testContract({
    message: 'GetManyResponse',
    arbitrary: readResult,
    ...getManyResponse,
    plain: ({ revision, entries }) => ({ revision, entries: Array.from(entries, (entry) => ({ entry })) }),
  })
  testContract({
    message: 'RangeRequest',
    arbitrary: fc.record({ keys: fc.constant([]), range: rangeQuery, consistency, revision: uint }),
    ...rangeRequest,
    plain: ({ range, consistency, revision }) => ({ range, revision, consistency: CONSISTENCY[consistency] }),
  })
  testContract({
    message: 'RangeResponse',
    arbitrary: fc.record({
      revision: uint,
      entries: fc.array(keyEntry, { maxLength: 4 }),
      rest: fc.record({ more: fc.constant(true), count: uint }),
    }),
    ...rangeResponse,
    plain: ({ revision, entries, rest }) => ({
      revision,
      entries: [...entries].map((each) => ({ entry: each })),
      ...rest,
    }),
  })
})

/** Requires a session, because we omit a header of zeros and the oracle writes it. */
const inSession = <T extends Command>(command: fc.Arbitrary<T>): fc.Arbitrary<T> =>
  command.filter(({ session }) => session > 0)

describe('unary writes', () => {
  testContract({
    message: 'PutRequest',
    arbitrary: inSession(commandOf(operations.put)),
    ...putRequest,
    plain: (command) => {
      const { key, value, lease, previous, ttlMs } = command.operation
      return { key, value, lease, previous, ttlMs, ...header(command) }
    },
  })
  testContract({
    message: 'PutManyRequest',
    arbitrary: inSession(commandOf(operations.putMany)),
    ...putManyRequest,
    plain: (command) => ({ pairs: command.operation.puts, ...header(command) }),
  })
  testContract({
    message: 'DeleteRequest',
    arbitrary: inSession(commandOf(operations.delete)),
    ...deleteRequest,
    plain: (command) => {
      const { key, previous } = command.operation
      return { key, previous, ...header(command) }
    },
  })
  testContract({
    message: 'CompareAndSwapRequest',
    arbitrary: inSession(commandOf(operations.cas)),
    ...compareAndSwapRequest,
    plain: (command) => {
      const { key, newValue, expected, lease, previous } = command.operation
      return { key, newValue, lease, previous, ...plainExpectation(expected), ...header(command) }
    },
  })
  testContract({
    message: 'CompactRequest',
    arbitrary: inSession(commandOf(operations.compact)),
    ...compactRequest,
    plain: (command) => ({ revision: command.operation.revision, ...header(command) }),
  })
  testContract({
    message: 'TransactionRequest',
    arbitrary: inSession(commandOf(operations.transaction)).filter(
      ({ operation }) => operation.maxAnswerBytes > 0,
    ),
    ...transactionRequest,
    plain: (command) => ({
      transaction: plainTransaction(command.operation),
      maxAnswerBytes: command.operation.maxAnswerBytes,
      ...header(command),
    }),
  })
  const revision = { arbitrary: fc.record({ revision: uint }), plain: asIs }
  testContract({
    message: 'PutResponse',
    arbitrary: fc.record({ revision: uint, current: maybeEntry }),
    ...putResponse,
    plain: ({ revision, current: previous }) => ({ revision, previous }),
  })
  testContract({ message: 'PutManyResponse', ...revision, ...putManyResponse })
  testContract({ message: 'CompactResponse', ...revision, ...compactResponse })
  testContract({
    message: 'DeleteResponse',
    arbitrary: fc.record({ revision: uint, succeeded: fc.boolean(), current: maybeEntry }),
    ...deleteResponse,
    plain: ({ revision, succeeded: deleted, current: previous }) => ({ revision, deleted, previous }),
  })
  testContract({
    message: 'CompareAndSwapResponse',
    arbitrary: fc.record({ revision: uint, succeeded: fc.boolean(), current: maybeEntry }),
    ...compareAndSwapResponse,
    plain: asIs,
  })

  it('without a session has no header', () => {
    const command = {
      session: 0,
      sequence: 0,
      firstUnacked: 0,
      operation: { type: 'put' as const, key: Buffer.from('k'), value: Buffer.from('v'), previous: false },
    }
    assert.deepEqual(normal(putRequest.decode(putRequest.encode(command))), normal(command))
    assert.deepEqual(putRequest.encode(command), Buffer.from('0a016b120176', 'hex'))
  })
})

describe('unary lease calls', () => {
  testContract({
    message: 'GrantLeaseRequest',
    arbitrary: inSession(commandOf(operations.grantLease)),
    ...grantLeaseRequest,
    plain: (command) => {
      const { lease, ttlMs } = command.operation
      return { lease, ttlMs, ...header(command) }
    },
  })
  testContract({
    message: 'RevokeLeaseRequest',
    arbitrary: inSession(commandOf(operations.revokeLease)),
    ...revokeLeaseRequest,
    plain: (command) => ({ lease: command.operation.lease, ...header(command) }),
  })
  testContract({
    message: 'RevokeLeaseResponse',
    arbitrary: fc.record({ revision: uint, succeeded: fc.boolean() }),
    ...revokeLeaseResponse,
    plain: ({ revision, succeeded: revoked }) => ({ revision, revoked }),
  })
  testContract({ message: 'LeaseQuery', arbitrary: leaseQuery, ...leasesRequest, plain: asIs })
  testContract({
    message: 'KeepLeaseAliveResponse',
    arbitrary: fc.record({ leases: fc.array(leaseStatus, { maxLength: 4 }) }),
    ...leasesResponse,
    plain: asIs,
  })

  it('carry 64-bit IDs unchanged', () => {
    for (const lease of [1n, 2n ** 53n + 1n, 2n ** 63n - 1n])
      assert.deepEqual(grantLeaseResponse.decode(grantLeaseResponse.encode({ lease })), { lease })
  })
})

describe('watches', () => {
  const eventLease = fc.record({ id: fc.bigInt(0n, 2n ** 63n - 1n), ttlMs: uint, isOwn: fc.boolean() })
  testContract({
    message: 'WatchRequest',
    arbitrary: fc.record(
      {
        ...{ from: bytes, to: fc.option(bytes, { nil: undefined }) },
        ...{ revision: uint, previous: fc.boolean(), clusterId: bytes },
      },
      { requiredKeys: ['from', 'to', 'revision', 'previous'] },
    ),
    ...watchRequest,
    plain: asIs,
  })
  testContract({
    message: 'WatchResponse',
    arbitrary: fc.record(
      {
        revision: uint,
        events: fc.array(
          fc.record({
            entry: keyEntry,
            previous: maybeEntry,
            lease: fc.option(eventLease, { nil: undefined }),
          }),
          { maxLength: 4 },
        ),
        error: fc.constant(undefined),
        cluster: fc.record({
          clusterId: bytes.filter(({ length }) => length > 0),
          identity: fc.option(bytes, { nil: undefined }),
          ancestors: fc.array(bytes, { maxLength: 4 }),
          ancestorIdentities: fc.array(bytes, { maxLength: 4 }),
        }),
      },
      { requiredKeys: ['revision', 'events', 'error'] },
    ),
    ...watchResponse,
    plain: ({ cluster, ...news }) => ({ ...news, ...cluster }),
  })
})

describe('unary sessions', () => {
  const session = { arbitrary: fc.record({ session: uint }), plain: asIs }
  testContract({
    message: 'OpenSessionRequest',
    arbitrary: fc.record({ ttlMs: uint }),
    ...openSessionRequest,
    plain: asIs,
  })
  testContract({ message: 'OpenSessionResponse', ...session, ...openSessionResponse })
  testContract({ message: 'CloseSessionRequest', ...session, ...closeSessionRequest })
  testContract({
    message: 'CloseSessionResponse',
    arbitrary: fc.constant({}),
    ...closeSessionResponse,
    plain: asIs,
  })
})

describe('tokens', () => {
  testContract({
    message: 'IssueTokenRequest',
    arbitrary: fc.record({ ttlSeconds: uint }),
    ...issueTokenRequest,
    plain: asIs,
  })
  testContract({
    message: 'IssueTokenResponse',
    arbitrary: fc.record({ token: text, expiresAtMs: uint }),
    ...issueTokenResponse,
    plain: asIs,
  })
})

describe('request options that this version does not support', () => {
  const cases: [string, (bytes: Uint8Array) => unknown, object, RegExp][] = [
    ['GetRequest', getRequest.decode, { readContext: Buffer.from('x') }, /a read context/],
    ['GetRequest', getRequest.decode, { consistency: 7 }, /consistency level 7/],
    ['GetManyRequest', getManyRequest.decode, { readContext: Buffer.from('x') }, /a read context/],
    [
      'PutRequest',
      putRequest.decode,
      { lease: '9223372036854775808' },
      /a lease id must be at most 2\^63 - 1/,
    ],
    ['CompareAndSwapRequest', compareAndSwapRequest.decode, { absent: false }, /must be true/],
    ['CompareAndSwapRequest', compareAndSwapRequest.decode, { newValue: Buffer.from('x') }, /no condition/],
  ]
  for (const [message, decode, plain, words] of cases) {
    it(`${message} with ${JSON.stringify(plain)} is rejected with an explanation`, () => {
      const request = oracleOf(message).serialize(plain)
      assert.throws(
        () => decode(request),
        (error: unknown) => error instanceof WireError && words.test(error.message),
      )
    })
  }
})
