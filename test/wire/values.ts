import * as fc from 'fast-check'
import { EntryKind, type LogPosition, type NodeId, type Proposal } from '../../src/raft/types.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { Configuration } from '../../src/raft/configuration.ts'
import { type ErrorReason, REASONS } from '../../src/common/errors.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import type { Consistency } from '../../src/wire/exchange/frames.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import type { LeaseQuery, LeaseStatus } from '../../src/wire/keys/leases.ts'
import type { RangeQuery } from '../../src/wire/keys/range.ts'
import type {
  Condition,
  Step,
  Transaction,
  Command,
  CommandResult,
  Expectation,
  KeyEntry,
  Operation,
} from '../../src/wire/types.ts'
import { bytes, text, uint, uint32 } from './oracle.ts'

// Arbitraries for wire values, and conversions to plain objects for the oracle.

const expectation: fc.Arbitrary<Expectation> = fc.oneof(
  fc.record({ type: fc.constant('value' as const), value: bytes }),
  fc.record({ type: fc.constant('modRevision' as const), modRevision: uint }),
  fc.constant({ type: 'absent' as const }),
)

/** Lease IDs, up to the maximum. */
export const leaseId: fc.Arbitrary<bigint> = fc.oneof(
  fc.constantFrom(1n, 127n, 2n ** 28n - 1n, 2n ** 28n, 2n ** 49n, 2n ** 53n, 2n ** 56n, 2n ** 63n - 1n),
  fc.bigInt(1n, 2n ** 63n - 1n),
)
const lease = fc.option(leaseId, { nil: undefined })
const previous = fc.boolean()

export const operations = {
  put: fc.record({
    type: fc.constant('put' as const),
    ...{ key: bytes, value: bytes, lease, previous },
    ttlMs: fc.option(
      uint.map((ms) => ms || 1),
      { nil: undefined },
    ),
  }),
  delete: fc.record({ type: fc.constant('delete' as const), key: bytes, previous: fc.boolean() }),
  cas: fc.record({
    type: fc.constant('cas' as const),
    key: bytes,
    expected: expectation,
    newValue: bytes,
    ...{ lease, previous },
  }),
  putMany: fc.record({
    type: fc.constant('putMany' as const),
    puts: fc.array(fc.record({ key: bytes, value: bytes, lease }), { maxLength: 5 }),
  }),
  compact: fc.record({ type: fc.constant('compact' as const), revision: uint }),
  grantLease: fc.record({
    type: fc.constant('grantLease' as const),
    ...{ lease: fc.oneof(fc.constant(0n), leaseId), ttlMs: uint },
  }),
  revokeLease: fc.record({ type: fc.constant('revokeLease' as const), lease: leaseId }),
  get transaction() {
    return fc
      .tuple(transaction, uint)
      .map(([each, maxAnswerBytes]) => ({ type: 'transaction' as const, ...each, maxAnswerBytes }))
  },
  rights: fc.record({
    type: fc.constant('rights' as const),
    ...{ action: fc.string(), user: fc.string(), role: fc.string(), password: bytes },
    permission: fc.option(fc.record({ from: bytes, to: bytes, read: fc.boolean(), write: fc.boolean() })),
  }),
}

const span = { from: bytes, to: fc.option(bytes, { nil: undefined }) }

/** The parameters of a range read. */
export const rangeQuery: fc.Arbitrary<RangeQuery> = fc.record({
  ...span,
  ...{
    limit: uint,
    reverse: fc.boolean(),
    keysOnly: fc.boolean(),
    countOnly: fc.boolean(),
    total: fc.boolean(),
  },
  ...{ delimiter: bytes, foldAfter: uint },
  ...{ minModRevision: uint, maxModRevision: uint, minCreateRevision: uint, maxCreateRevision: uint },
  changes: fc.boolean(),
})

const condition: fc.Arbitrary<Condition> = fc
  .tuple(
    fc.record({
      ...span,
      comparison: fc.constantFrom('equal', 'notEqual', 'less', 'greater', 'missingOrNotEqual'),
    }),
    fc.oneof(
      fc.record({ subject: fc.constant('value' as const), with: bytes }),
      fc.record({ subject: fc.constant('lease' as const), with: fc.oneof(fc.constant(0n), leaseId) }),
      fc.record({
        subject: fc.constantFrom('version' as const, 'createRevision' as const, 'modRevision' as const),
        with: uint,
      }),
    ),
  )
  .map(([range, subject]) => ({ ...range, ...subject }))

export const transaction: fc.Arbitrary<Transaction> = fc
  .letrec<{ transaction: Transaction; step: Step }>((tie) => ({
    step: fc.oneof(
      { depthSize: 'small', withCrossShrink: true },
      fc.record({ type: fc.constant('put' as const), key: bytes, value: bytes, lease, previous }),
      fc.record({
        type: fc.constant('put' as const),
        key: bytes,
        value: bytes,
        ttlMs: uint.filter(Boolean),
        previous,
      }),
      fc.record({ type: fc.constant('delete' as const), ...span, previous: fc.boolean() }),
      rangeQuery.map((query) => ({ type: 'range' as const, ...query })),
      tie('transaction').map((nested) => ({ type: 'transaction' as const, ...nested })),
    ),
    transaction: fc.record({
      conditions: fc.array(condition, { maxLength: 3 }),
      then: fc.array(tie('step'), { maxLength: 3, depthIdentifier: 'steps' }),
      otherwise: fc.array(tie('step'), { maxLength: 2, depthIdentifier: 'steps' }),
    }),
  }))
  .transaction.filter((each) => depthOf(each) <= 8)

function depthOf({ then, otherwise }: Transaction): number {
  const nested = [...then, ...otherwise].map((step) => (step.type === 'transaction' ? depthOf(step) : 0))
  return 1 + Math.max(0, ...nested)
}

const COMPARISONS = ['equal', 'notEqual', 'less', 'greater', 'missingOrNotEqual']

/** Converts a transaction for the oracle. */
export function plainTransaction({ conditions, then, otherwise }: Transaction): object {
  const plainStep = ({ type, ...step }: Step): object => ({
    ['ttlMs' in step ? 'putWithTtl' : type]:
      type === 'transaction' ? plainTransaction(step as Transaction) : step,
  })
  return {
    conditions: conditions.map(({ from, to, comparison, subject, with: operand }) => ({
      ...{ from, to, comparison: COMPARISONS.indexOf(comparison) },
      [subject]: operand,
    })),
    then: then.map(plainStep),
    otherwise: otherwise.map(plainStep),
  }
}

export function commandOf<O extends Operation>(
  operation: fc.Arbitrary<O>,
): fc.Arbitrary<Command & { operation: O }> {
  return fc.record({ session: uint, sequence: uint, firstUnacked: uint, operation })
}

export const command: fc.Arbitrary<Command> = commandOf(
  fc.oneof(
    ...[operations.put, operations.delete, operations.cas, operations.putMany, operations.compact],
    ...[operations.grantLease, operations.revokeLease, operations.rights],
  ),
)

export function plainExpectation(expected: Expectation): object {
  switch (expected.type) {
    case 'value':
      return { value: expected.value }
    case 'modRevision':
      return { modRevision: expected.modRevision }
    case 'absent':
      return { absent: true }
  }
}

export function plainCommand({ operation, ...numbers }: Command): object {
  switch (operation.type) {
    case 'put': {
      const { key, value, lease, previous, ttlMs } = operation
      return { ...numbers, put: { key, value, lease, previous, ttlMs } }
    }
    case 'increment':
      return { ...numbers, increment: operation }
    case 'delete':
      return { ...numbers, delete: { key: operation.key, previous: operation.previous } }
    case 'cas': {
      const { key, newValue, expected, lease, previous } = operation
      return { ...numbers, compareAndSwap: { key, newValue, lease, previous, ...plainExpectation(expected) } }
    }
    case 'putMany':
      return { ...numbers, putMany: { puts: operation.puts } }
    case 'compact':
      return { ...numbers, compact: { revision: operation.revision } }
    case 'transaction': {
      const { maxAnswerBytes } = operation
      return { ...numbers, transaction: { transaction: plainTransaction(operation), maxAnswerBytes } }
    }
    case 'grantLease':
      return { ...numbers, grantLease: { lease: operation.lease, ttlMs: operation.ttlMs } }
    case 'revokeLease':
      return { ...numbers, revokeLease: { lease: operation.lease } }
    case 'rights': {
      const { action, user, role, password, permission } = operation
      return { ...numbers, rights: { action, user, role, password, permission } }
    }
  }
}

export const keyEntry: fc.Arbitrary<KeyEntry> = fc.record({
  key: bytes,
  value: bytes,
  createRevision: uint,
  modRevision: uint,
  version: uint,
  lease: fc.oneof(fc.constant(0n), leaseId),
})

/** A lease query or renewal. */
export const leaseQuery: fc.Arbitrary<LeaseQuery> = fc.record({
  leases: fc.array(leaseId, { minLength: 1, maxLength: 5 }),
  ...{ renew: fc.boolean(), keys: fc.boolean() },
})

/** The status of one lease. */
export const leaseStatus: fc.Arbitrary<LeaseStatus> = fc.record({
  ...{ ttlMs: uint, leftMs: uint },
  keys: fc.array(bytes, { maxLength: 3 }),
})

export const maybeEntry = fc.option(keyEntry, { nil: undefined })

export const result: fc.Arbitrary<CommandResult> = fc.record({
  revision: uint,
  succeeded: fc.boolean(),
  current: maybeEntry,
  session: uint,
  lease,
})

export const readResult = fc.record({ revision: uint, entries: fc.array(maybeEntry, { maxLength: 5 }) })

export const consistency = fc.constantFrom<Consistency>('linearizable', 'stale', 'lease')

export const leaderHint = fc.record({ id: text, clientAddress: text, term: uint })

export const errorDetail: fc.Arbitrary<ErrorDetail> = fc.record(
  {
    code: fc.constantFrom(
      'UNAVAILABLE' as const,
      'NOT_LEADER' as const,
      'TIMEOUT' as const,
      'OUTCOME_UNKNOWN' as const,
      'INVALID_ARGUMENT' as const,
      'RESOURCE_EXHAUSTED' as const,
      'SESSION_EXPIRED' as const,
      'COMPACTED' as const,
      'DAMAGED' as const,
      'ABORTED' as const,
    ),
    message: text,
    notExecuted: fc.boolean(),
    leader: fc.option(leaderHint, { nil: undefined }),
    lasting: fc.constant(true),
    reason: fc.constantFrom(...(Object.keys(REASONS) as ErrorReason[])),
  },
  { requiredKeys: ['code', 'message', 'notExecuted', 'leader'] },
)

export const proposals: fc.Arbitrary<Proposal[]> = fc.array(
  fc.record({ kind: fc.constantFrom(...Object.values(EntryKind)), data: bytes }),
  { maxLength: 6 },
)

/** Far enough below the maximum that the following entries still have valid indexes. */
export const position: fc.Arbitrary<LogPosition> = fc.record({
  index: fc.oneof(
    fc.nat(300),
    fc.maxSafeNat().map((n) => Math.floor(n / 2)),
  ),
  term: fc.oneof(
    fc.nat(300),
    fc.maxSafeNat().map((n) => Math.floor(n / 2)),
  ),
  checksum: uint32,
})

const envelope = { from: text, to: text, term: uint }

export const message: fc.Arbitrary<Message> = fc.oneof(
  fc.record({
    type: fc.constantFrom('preVote' as const, 'vote' as const),
    ...envelope,
    lastLogIndex: uint,
    lastLogTerm: uint,
  }),
  fc.record({
    type: fc.constant('vote' as const),
    ...envelope,
    lastLogIndex: uint,
    lastLogTerm: uint,
    transfer: fc.constant(true as const),
  }),
  fc.record({ type: fc.constant('timeoutNow' as const), ...envelope }),
  fc.record({ type: fc.constant('readIndex' as const), ...envelope, context: uint }),
  fc.record({
    type: fc.constant('readIndexReply' as const),
    ...envelope,
    context: uint,
    index: uint,
    leaderCommit: uint,
  }),
  fc.record({
    type: fc.constantFrom('preVoteReply' as const, 'voteReply' as const),
    ...envelope,
    granted: fc.boolean(),
  }),
  fc
    .record({ ...envelope, previous: position, proposals, more: proposals, leaderCommit: uint })
    .map(({ previous, proposals, more, ...rest }) => {
      const first = sealEntries(previous, previous.term, proposals)
      const second = sealEntries(first.at(-1) ?? previous, previous.term + 1, more)
      return {
        type: 'append' as const,
        ...rest,
        term: Math.max(rest.term, previous.term + 1),
        prevLogIndex: previous.index,
        prevLogTerm: previous.term,
        prevChecksum: previous.checksum,
        entries: [...first, ...second],
        ...(first.length === 0 && { isNews: true as const }),
      }
    }),
  fc.record({
    type: fc.constant('appendReply' as const),
    ...envelope,
    success: fc.boolean(),
    matchIndex: uint,
    conflictIndex: uint,
    conflictTerm: uint,
  }),
  fc.record(
    {
      type: fc.constant('heartbeat' as const),
      ...envelope,
      leaderCommit: uint,
      readContext: uint,
      leaseFrom: fc.integer({ min: 1 }),
      fullCommit: fc.integer({ min: 1 }),
      stopVerdict: text,
      isOutOfSpace: fc.constant(true as const),
      isBehind: fc.constant(true as const),
      recentWaitMs: fc.integer({ min: 1, max: 2 ** 31 - 1 }),
      timeOfDayMs: fc.integer({ min: 1, max: 2 ** 45 }),
    },
    { requiredKeys: ['type', 'from', 'to', 'term', 'leaderCommit', 'readContext'] },
  ),
  fc.record({
    type: fc.constant('heartbeat' as const),
    ...envelope,
    leaderCommit: uint,
    readContext: uint,
    isNews: fc.constant(true as const),
  }),
  fc.record(
    {
      type: fc.constant('heartbeatReply' as const),
      ...envelope,
      readContext: uint,
      lowSpaceBytes: fc.integer({ min: 1, max: 2 ** 40 }),
      leaseUntil: fc.integer({ min: 1 }),
      scannedRevision: fc.integer({ min: 1 }),
      timeOfDayMs: fc.integer({ min: 1, max: 2 ** 45 }),
    },
    { requiredKeys: ['type', 'from', 'to', 'term', 'readContext'] },
  ),
)

export function plainMessage({ from, to, term, type, ...body }: Message): object {
  const entries =
    'entries' in body
      ? {
          entries: body.entries.map(({ index, term, kind, data, checksum }) => ({
            index,
            term,
            kind,
            data,
            checksum,
          })),
        }
      : {}
  return { from, to, term, [type]: { ...body, ...entries } }
}

const names = fc.uniqueArray(
  text.filter((name) => name !== ''),
  { maxLength: 9 },
)

/** A configuration, with its members in encoding order. */
export const configuration: fc.Arbitrary<Configuration> = fc
  .record({ ids: names, roles: fc.array(fc.nat(4), { minLength: 9, maxLength: 9 }), autoLeave: fc.boolean() })
  .chain(({ ids, roles, autoLeave }) => {
    const [both, coming, going, next, learners] = [0, 1, 2, 3, 4].map((role) =>
      ids.filter((_, place) => roles[place] === role),
    ) as [NodeId[], NodeId[], NodeId[], NodeId[], NodeId[]]
    const contact = fc.record({
      incarnation: uint,
      peerAddress: text.filter((address) => address !== ''),
      clientAddress: text,
    })
    return fc.array(contact, { minLength: ids.length, maxLength: ids.length }).map((contacts) => ({
      voters: [...both, ...coming],
      outgoing: [...both, ...going, ...next],
      learners,
      learnersNext: next,
      autoLeave,
      contacts: new Map(
        [...both, ...coming, ...going, ...next, ...learners].map((id, place) => [id, contacts[place]!]),
      ),
    }))
  })

/** Converts a configuration to its raft.proto form. */
export function plainConfiguration(value: Configuration): object {
  const { voters, outgoing, learners, learnersNext, autoLeave, contacts } = value
  const members = [...contacts].map(([id, contact]) => ({
    id,
    ...contact,
    voter: voters.includes(id),
    outgoingVoter: outgoing.includes(id),
    learner: learners.includes(id) || learnersNext.includes(id),
  }))
  return { members, autoLeave }
}
