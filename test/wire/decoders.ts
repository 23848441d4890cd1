import { journalPage } from '../../src/backup/archive/writer/journal-file.ts'
import { DamagedDataError, WrongDirectoryError } from '../../src/common/errors.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { decodeFeatureLevel, encodeFeatureLevel } from '../../src/kv/feature-level.ts'
import { decodeMeta, META_KEY, numberedKey, Prefix, SEAL_SIZE, sealedRecord } from '../../src/kv/layout.ts'
import { decodeLease, encodeLease, Lease } from '../../src/kv/leases.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { changeSize, RowReader, writeChange } from '../../src/kv/rows/change.ts'
import { decodeSession, encodeSession, Session } from '../../src/kv/sessions.ts'
import { FormatError } from '../../src/storage/leveldb/format.ts'
import { replayManifest } from '../../src/storage/leveldb/files.ts'
import { decompressSnappy } from '../../src/storage/leveldb/table.ts'
import { decodeExtents, encodeExtents } from '../../src/storage/log/segment-files.ts'
import { decodeChecked, encodeChecked } from '../../src/storage/checked-file.ts'
import {
  ChunkWriter,
  decodeChunk,
  initialCursor,
  decodeSnapshotMeta,
} from '../../src/storage/snapshot/chunk.ts'
import { archiveStatus, setArchiveRequest } from '../../src/wire/recovery/archive.ts'
import * as commands from '../../src/wire/log/command.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { decodeEntries } from '../../src/wire/log/entry.ts'
import { decodeErrorDetail, encodeErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { decodeHeldWrites, decodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import {
  decodeApplied,
  decodeClientFrame,
  decodeServerFrame,
  encodeApplied,
} from '../../src/wire/exchange/frames.ts'
import { decodeExpiry, encodeExpiry } from '../../src/wire/log/expiry.ts'
import { decodeLogState } from '../../src/wire/log/log-state.ts'
import { decodePeerFrame } from '../../src/wire/peers/message.ts'
import { WireError } from '../../src/wire/encoding/protobuf.ts'
import { accessChange, accessTable } from '../../src/wire/access/access-control.ts'
import { decodeSnapshotFrame } from '../../src/wire/peers/snapshot-frame.ts'
import { closeSessionResponse } from '../../src/wire/unary/sessions.ts'
import { EXAMPLES } from '../recorded/examples.ts'
import {
  leaseListRequest,
  leaseListResponse,
  locksRequest,
  locksResponse,
} from '../../src/wire/admin/locks.ts'
import { NO_USAGE, usageReport, usageRequest } from '../../src/wire/admin/usage.ts'
import type { Codec } from '../../src/wire/encoding/codec.ts'
import {
  checkJobsRequest,
  checkJobsResponse,
  emptyMessage,
  limitsResponse,
} from '../../src/wire/access/limits.ts'
import { accessControl } from '../recorded/access-control.ts'
import {
  archiveOrStandbyChange,
  archiveAndStandbyState,
  NO_ARCHIVE_OR_STANDBY,
} from '../../src/wire/recovery/archive-and-standby.ts'
import { EMPTY_RECORD, recordedLease, revisionRecord } from '../../src/wire/recovery/revision-record.ts'
import { followRequest, followResponse, followStatus } from '../../src/wire/recovery/follow.ts'
import { statusRequest } from '../../src/wire/admin/cluster.ts'
import { logLevelRequest, logLevelResponse } from '../../src/wire/admin/log-level.ts'
import { jobHandle } from '../../src/wire/unary/locks.ts'
import { ping } from '../../src/wire/peers/ping.ts'
import { changeRightsRequest, changeRightsResponse } from '../../src/wire/commands/rights.ts'

type Bytes = Uint8Array
type ErrorClass = abstract new (...args: never[]) => Error

/** A function that decodes untrusted bytes, with examples of valid input. */
export interface Decoder {
  readonly name: string
  readonly decode: (bytes: Bytes) => unknown
  readonly valid: readonly Bytes[]
  /** The errors that it is documented to throw. */
  readonly throws: readonly ErrorClass[]
  /** Only nodes write these messages, and one revision may change any number of keys. */
  readonly hasNoItemLimit?: boolean
}

const recorded = (names: RegExp): Bytes[] =>
  EXAMPLES.filter(({ name }) => names.test(name)).map(({ encode }) => encode())

const onWire = (name: string, decode: Decoder['decode'], valid: readonly Bytes[]): Decoder => ({
  ...{ name, decode, valid },
  throws: [WireError],
})

const unlimited = (decoder: Decoder): Decoder => ({ ...decoder, hasNoItemLimit: true })

const withExample = <Message>(name: string, codec: Codec<Message>, example: Message): Decoder =>
  onWire(name, codec.decode, [codec.encode(example)])

const NAME = Buffer.from('jobs/')
const LEASE_TIMES = { ttlMs: 10_000, leftMs: 900, owner: undefined }
const CHILD = { ...NO_USAGE, keys: 2, name: NAME, isKey: false, isTruncated: false }
const USAGE = {
  total: NO_USAGE,
  children: [CHILD],
  rest: NO_USAGE,
  restCount: 1,
  largest: [{ name: NAME, isTruncated: false, bytes: 9 }],
  isFiltered: true,
  cursor: { next: NAME, keysLeft: 4, child: CHILD },
}

/**
 * A decoder of checksummed records. Every body gets a correct checksum: another node could send that, and a checksum
 * does not prove that the rest is valid.
 */
function sealed(name: string, key: Bytes, decode: Decoder['decode'], valid: readonly Bytes[]): Decoder {
  return {
    name,
    decode: (body) => decode(sealedRecord(key, body)),
    valid: valid.map((record) => record.subarray(0, record.length - SEAL_SIZE)),
    throws: [DamagedDataError, WrongDirectoryError],
  }
}

const entry = {
  key: Buffer.from('k'),
  value: Buffer.from('value'),
  createRevision: 3,
  modRevision: 4,
  version: 5,
}
const session = new Session(300, 'anne', 1000, 2000)
session.keep({
  sequence: 1,
  revision: 2,
  succeeded: true,
  current: { ...entry, lease: 7n },
  results: undefined,
})
const [sessionKey, sessionRecord] = encodeSession(session)
const [leaseKey, leaseRecord] = encodeLease(new Lease(7n, 1000, 300, true))

const contact = { incarnation: 5, peerAddress: 'n1:8001', clientAddress: 'n1:7001' }
const configuration = configurationOf(['n1'], [], new Map([['n1', contact]]))
const leader = { id: 'n1', clientAddress: 'n1:7001', term: 9 }
const refusal = { code: 'NOT_LEADER', message: 'ask n1', notExecuted: true, leader } as const

const numbers = { revision: 300, createRevision: 3, version: 5, lease: 7n }
const row = Buffer.alloc(2 * changeSize(entry.key, entry.value, numbers) + SEAL_SIZE)
writeChange(row, writeChange(row, 0, entry.key, entry.value, numbers), entry.key, entry.value, numbers)

const chunk = new ChunkWriter(initialCursor({ encoded: Buffer.from('meta') }))
chunk.add({ key: numberedKey(Prefix.Row, 1), value: row, liveMask: 1 }, 0)

const lease = { id: 7n, ttlMs: 1000, isOwn: true }
const record = {
  ...EMPTY_RECORD,
  revision: 9,
  changes: [{ ...entry, lease: 7n }],
  leases: [lease],
  endedLeases: [8n],
}
const following = { source: 'n1:7001', sourceId: entry.value, prefix: entry.key, copyingAfter: 0 }

function changesIn(bytes: Bytes): unknown[] {
  const found = []
  const reader = new RowReader(bytes)
  while (reader.next()) found.push([reader.key, reader.value, reader.valueLength, reader.computeChecksum()])
  return found
}

/** All decoders. `bad-input.test.ts` fails if one is missing. */
export const DECODERS: readonly Decoder[] = [
  onWire('decodePeerFrame', decodePeerFrame, recorded(/^between nodes/)),
  onWire('decodeClientFrame', decodeClientFrame, recorded(/^client/)),
  onWire('decodeServerFrame', decodeServerFrame, recorded(/^server/)),
  onWire('decodeApplied', decodeApplied, [encodeApplied(7)]),
  onWire('decodeSnapshotFrame', decodeSnapshotFrame, recorded(/^snapshot/)),
  onWire('decodeEntries', (bytes) => decodeEntries(bytes, undefined), recorded(/^log entry: (?!recovery)/)),
  onWire('decodeRecovery', decodeRecovery, recorded(/^log entry: recovery/)),
  onWire('decodeHeldWrites', decodeHeldWrites, recorded(/^record: held writes/)),
  onWire('decodeLogState', decodeLogState, recorded(/^record: state of the log/)),
  onWire('decodeCommand', commands.decodeCommand, recorded(/^command/)),
  onWire('decodeSessionChange', commands.decodeSessionChange, [
    ...recorded(/^session change/),
    commands.encodeSessionChange({ type: 'open', ttlMs: 1000 }),
  ]),
  onWire('decodeTimeStamp', commands.decodeTimeStamp, [commands.encodeTimeStamp(1000)]),
  onWire('decodeExpiry', decodeExpiry, [encodeExpiry({ decidedAt: 5, leases: [7n, 300n] })]),
  onWire('decodeFeatureLevel', decodeFeatureLevel, [encodeFeatureLevel(1)]),
  onWire('decodeErrorDetail', decodeErrorDetail, [encodeErrorDetail(refusal)]),
  onWire('configurationCodec', (bytes) => configurationCodec.decode(bytes), [
    configurationCodec.encode(configuration),
  ]),
  onWire('ping', ping.decode, [
    ping.encode({
      from: 'n1',
      busyMs: 7,
      report: {
        sync: { lowMs: 1, highMs: 2 },
        links: [{ peer: 'n2', lowMs: 3, highMs: 400 }],
        isSurveying: true,
      },
    }),
  ]),
  onWire('recordedLease', recordedLease.decode, [recordedLease.encode(lease)]),
  unlimited(onWire('revisionRecord', revisionRecord.decode, [revisionRecord.encode(record)])),
  onWire('archiveAndStandbyState', archiveAndStandbyState.decode, [
    archiveAndStandbyState.encode({ ...NO_ARCHIVE_OR_STANDBY, following }),
  ]),
  unlimited(
    onWire('archiveOrStandbyChange', archiveOrStandbyChange.decode, [
      archiveOrStandbyChange.encode({ type: 'replay', records: [record] }),
      archiveOrStandbyChange.encode({ type: 'follow', ...following }),
    ]),
  ),
  onWire('followRequest', followRequest.decode, [
    followRequest.encode({ ...following, promote: true, force: true }),
  ]),
  onWire('followResponse', followResponse.decode, [
    followResponse.encode({ revision: 300, lastRevision: 7 }),
  ]),
  onWire('followStatus', followStatus.decode, [
    followStatus.encode({
      source: 'n1:7001',
      prefix: 'a',
      copying: true,
      revision: 7,
      sourceRevision: 9,
      lagMs: 300,
      error: 'no',
    }),
  ]),
  onWire('statusRequest', statusRequest.decode, [statusRequest.encode({ activityMs: 1000 })]),
  onWire('logLevelRequest', logLevelRequest.decode, [logLevelRequest.encode({ level: 'debug', node: 'n1' })]),
  onWire('logLevelResponse', logLevelResponse.decode, [
    logLevelResponse.encode({ level: 'debug', previous: 'info' }),
  ]),
  onWire('accessTable', accessTable.decode, [accessControl.encoded]),
  onWire('Rights.decode', (bytes) => AccessControl.decode(bytes), [accessControl.encoded]),
  onWire('accessChange', accessChange.decode, recorded(/^command .*: rights|^limits: set/)),
  onWire('limitsResponse', limitsResponse.decode, recorded(/^limits: the list/)),
  withExample('checkJobsRequest', checkJobsRequest, { prefix: NAME }),
  withExample('checkJobsResponse', checkJobsResponse, { incomplete: true }),
  withExample('locksRequest', locksRequest, { prefix: NAME, after: NAME, limit: 5, waiters: 2 }),
  withExample('locksResponse', locksResponse, {
    locks: [
      {
        name: NAME,
        waiters: 1,
        queue: [{ ...LEASE_TIMES, lease: 7n, token: 3, value: NAME, valueBytes: 5 }],
      },
    ],
    more: true,
  }),
  withExample('leaseListRequest', leaseListRequest, { after: 7n, limit: 5, expiringKeys: true }),
  withExample('leaseListResponse', leaseListResponse, {
    leases: [{ ...LEASE_TIMES, id: 7n, keyCount: 1, keys: [NAME], isExpiringKey: false }],
    more: false,
    granted: 1,
    expiringKeys: 2,
  }),
  withExample('jobHandle', jobHandle, {
    request: { id: 'a', lease: 7n, lock: 'b', rememberMs: 1, rememberForever: false, noWait: true },
    idToken: 2,
    token: 3,
    details: NAME,
    startRevision: 4,
    detailsLease: 8n,
  }),
  withExample('usageReport', usageReport, USAGE),
  withExample('usageRequest', usageRequest, {
    prefix: NAME,
    separators: [NAME],
    children: 9,
    largest: 3,
    resume: USAGE,
  }),
  onWire('emptyMessage', emptyMessage.decode, recorded(/^Put/)),
  onWire('changeRightsRequest', changeRightsRequest.decode, recorded(/^command .*: rights/)),
  onWire('changeRightsResponse', changeRightsResponse.decode, recorded(/^Put/)),
  onWire('closeSessionResponse', closeSessionResponse.decode, recorded(/^Put/)),
  // The unary calls, named after their methods. Those served by grpc-js use protobufjs decoders.
  ...EXAMPLES.filter(({ name }) => /^(?!Backup|StateDigests)[A-Z]/.test(name)).map(
    ({ name, encode, decode }) => onWire(name, decode, [encode()]),
  ),
  onWire('readUser', commands.readUser, [commands.withUser(new Uint8Array(0), 'ada')]),
  onWire('readTimeOfDay', commands.readTimeOfDay, [commands.encodeTimeStamp(1, 2)]),
  onWire('setArchiveRequest', setArchiveRequest.decode, [
    setArchiveRequest.encode({ location: '/a', lagMs: 1, keepMs: 2, recipients: ['age1'], plaintext: true }),
  ]),
  onWire('archiveStatus', archiveStatus.decode, [Buffer.from('0a022f61120166180120022803420165', 'hex')]),
  unlimited(
    onWire('journalPage', journalPage.decode, [
      Buffer.from('080510011a0f08051001180220092a016132021001', 'hex'),
    ]),
  ),
  onWire('RowReader', changesIn, [row]),
  onWire('decodeChunk', decodeChunk, [chunk.finish(true).bytes]),
  sealed('decodeMeta', META_KEY, decodeMeta, recorded(/^record: meta/)),
  sealed('decodeSnapshotMeta', META_KEY, decodeSnapshotMeta, recorded(/^record: meta/)),
  sealed('decodeSession', sessionKey, (bytes) => decodeSession(sessionKey, bytes), [sessionRecord!]),
  sealed('decodeLease', leaseKey, (bytes) => decodeLease(leaseKey, bytes), [leaseRecord!]),
  {
    name: 'decodeChecked',
    decode: decodeChecked,
    valid: [encodeChecked({ a: [1, 'b'] })],
    throws: [],
  },
  {
    name: 'decodeExtents',
    decode: (bytes) => decodeExtents(bytes, { logId: 7, path: 'data', segment: 2 }),
    valid: [encodeExtents(7, [{ segment: 2, firstIndex: 9 }])],
    throws: [DamagedDataError],
  },
  {
    name: 'replayManifest',
    decode: (bytes) => replayManifest([Buffer.from(bytes)]),
    valid: [
      Buffer.from(
        '011a6c6576656c64622e4279746577697365436f6d70617261746f7202050306040a0700036401610162',
        'hex',
      ),
    ],
    throws: [FormatError],
  },
  {
    name: 'expandSnappy',
    decode: (bytes) => decompressSnappy(Buffer.from(bytes)),
    valid: [Buffer.from('0c086162631503', 'hex')],
    throws: [FormatError],
  },
]
