import type { MethodDefinition } from '@grpc/grpc-js'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { type Example, example } from './example.ts'
import { ENCRYPTION_EXAMPLES } from './encryption.ts'
import { LIMIT_EXAMPLES } from './limits.ts'
import { grantPermission, accessControl } from './access-control.ts'
import { encodeFeatureLevel } from '../../src/kv/feature-level.ts'
import { decodeMeta, encodeMeta } from '../../src/kv/layout.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import type { Message } from '../../src/raft/messages.ts'
import { EntryKind } from '../../src/raft/types.ts'
import * as cluster from '../../src/wire/admin/cluster.ts'
import * as commands from '../../src/wire/log/command.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { concatEntries, decodeEntries, sealEntries } from '../../src/wire/log/entry.ts'
import * as frames from '../../src/wire/exchange/frames.ts'
import type { ClientRequestBody, ServerResponseBody } from '../../src/wire/exchange/frames.ts'
import {
  decodeHeldWrites,
  decodeRecovery,
  encodeHeldWrites,
  encodeRecovery,
} from '../../src/wire/exchange/fast-writes.ts'
import { encodeHello, type Hello } from '../../src/wire/peers/hello.ts'
import { encodeExpiry } from '../../src/wire/log/expiry.ts'
import { decodeLogState, encodeLogState } from '../../src/wire/log/log-state.ts'
import { membersRequest, membersResponse } from '../../src/wire/admin/members.ts'
import { decodePeerFrame, encodePeerFrame } from '../../src/wire/peers/message.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import {
  decodeSnapshotFrame,
  encodeSnapshotFrame,
  type SnapshotFrame,
} from '../../src/wire/peers/snapshot-frame.ts'
import { StepResults } from '../../src/wire/keys/transaction.ts'
import type { Operation } from '../../src/wire/types.ts'
import * as leases from '../../src/wire/unary/leases.ts'
import * as reads from '../../src/wire/unary/reads.ts'
import { issueTokenRequest, issueTokenResponse } from '../../src/wire/unary/access-control.ts'
import * as sessions from '../../src/wire/unary/sessions.ts'
import { clusterMethods } from '../../src/wire/proto.ts'
import { watchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { NO_ARCHIVE_OR_STANDBY } from '../../src/wire/recovery/archive-and-standby.ts'
import { compareAndSwapRequest, compareAndSwapResponse } from '../../src/wire/commands/cas.ts'
import { compactRequest, compactResponse } from '../../src/wire/commands/compact.ts'
import { deleteRequest, deleteResponse } from '../../src/wire/commands/delete.ts'
import { grantLeaseRequest, grantLeaseResponse } from '../../src/wire/commands/grant-lease.ts'
import { incrementRequest } from '../../src/wire/commands/increment.ts'
import { putManyRequest, putManyResponse } from '../../src/wire/commands/put-many.ts'
import { putRequest, putResponse } from '../../src/wire/commands/put.ts'
import { revokeLeaseRequest, revokeLeaseResponse } from '../../src/wire/commands/revoke-lease.ts'
import { transactionRequest, transactionResponse } from '../../src/wire/commands/transaction.ts'

const { Backup, StateDigests } = clusterMethods()

/** The response codec of a method served by grpc-js. */
function responseCodecOf<Answer>({
  responseSerialize,
  responseDeserialize,
}: MethodDefinition<object, Answer>) {
  return { encode: responseSerialize, decode: (bytes: Uint8Array) => responseDeserialize(bytes as Buffer) }
}

const [key, value] = [Buffer.from('key'), Buffer.from('value')]
const entry = { key, value, createRevision: 3, modRevision: 300, version: 4, lease: 2n ** 62n }
const span = { from: key, to: Buffer.from('kez') }
const bounds = { minModRevision: 1, maxModRevision: 2, minCreateRevision: 3, maxCreateRevision: 4 }
const flags = { reverse: true, keysOnly: true, countOnly: true, total: true, changes: true }
const range = {
  ...WHOLE_RANGE,
  ...span,
  ...bounds,
  ...flags,
  limit: 5,
  delimiter: Buffer.from('/'),
  foldAfter: 6,
}
const put = { type: 'put', key, value, lease: 7n, previous: true } as const
const transaction = {
  conditions: [
    { ...span, subject: 'value', comparison: 'less', with: value },
    { ...span, subject: 'lease', comparison: 'notEqual', with: 7n },
    { ...span, subject: 'version', comparison: 'greater', with: 8 },
  ],
  then: [put, { type: 'delete', ...span, previous: true }, { type: 'range', ...range }],
  otherwise: [{ type: 'transaction', conditions: [], then: [put], otherwise: [] }],
} as const
const leader = { id: 'n1', clientAddress: '10.0.0.1:7001', term: 9 }
const error = { code: 'NOT_LEADER', message: 'ask n1', notExecuted: true, leader } as const
const clusterId = Buffer.from('0123456789abcdef')

const operations: readonly Operation[] = [
  { ...put, ttlMs: 1000 },
  { type: 'delete', key, previous: true },
  ...([{ type: 'value', value }, { type: 'modRevision', modRevision: 5 }, { type: 'absent' }] as const).map(
    (expected) => ({ type: 'cas' as const, key, expected, newValue: value, lease: 7n, previous: true }),
  ),
  { type: 'putMany', puts: [{ key, value, lease: 7n }] },
  { type: 'compact', revision: 300 },
  { type: 'transaction', ...transaction, maxAnswerBytes: 1000 },
  { type: 'grantLease', lease: 7n, ttlMs: 1000 },
  { type: 'revokeLease', lease: 7n },
  grantPermission,
]
const header = { session: 300, sequence: 2, firstUnacked: 1 }
function commandOf<Type extends Operation['type']>(type: Type) {
  const operation = operations.find((each) => each.type === type) as Extract<Operation, { type: Type }>
  return { ...header, operation }
}

const contacts = new Map(
  ['n1', 'n2', 'n3', 'n4'].map((id, i) => [
    id,
    { incarnation: i + 1, peerAddress: `${id}:8001`, clientAddress: `${id}:7001` },
  ]),
)
const joint = {
  ...configurationOf(['n1', 'n2'], ['n4'], contacts),
  ...{ outgoing: ['n1', 'n3'], learnersNext: ['n3'], autoLeave: true },
}

const previous = { index: 299, term: 3, checksum: 0x12345678 }
const ENTRIES = Object.entries({
  noOp: { kind: EntryKind.NoOp, data: Buffer.alloc(0) },
  command: { kind: EntryKind.Command, data: commands.encodeCommand(commandOf('put')) },
  configuration: { kind: EntryKind.Configuration, data: configurationCodec.encode(joint) },
  session: { kind: EntryKind.Session, data: commands.encodeSessionChange({ type: 'open', ttlMs: 1000 }) },
  time: { kind: EntryKind.Time, data: commands.encodeTimeStamp(1000) },
  featureLevel: { kind: EntryKind.FeatureLevel, data: encodeFeatureLevel(1) },
  expiry: { kind: EntryKind.Expiry, data: encodeExpiry({ decidedAt: 298, leases: [7n] }) },
})

const envelope = { from: 'n1', to: 'n2', term: 4 }
const entries = sealEntries(previous, 4, [ENTRIES[1]![1], ENTRIES[4]![1]])
const before = { prevLogIndex: 299, prevLogTerm: 3, prevChecksum: previous.checksum }
const MESSAGES: readonly Message[] = [
  { type: 'preVote', ...envelope, lastLogIndex: 300, lastLogTerm: 3 },
  { type: 'preVoteReply', ...envelope, granted: true },
  { type: 'vote', ...envelope, lastLogIndex: 300, lastLogTerm: 3, transfer: true },
  { type: 'voteReply', ...envelope, granted: true },
  { type: 'append', ...envelope, ...before, entries, leaderCommit: 298 },
  { type: 'appendReply', ...envelope, success: true, matchIndex: 300, conflictIndex: 5, conflictTerm: 2 },
  { type: 'heartbeat', ...envelope, leaderCommit: 300, readContext: 5 },
  { type: 'heartbeatReply', ...envelope, readContext: 5, lowSpaceBytes: 1000 },
  { type: 'timeoutNow', ...envelope },
]
/** Messages with which a leader requests a lease and its followers grant it. */
const LEASE_MESSAGES: readonly Message[] = [
  { type: 'heartbeat', ...envelope, leaderCommit: 300, readContext: 5, leaseFrom: 1000 },
  { type: 'heartbeatReply', ...envelope, readContext: 5, leaseUntil: 1882 },
]
/** The largest value that a node generates. */
const context = 2 ** 52 - 1
const READ_MESSAGES: readonly Message[] = [
  { type: 'readIndex', ...envelope, context },
  { type: 'readIndexReply', ...envelope, context, index: 300, leaderCommit: 298 },
  { type: 'heartbeatReply', ...envelope, readContext: 5, scannedRevision: 300 },
]
const hello: Hello = {
  ...{
    protocolMin: 1,
    protocolMax: 2,
    clusterId,
    from: 'n1',
    incarnation: 5,
    to: 'n2',
    features: ['transfer'],
  },
  ...{ clientAddress: 'n1:7001', refusal: 'no', starts: [{ count: 1, random: 2, logBatch: 3 }] },
  ...{ inMajority: true, verdict: 'leftBehind', isNew: true, peerAddress: '', featureLevel: 0 },
}
const SNAPSHOT_FRAMES: readonly SnapshotFrame[] = [
  { type: 'hello', hello },
  { type: 'offer', offer: { term: 4, id: 5, meta: value } },
  { type: 'chunk', chunk: value },
  { type: 'progress', progress: { chunks: 3, done: true, failure: 'no' } },
]

const consistency = 'lease'
const REQUESTS: readonly ClientRequestBody[] = [
  { type: 'command', command: commands.encodeCommand(commandOf('put')) },
  { type: 'read', keys: [key], consistency, revision: 300 },
  { type: 'read', keys: [], range, consistency, revision: 300 },
  { type: 'read', keys: [], leases: { leases: [7n], renew: true, keys: true }, consistency, revision: 0 },
  { type: 'openSession', ttlMs: 1000 },
  { type: 'closeSession', session: 300 },
]
const answered = { revision: 300, succeeded: true, current: entry, session: 5, lease: 7n }
const { bytes } = new StepResults([
  { type: 'put', previous: entry },
  { type: 'delete', deleted: 1, previous: [entry] },
])
const results = { bytes }
const RESPONSES: readonly ServerResponseBody[] = [
  { type: 'result', result: { ...answered, results } },
  { type: 'read', revision: 300, entries: [entry, undefined], rest: { more: true, count: 5 } },
  { type: 'error', error },
]

const peerFrame = {
  encode: ({ messages, logBatch }: { messages: readonly Message[]; logBatch: number }) =>
    encodePeerFrame(messages, logBatch),
  decode: decodePeerFrame,
}
const peerHello = { encode: encodeHello, decode: (bytes: Uint8Array) => decodePeerFrame(bytes).hello! }
const snapshotFrame = { encode: encodeSnapshotFrame, decode: decodeSnapshotFrame }
const command = { encode: commands.encodeCommand, decode: commands.decodeCommand }
const clientHello = {
  encode: frames.encodeClientHello,
  decode: (bytes: Uint8Array) => frames.decodeClientFrame(bytes).hello!,
}
const clientFrame = {
  encode: frames.encodeClientFrame,
  decode: (bytes: Uint8Array) => frames.decodeClientFrame(bytes).requests,
}
const nodeHello = { protocol: 1, clusterId, ancestors: [], nodeId: 'n1', leader, members: [] }
const serverHello = {
  encode: frames.encodeServerHello,
  decode: (bytes: Uint8Array) => frames.decodeServerFrame(bytes).hello!,
}
const forwardedResult = {
  encode: ({ applied, term }: { applied: number; term: number }) => {
    const writer = new frames.ServerFrameWriter()
    writer.result(1, answered)
    return writer.take(applied, term)
  },
  decode: frames.decodeServerFrame,
}
const serverFrame = {
  encode: (body: ServerResponseBody) => {
    const writer = new frames.ServerFrameWriter()
    if (body.type === 'result') writer.result(1, body.result)
    else if (body.type === 'read') writer.read(1, body.revision, body.entries, body.rest)
    else writer.error(1, body.error)
    return writer.take()
  },
  decode: (bytes: Uint8Array) => frames.decodeServerFrame(bytes).responses[0]!.body,
}
const logEntry = {
  encode: concatEntries,
  decode: (bytes: Uint8Array) => decodeEntries(bytes, previous.checksum),
}
const [disk, cache] = [
  {
    ...{ logBytes: 1, stateBytes: 2, freeBytes: 3, totalBytes: 4, lowOnSpace: true, checkpointAgeMs: 5 },
    stateSpace: null,
  },
  { bytes: 1, hits: 2, misses: 3 },
]
const status: cluster.StatusResponse = {
  rivals: [],
  conditions: [],
  memoryUse: [],
  buildCommit: '',
  ...{ id: 'n1', clusterId, clusterName: 'balsa', clientAddress: 'n1:7001', peerAddress: 'n1:8001' },
  clusterIdentity: Buffer.alloc(0),
  ...{ role: 'leader', term: 4, leader: 'n1', commitIndex: 5, lastApplied: 6, firstIndex: 7, lastIndex: 8 },
  ...{ revision: 9, health: 'serving', stateHash: 'ab', pid: 10, version: '1', dataDir: '/d', sessions: 11 },
  ...{ clusterTimeMs: 12, checkpointIndex: 13, compactedRevision: 14, disk, cache, fastWrites: null },
  featureLevel: 0,
  archive: null,
  follow: null,
  certificates: [],
  activity: [],
  peers: [
    {
      ...{ id: 'n2', peerAddress: 'n2:8001', clientAddress: 'n2:7001', connected: true, refusal: 'no' },
      ...{ progress: 'probe', matchIndex: 1, nextIndex: 2, inFlightBytes: 3 },
    },
  ],
}

const logState = { encode: encodeLogState, decode: decodeLogState }
const stateOfLog = {
  ...{ batchNumber: 1, currentTerm: 2, votedFor: 'n1', firstIndex: 3, lastIndex: 4, lastChecksum: 5 },
  ...{ membershipIndex: 6, stateDirectory: 'state-1', heldRecords: 0, boundary: previous },
}

const fastCommand = new Uint8Array(
  commands.encodeCommand({ ...header, operation: operations[0]!, fast: true }),
)
const recovery = {
  encode: encodeRecovery,
  decode: (bytes: Uint8Array) =>
    decodeRecovery(bytes).map((each) => new Uint8Array(commands.encodeCommand(each))),
}
const heldWrites = { encode: encodeHeldWrites, decode: decodeHeldWrites }
const HELD_MESSAGES: readonly Message[] = [
  { type: 'voteReply', from: 'n1', to: 'n2', term: 4, granted: true, held: [fastCommand] },
  { type: 'heartbeatReply', from: 'n1', to: 'n2', term: 4, readContext: 5, held: [fastCommand] },
]
const metaRecord = { encode: encodeMeta, decode: (bytes: Uint8Array) => decodeMeta(bytes) }
const meta = {
  ...{ applied: previous, revision: 2, compactedRevision: 3, clusterTimeMs: 4, historyBytes: 5, lastRow: 6 },
  ...{ rows: 7, keysHash: 8n, sessionsHash: 9n, leasesHash: 10n, timesHash: 0n, lastStamp: undefined },
  marks: [{ clusterTimeMs: 1, revision: 2, historyBytes: 3 }],
  configuration: { index: 5, configuration: joint },
  featureLevel: 0,
  accessControl: AccessControl.NONE,
  lineage: Lineage.NONE,
  archiveAndStandby: NO_ARCHIVE_OR_STANDBY,
}

const newMember = {
  ...{ action: 'learner', id: 'n4', peerAddress: 'n4:8001', clientAddress: 'n4:7001', incarnation: 5 },
  featureLevel: 0,
}

/** One of each kind. Their bytes are in `bytes.txt`. */
export const EXAMPLES: readonly Example[] = [
  example('between nodes: hello', peerHello, hello),
  example('between nodes: hello with an address', peerHello, { ...hello, peerAddress: 'n1:8001' }),
  example('between nodes: hello, with a feature level', peerHello, { ...hello, featureLevel: 1 }),
  example('between nodes: hello, with members', peerHello, {
    ...hello,
    members: { index: 300, addresses: [{ id: 'n1', peerAddress: 'n1:8001' }] },
  }),
  ...MESSAGES.map((each) =>
    example(`between nodes: ${each.type}`, peerFrame, { messages: [each], logBatch: 300 }),
  ),
  ...LEASE_MESSAGES.map((each) =>
    example(`between nodes: ${each.type} for a lease`, peerFrame, { messages: [each], logBatch: 300 }),
  ),
  ...SNAPSHOT_FRAMES.map((each) => example(`snapshot: ${each.type}`, snapshotFrame, each)),
  ...ENTRIES.map(([name, each]) => example(`log entry: ${name}`, logEntry, sealEntries(previous, 4, [each]))),
  ...operations.map((operation, i) =>
    example(`command ${i + 1}: ${operation.type}`, command, { ...header, operation }),
  ),
  example(
    'session change: close',
    { encode: commands.encodeSessionChange, decode: commands.decodeSessionChange },
    {
      type: 'close',
      session: 300,
    },
  ),
  example('command: fast', command, { ...header, operation: operations[0]!, fast: true }),
  example('log entry: recovery', recovery, [fastCommand]),
  example('record: held writes', heldWrites, [{ term: 4, command: fastCommand }]),
  example('record: state of the log, with held writes', logState, {
    ...stateOfLog,
    abstainsMs: 0,
    heldRecords: 2,
  }),
  ...HELD_MESSAGES.map((each) =>
    example(`between nodes: ${each.type} with held writes`, peerFrame, { messages: [each], logBatch: 300 }),
  ),
  example('record: state of the log', logState, { ...stateOfLog, abstainsMs: 0 }),
  example('record: state of the log, with a promise', logState, { ...stateOfLog, abstainsMs: 882 }),
  example('record: meta of the state', metaRecord, meta),
  example('record: meta of the state, with users', metaRecord, { ...meta, featureLevel: 3, accessControl }),
  example('record: meta of the state, with a feature level', metaRecord, { ...meta, featureLevel: 1 }),
  example('record: meta of the state, with ancestors', metaRecord, {
    ...{ ...meta, featureLevel: 4 },
    lineage: new Lineage([{ clusterId, lastRevision: 2, firstRevision: 300 }]),
  }),
  example('client: hello', clientHello, { protocolMin: 1, protocolMax: 2, forward: true, clusterId }),
  ...REQUESTS.map((body, i) => example(`client ${i + 1}: ${body.type}`, clientFrame, [{ id: 1, body }])),
  example('client: a copy of a fast write', clientFrame, [
    { id: 1, body: { type: 'hold', command: fastCommand } },
  ]),
  ...READ_MESSAGES.map((each) =>
    example(`between nodes: ${each.type} for reads at followers`, peerFrame, {
      messages: [each],
      logBatch: 300,
    }),
  ),
  example('client: a forwarded write', clientFrame, [
    { id: 1, body: REQUESTS[0]!, peerName: 'ann', authorization: 'Bearer t' },
  ]),
  example('server: the result of a forwarded write', forwardedResult, { applied: 300, term: 4 }),
  example('server: hello', serverHello, nodeHello),
  example('server: hello, with members', serverHello, { ...nodeHello, members: ['n1:7001'] }),
  example('server: hello, of a restored cluster', serverHello, { ...nodeHello, ancestors: [clusterId] }),
  ...RESPONSES.map((body) => example(`server: ${body.type}`, serverFrame, body)),
  example('Watch', watchRequest, { ...span, revision: 300, previous: true }),
  example('Watch, of a client that follows a cluster', watchRequest, {
    ...span,
    ...{ revision: 300, previous: true, clusterId },
  }),
  example('Watch, news', watchResponse, { revision: 300, events: [{ entry, previous: entry }], error }),
  example('Watch, the cluster of the node', watchResponse, {
    ...{ revision: 0, events: [], error },
    cluster: { clusterId, ancestors: [clusterId] },
  }),
  example('Get', reads.getRequest, { key, consistency, revision: 300 }),
  example('Get, answer', reads.getResponse, { revision: 300, entry }),
  example('GetMany', reads.getManyRequest, { keys: [key], consistency, revision: 300 }),
  example('GetMany, answer', reads.getManyResponse, { revision: 300, entries: [entry, undefined] }),
  example('Times', reads.timesRequest, {
    keys: [],
    times: { revisions: [2, 300], atMs: 1_800_000_000_000 },
    consistency,
    revision: 0,
  }),
  example('Range', reads.rangeRequest, { keys: [], range, consistency, revision: 300 }),
  example('Range, answer', reads.rangeResponse, {
    revision: 300,
    entries: [entry],
    rest: { more: true, count: 5 },
  }),
  example('Put', putRequest, commandOf('put')),
  example('Put, answer', putResponse, { revision: 300, current: entry }),
  example('PutMany', putManyRequest, commandOf('putMany')),
  example('PutMany, answer', putManyResponse, { revision: 300 }),
  example('Delete', deleteRequest, commandOf('delete')),
  example('Delete, answer', deleteResponse, { revision: 300, succeeded: true, current: entry }),
  example('Increment', incrementRequest, {
    session: 1,
    sequence: 2,
    firstUnacked: 2,
    operation: {
      type: 'increment',
      key: Buffer.from('n'),
      value: Buffer.from('-5'),
      ttlMs: 300,
      increment: 'double',
    },
  }),
  example('CompareAndSwap', compareAndSwapRequest, commandOf('cas')),
  example('CompareAndSwap, answer', compareAndSwapResponse, {
    revision: 300,
    succeeded: true,
    current: entry,
  }),
  example('Transaction', transactionRequest, commandOf('transaction')),
  example('Transaction, answer', transactionResponse, { revision: 300, succeeded: true, results }),
  example('Compact', compactRequest, commandOf('compact')),
  example('Compact, answer', compactResponse, { revision: 300 }),
  example('GrantLease', grantLeaseRequest, commandOf('grantLease')),
  example('GrantLease, answer', grantLeaseResponse, { lease: 7n }),
  example('RevokeLease', revokeLeaseRequest, commandOf('revokeLease')),
  example('RevokeLease, answer', revokeLeaseResponse, { revision: 300, succeeded: true }),
  example('KeepLeaseAlive', leases.leasesRequest, { leases: [7n], renew: true, keys: true }),
  example('KeepLeaseAlive, answer', leases.leasesResponse, {
    leases: [{ ttlMs: 1000, leftMs: 500, keys: [key] }],
  }),
  example('IssueToken', issueTokenRequest, { ttlSeconds: 300 }),
  example('IssueToken, answer', issueTokenResponse, { token: 'a.1.b', expiresAtMs: 300 }),
  example('OpenSession', sessions.openSessionRequest, { ttlMs: 1000 }),
  example('OpenSession, answer', sessions.openSessionResponse, { session: 300 }),
  example('CloseSession', sessions.closeSessionRequest, { session: 300 }),
  example('Status, answer', cluster.statusResponse, status),
  example('Status, answer with fast writes', cluster.statusResponse, {
    ...status,
    fastWrites: { held: 1, refused: 2, pending: 3 },
  }),
  example('Status, answer, with a feature level', cluster.statusResponse, { ...status, featureLevel: 1 }),
  example('Status, answer with certificates', cluster.statusResponse, {
    ...status,
    certificates: [{ port: 'clients', expiresAtMs: 300, warning: 'soon' }],
  }),
  example('StateDigests, answer', responseCodecOf(StateDigests), {
    id: 'n1',
    clusterId,
    digests: [{ index: 5, hash: 'ab' }],
  }),
  example('Backup, head', responseCodecOf(Backup), {
    head: { clusterId, clusterName: 'balsa', nodeId: 'n1', version: '1', meta: value, estimatedBytes: 300 },
  }),
  example('Backup, chunk', responseCodecOf(Backup), { chunk: value }),
  example('TransferLeadership', cluster.transferRequest, { to: 'n2' }),
  example('TransferLeadership, answer', cluster.transferResponse, { leader: 'n2', term: 5 }),
  example('Members', membersRequest, { changes: [newMember], force: true }),
  example('Members, with a feature level', membersRequest, {
    changes: [{ ...newMember, featureLevel: 1 }],
    force: true,
  }),
  example('Members, answer', membersResponse, {
    ...{ clusterId, clusterName: 'balsa' },
    members: [
      {
        ...{ id: 'n1', peerAddress: 'n1:8001', clientAddress: 'n1:7001' },
        ...{ voter: true, leader: true, connected: true, entriesBehind: 5 },
      },
    ],
  }),
  ...LIMIT_EXAMPLES,
  ...ENCRYPTION_EXAMPLES,
]
