import { describe } from 'node:test'
import * as fc from 'fast-check'
import { statusResponse } from '../../src/wire/admin/cluster.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import {
  decodeCommand,
  decodeSessionChange,
  decodeTimeStamp,
  encodeCommand,
  encodeSessionChange,
  encodeTimeStamp,
} from '../../src/wire/log/command.ts'
import { decodeErrorDetail, encodeErrorDetail } from '../../src/wire/errors/error-detail.ts'
import {
  commandResult,
  decodeClientFrame,
  decodeServerFrame,
  encodeClientFrame,
  encodeClientHello,
  encodeServerHello,
  ServerFrameWriter,
  type ClientRequest,
  type ClientRequestBody,
  type ServerResponse,
} from '../../src/wire/exchange/frames.ts'
import { decodeLogState, encodeLogState } from '../../src/wire/log/log-state.ts'
import { encodeHello } from '../../src/wire/peers/hello.ts'
import { decodePeerFrame, encodePeerFrame } from '../../src/wire/peers/message.ts'
import { WireError } from '../../src/wire/encoding/protobuf.ts'
import type { Command, SessionChange } from '../../src/wire/types.ts'
import { bytes, testContract, text, uint, uint32 } from './oracle.ts'
import {
  command,
  configuration,
  consistency,
  errorDetail,
  leaderHint,
  message,
  plainCommand,
  plainConfiguration,
  plainMessage,
  readResult,
  result,
} from './values.ts'

describe('log contents', () => {
  testContract({
    message: 'Command',
    arbitrary: command,
    encode: encodeCommand,
    decode: decodeCommand,
    plain: plainCommand,
  })
  testContract({
    message: 'SessionChange',
    arbitrary: fc.oneof<fc.Arbitrary<SessionChange>[]>(
      fc.record({ type: fc.constant('open' as const), ttlMs: uint }),
      fc.record({ type: fc.constant('close' as const), session: uint }),
    ),
    encode: encodeSessionChange,
    decode: decodeSessionChange,
    plain: ({ type, ...body }) => ({ [type]: body }),
  })
  testContract({
    message: 'TimeStamp',
    arbitrary: uint,
    encode: encodeTimeStamp,
    decode: decodeTimeStamp,
    plain: (clusterTimeMs) => ({ clusterTimeMs }),
  })
  testContract({
    message: 'Configuration',
    arbitrary: configuration,
    encode: configurationCodec.encode,
    decode: configurationCodec.decode,
    plain: plainConfiguration,
  })
  testContract({
    message: 'LogState',
    arbitrary: fc.record({
      batchNumber: uint,
      currentTerm: uint,
      votedFor: fc.option(
        text.filter((name) => name !== ''),
        { nil: undefined },
      ),
      abstainsMs: uint,
      firstIndex: uint,
      lastIndex: uint,
      lastChecksum: uint32,
      membershipIndex: uint,
      stateDirectory: text,
      heldRecords: uint,
      boundary: fc.record({ index: uint, term: uint, checksum: uint32 }),
    }),
    encode: encodeLogState,
    decode: decodeLogState,
    plain: ({ boundary, votedFor, ...rest }) => ({
      ...rest,
      votedFor: votedFor ?? '',
      boundaryIndex: boundary.index,
      boundaryTerm: boundary.term,
      boundaryChecksum: boundary.checksum,
    }),
  })
})

describe('responses', () => {
  testContract({
    message: 'CommandResult',
    arbitrary: result,
    ...commandResult,
    plain: (value) => value,
  })
  testContract({
    message: 'ErrorDetail',
    arbitrary: errorDetail,
    encode: encodeErrorDetail,
    decode: decodeErrorDetail,
    plain: (value) => value,
  })
})

const VERDICT = {
  none: 'NO_VERDICT',
  olderCopy: 'OLDER_COPY',
  leftBehind: 'LEFT_BEHIND',
  withdrawn: 'WITHDRAWN',
  notMember: 'NOT_MEMBER',
  retired: 'RETIRED',
  otherLineage: 'OTHER_LINEAGE',
}

describe('frames between nodes', () => {
  testContract({
    message: 'PeerFrame',
    arbitrary: fc.record({ messages: fc.array(message, { maxLength: 5 }), logBatch: uint }),
    encode: ({ messages, logBatch }) => encodePeerFrame(messages, logBatch),
    decode: (frame) => {
      const { messages, logBatch } = decodePeerFrame(frame)
      return { messages, logBatch }
    },
    plain: ({ messages, logBatch }) => ({ messages: messages.map(plainMessage), logBatch }),
    // Entry numbers are tied to the checksums of the entries and of the append.
    freeNumbers: fc.record({
      messages: fc.array(
        message.map((value) => (value.type === 'append' ? { ...value, entries: [] } : value)),
        { maxLength: 5 },
      ),
      logBatch: uint,
    }),
  })
  testContract({
    message: 'PeerFrame',
    arbitrary: fc.record({
      protocolMin: uint32,
      protocolMax: uint32,
      clusterId: bytes,
      clusterName: fc.option(text, { nil: undefined }),
      from: text,
      incarnation: uint,
      to: text,
      features: fc.array(text, { maxLength: 3 }),
      clientAddress: text,
      refusal: text,
      starts: fc.array(fc.record({ count: uint, random: uint, logBatch: uint }), { maxLength: 3 }),
      inMajority: fc.boolean(),
      isNew: fc.boolean(),
      peerAddress: text,
      featureLevel: uint,
      members: fc.option(
        fc.record({
          index: uint,
          addresses: fc.array(fc.record({ id: text, peerAddress: text }), { maxLength: 3 }),
        }),
        { nil: undefined },
      ),
      verdict: fc.constantFrom(
        'none' as const,
        'olderCopy' as const,
        'leftBehind' as const,
        'withdrawn' as const,
        'notMember' as const,
        'retired' as const,
        'otherLineage' as const,
      ),
    }),
    encode: encodeHello,
    decode: (frame) => present(decodePeerFrame(frame).hello),
    plain: (hello) => ({ hello: { ...hello, verdict: VERDICT[hello.verdict] } }),
  })
})

/** A request with its command decoded, so that equivalent encodings compare equal. */
type OpenRequest = Omit<ClientRequest, 'body'> & {
  readonly body:
    Exclude<ClientRequestBody, { type: 'command' }> | { readonly type: 'command'; readonly command: Command }
}

const request: fc.Arbitrary<OpenRequest> = fc.record({
  id: uint,
  body: fc.oneof(
    fc.record({ type: fc.constant('command' as const), command }),
    fc.record({
      type: fc.constant('read' as const),
      keys: fc.array(bytes, { maxLength: 5 }),
      consistency,
      revision: uint,
    }),
    fc.record({ type: fc.constant('openSession' as const), ttlMs: uint }),
    fc.record({ type: fc.constant('closeSession' as const), session: uint }),
  ),
})

function closed({ id, body }: OpenRequest): ClientRequest {
  return { id, body: body.type === 'command' ? { ...body, command: encodeCommand(body.command) } : body }
}

function opened({ id, body }: ClientRequest): OpenRequest {
  return { id, body: body.type === 'command' ? { ...body, command: decodeCommand(body.command) } : body }
}

const CONSISTENCY = { linearizable: 'LINEARIZABLE', stale: 'STALE', lease: 'LEASE' }

function plainRequest({ id, body }: OpenRequest): object {
  switch (body.type) {
    case 'command':
      return { id, command: plainCommand(body.command) }
    case 'read':
      return {
        id,
        read: { keys: body.keys, consistency: CONSISTENCY[body.consistency], revision: body.revision },
      }
    case 'hold':
      return { id, hold: plainCommand(decodeCommand(body.command)) }
    case 'openSession':
      return { id, openSession: { ttlMs: body.ttlMs } }
    case 'closeSession':
      return { id, closeSession: { session: body.session } }
  }
}

const response: fc.Arbitrary<ServerResponse> = fc.record({
  id: uint,
  body: fc.oneof(
    result.map((value) => ({ type: 'result' as const, result: value })),
    readResult.map((value) => ({ type: 'read' as const, ...value })),
    errorDetail.map((error) => ({ type: 'error' as const, error })),
  ),
})

function encodeServerFrame(responses: readonly ServerResponse[]): Uint8Array {
  const writer = new ServerFrameWriter()
  for (const { id, body } of responses) {
    if (body.type === 'result') writer.result(id, body.result)
    else if (body.type === 'read') writer.read(id, body.revision, body.entries)
    else writer.error(id, body.error)
  }
  return writer.take()
}

function plainResponse({ id, body }: ServerResponse): object {
  if (body.type === 'result') return { id, result: body.result }
  if (body.type === 'error') return { id, error: body.error }
  return { id, read: { revision: body.revision, entries: body.entries.map((entry) => ({ entry })) } }
}

describe('frames between clients and nodes', () => {
  testContract({
    message: 'ClientFrame',
    arbitrary: fc.array(request, { maxLength: 5 }),
    encode: (requests) => encodeClientFrame(requests.map(closed)),
    decode: (frame) => {
      const { requests, refused } = decodeClientFrame(frame)
      for (const { error } of refused) throw error
      return requests.map(opened)
    },
    plain: (requests) => ({ requests: requests.map(plainRequest) }),
  })
  testContract({
    message: 'ClientFrame',
    arbitrary: fc.record({
      protocolMin: uint32,
      protocolMax: uint32,
      forward: fc.boolean(),
      clusterId: bytes,
      wantsApplied: fc.boolean(),
    }),
    encode: encodeClientHello,
    decode: (frame) => present(decodeClientFrame(frame).hello),
    plain: (hello) => ({ hello }),
  })
  testContract({
    message: 'ServerFrame',
    arbitrary: fc.array(response, { maxLength: 5 }),
    encode: encodeServerFrame,
    decode: (frame) => decodeServerFrame(frame).responses,
    plain: (responses) => ({ responses: responses.map(plainResponse) }),
  })
  testContract({
    message: 'ServerFrame',
    arbitrary: fc.record({
      protocol: uint32,
      clusterId: bytes,
      nodeId: text,
      leader: fc.option(leaderHint, { nil: undefined }),
      ...{ members: fc.array(text, { maxLength: 5 }), ancestors: fc.array(bytes, { maxLength: 5 }) },
      identity: fc.option(bytes, { nil: undefined }),
      ancestorIdentities: fc.array(bytes, { maxLength: 5 }),
      isStale: fc.constantFrom(true, undefined),
      hasNoRateLimits: fc.constantFrom(true, undefined),
    }),
    encode: encodeServerHello,
    decode: (frame) => present(decodeServerFrame(frame).hello),
    plain: (hello) => ({ hello }),
  })
})

describe('operator requests', () => {
  const disk = fc.record({
    logBytes: uint,
    stateBytes: uint,
    ...{ freeBytes: uint, totalBytes: uint },
    lowOnSpace: fc.boolean(),
    checkpointAgeMs: uint,
    stateSpace: fc.option(fc.record({ liveBytes: uint, historyBytes: uint, reclaimableBytes: uint })),
  })
  const peer = fc.record({
    id: text,
    peerAddress: text,
    clientAddress: text,
    connected: fc.boolean(),
    refusal: text,
    progress: text,
    matchIndex: uint,
    nextIndex: uint,
    inFlightBytes: uint,
  })
  testContract({
    message: 'StatusResponse',
    arbitrary: fc.record({
      id: text,
      clusterId: bytes,
      clusterIdentity: bytes,
      rivals: fc.array(fc.record({ id: text, peerAddress: text }), { maxLength: 2 }),
      conditions: fc.array(fc.record({ kind: text, message: text }), { maxLength: 2 }),
      memoryUse: fc.array(fc.record({ name: text, bytes: uint }), { maxLength: 2 }),
      memoryLimit: fc.record({ bytes: uint, source: text }),
      clusterName: text,
      clientAddress: text,
      peerAddress: text,
      role: text,
      term: uint,
      leader: text,
      commitIndex: uint,
      lastApplied: uint,
      firstIndex: uint,
      lastIndex: uint,
      revision: uint,
      health: text,
      stateHash: text,
      buildCommit: text,
      pid: uint,
      version: text,
      dataDir: text,
      sessions: uint,
      clusterTimeMs: uint,
      checkpointIndex: uint,
      peers: fc.array(peer, { maxLength: 3 }),
      compactedRevision: uint,
      featureLevel: uint,
      disk: fc.option(disk),
      cache: fc.option(fc.record({ bytes: uint, hits: uint, misses: uint })),
      fastWrites: fc.option(fc.record({ held: uint, refused: uint, pending: uint })),
      activity: fc.array(
        fc.record({
          ageMs: uint,
          readsPerSecond: uint,
          writesPerSecond: uint,
          failuresPerSecond: uint,
          requestP50Micros: uint,
          requestP99Micros: uint,
          syncP99Micros: uint,
          millicores: uint,
          memoryBytes: uint,
        }),
        { maxLength: 2 },
      ),
      follow: fc.option(
        fc.record({
          source: text,
          prefix: text,
          copying: fc.boolean(),
          revision: uint,
          sourceRevision: uint,
          lagMs: uint,
          error: text,
          stopped: fc.boolean(),
        }),
      ),
      archive: fc.option(
        fc.record({
          location: text,
          folder: text,
          lagMs: uint,
          keepMs: uint,
          revision: uint,
          behindMs: uint,
          baseAtMs: uint,
          recipients: fc.array(fc.string(), { maxLength: 2 }),
          endpoint: fc.string(),
          credentials: fc.string(),
          error: text,
          warning: text,
        }),
      ),
      certificates: fc.array(fc.record({ port: text, expiresAtMs: uint, warning: text }), { maxLength: 2 }),
    }),
    ...statusResponse,
    plain: asIs,
  })
})

function asIs(value: object): object {
  return value
}

function present<T>(hello: T | undefined): T {
  if (hello === undefined) throw new WireError('the frame has no hello')
  return hello
}
