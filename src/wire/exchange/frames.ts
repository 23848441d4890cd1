import type { LeaderHint } from '../../common/errors.ts'
import {
  bool,
  bytes,
  converted,
  list,
  message,
  type MessageType,
  optional,
  ownBytes,
  string,
  uint,
  uint32,
  unlessZero,
} from '../encoding/codec.ts'
import { leaseId } from '../keys/leases.ts'
import { type ErrorDetail, errorDetail, leaderHint } from '../errors/error-detail.ts'
import { type Holding, type Holdings, holdings, HoldingsWriter } from './fast-writes.ts'
import {
  assertOnce,
  assertRoom,
  bytesFieldSize,
  optionalUintSize,
  Reader,
  WireError,
  Writer,
} from '../encoding/protobuf.ts'
import type { ReadExtras } from '../keys/range.ts'
import {
  assertOneKind,
  type FoundEntries,
  keyEntry,
  READ_REQUEST,
  type ReadRequest,
  readResult,
  type ReadResult,
  readResultSize,
  writeReadResult,
  type ReadResponse,
} from '../keys/reads.ts'
import { type TraceContext, traceContext } from './trace-context.ts'
import { encodable } from '../keys/transaction.ts'
import type { ClusterIds, CommandResult } from '../types.ts'
import { type WriteTag, writeTag } from '../log/write-tag.ts'
import { SHARED_BYTES, VectorWriter } from '../encoding/vector-writer.ts'

export type { Consistency } from '../keys/reads.ts'

// ---- client frames ----

/** The first frame of a client's stream. */
export interface ClientHello {
  readonly protocolMin: number
  readonly protocolMax: number
  /** Asks a follower to forward this stream to the leader instead of redirecting the client. */
  readonly forward: boolean
  /** The cluster that the node must belong to, or it refuses the stream. Empty for any. */
  readonly clusterId: Uint8Array
  /** Set by a node that forwards the stream, to receive the leader's applied index along with write responses. */
  readonly wantsApplied?: boolean
}

export interface ClientRequest {
  /** Chosen by the client. The response has the same id. */
  readonly id: number
  readonly body: ClientRequestBody
  /** The caller's span. It is outside of the command, so it never reaches the log. */
  readonly trace?: TraceContext | undefined
  /** Only on `Raft.Forward`: the credentials of this request's caller, its connection number and its address. */
  readonly peerName?: string | undefined
  readonly authorization?: string | undefined
  readonly connection?: number | undefined
  readonly address?: string | undefined
  readonly needsLogin?: boolean | undefined
  /** Also only on `Raft.Forward`. It applies to later requests too, with their ids as sequence numbers. */
  readonly tag?: WriteTag | undefined
}

export type ClientRequestBody =
  /** An encoded Command: exactly the bytes that go into the log. */
  | { readonly type: 'command'; readonly command: Uint8Array }
  /** A copy of a fast write, for a node other than the leader. */
  | { readonly type: 'hold'; readonly command: Uint8Array }
  | ({ readonly type: 'read' } & ReadRequest)
  | { readonly type: 'openSession'; readonly ttlMs: number }
  | { readonly type: 'closeSession'; readonly session: number }

/** A request that is invalid or uses an unknown feature, within a valid frame. */
export interface RefusedRequest {
  readonly id: number
  /** The reason, for the client. No part of the request was executed. */
  readonly error: WireError
}

/** A decoded client frame: a hello, or requests. */
export interface ClientFrame {
  readonly hello: ClientHello | undefined
  /** In the order in which they were sent. */
  readonly requests: ClientRequest[]
  /** Requests to fail with INVALID_ARGUMENT. */
  readonly refused: RefusedRequest[]
}

type BodyOf<Type extends ClientRequestBody['type']> = Extract<ClientRequestBody, { readonly type: Type }>

const read = converted<BodyOf<'read'>, BodyOf<'read'>>(
  message<BodyOf<'read'>>({ type: 'read', ...READ_REQUEST }),
  (body) => body,
  assertOneKind,
)

interface EncodedRequest extends Omit<ClientRequest, 'body'> {
  /** Undefined if its type is unknown to this version. */
  readonly body: ClientRequestBody | undefined
}

const clientRequest = message<EncodedRequest>({
  id: [1, uint],
  body: {
    fields: {
      command: [2, bytes, 'command'],
      read: [3, read],
      openSession: [4, message<BodyOf<'openSession'>>({ type: 'openSession', ttlMs: [1, uint] })],
      closeSession: [5, message<BodyOf<'closeSession'>>({ type: 'closeSession', session: [1, uint] })],
      hold: [6, bytes, 'command'],
    },
  },
  trace: [7, optional(traceContext)],
  peerName: [8, optional(string)],
  authorization: [9, optional(string)],
  connection: [10, unlessZero(uint)],
  address: [11, unlessZero(string)],
  tag: [12, optional(writeTag)],
  needsLogin: [13, optional(bool)],
})

const clientHello = message<ClientHello>({
  protocolMin: [1, uint32],
  protocolMax: [2, uint32],
  forward: [3, bool],
  clusterId: [4, ownBytes],
  wantsApplied: [5, bool],
})

const clientFrame = message<{ readonly hello?: ClientHello; readonly requests?: readonly EncodedRequest[] }>({
  hello: [1, optional(clientHello)],
  requests: [2, list(clientRequest, 'requests')],
})

/** Encodes the first frame of a client's stream. */
export function encodeClientHello(hello: ClientHello): Uint8Array {
  return clientFrame.encode({ hello })
}

/** Encodes a frame of requests. Commands are copied unchanged. */
export function encodeClientFrame(requests: readonly ClientRequest[]): Uint8Array {
  return clientFrame.encode({ requests })
}

/** Like `encodeClientFrame`, but the parts share the memory of large commands. */
export function clientFrameParts(requests: readonly ClientRequest[]): Uint8Array[] {
  let size = clientFrame.sizeOf({ requests })
  for (const { body } of requests)
    if ('command' in body && body.command.length >= SHARED_BYTES) size -= body.command.length
  const writer = new VectorWriter(size)
  clientFrame.writeTo(writer, { requests })
  return writer.parts()
}

/** An empty copy of a fast write. A node returns it immediately. */
export function isPing(body: ClientRequestBody): boolean {
  return body.type === 'hold' && body.command.length === 0
}

/**
 * Decodes a client frame. Commands and keys are views of `frame`. Commands are not decoded.
 *
 * Throws a WireError if the frame itself is invalid. An invalid request goes into `refused`, and the others are still
 * returned.
 */
export function decodeClientFrame(frame: Uint8Array): ClientFrame {
  const reader = new Reader(frame)
  let hello: ClientHello | undefined
  const requests: ClientRequest[] = []
  const refused: RefusedRequest[] = []
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x12) {
      assertRoom(requests.length + refused.length, 'requests')
      const start = reader.position
      try {
        const request = clientRequest.read(reader)
        if (request.body !== undefined) requests.push(request as ClientRequest)
        else refused.push({ id: request.id, error: new WireError(UNKNOWN_REQUEST) })
      } catch (error) {
        if (!(error instanceof WireError)) throw error
        reader.position = start
        refused.push({ ...requestId.read(reader), error })
      }
    } else if (tag === 0x0a) {
      assertOnce(hello, 'a hello')
      hello = clientHello.read(reader)
    } else reader.skip(tag)
  }
  return { hello, requests, refused }
}

const UNKNOWN_REQUEST = 'unknown request type'

/** The part of a request that must always be valid. Otherwise the start of the next request cannot be found. */
const requestId = message<Pick<ClientRequest, 'id'>>({ id: [1, uint] })

// ---- server frames ----

/** The first frame that a node sends on a stream. */
export interface ServerHello extends ClusterIds {
  readonly protocol: number
  readonly nodeId: string
  /** The leader, if the node knows it. */
  readonly leader: LeaderHint | undefined
  /** The members' client addresses. */
  readonly members: readonly string[]
  /** True if the node was not keeping up with the cluster when it sent this. */
  readonly isStale?: boolean | undefined
  /** True if no rate limit was set at that time. */
  readonly hasNoRateLimits?: boolean | undefined
}

export interface ServerResponse {
  /** The id of the request. */
  readonly id: number
  readonly body: ServerResponseBody
}

export type ServerResponseBody =
  | { readonly type: 'result'; readonly result: CommandResult }
  | ({ readonly type: 'read' } & ReadResult)
  | { readonly type: 'error'; readonly error: ErrorDetail }

/** A decoded server frame: a hello, or responses. */
export interface ServerFrame {
  readonly hello: ServerHello | undefined
  readonly responses: ServerResponse[]
  readonly holdings: Holdings[]
  /** Only on `Raft.Forward`, with write results: the sender's applied index and its term. Otherwise 0. */
  readonly applied: number
  readonly term: number
  /** With the reply to a ping: true if the node's writes wait only for disks. */
  readonly hasRoom: boolean
}

const serverHello = message<ServerHello>({
  protocol: [1, uint32],
  clusterId: [2, ownBytes],
  nodeId: [3, string],
  leader: [4, optional(leaderHint)],
  members: [5, list(string, 'members')],
  ancestors: [6, list(ownBytes, 'ancestors')],
  identity: [7, optional(ownBytes)],
  ancestorIdentities: [8, list(ownBytes, 'ancestors')],
  isStale: [9, unlessZero(bool)],
  hasNoRateLimits: [10, unlessZero(bool)],
})

/** Encodes the first frame that a node sends on a stream. */
export function encodeServerHello(hello: ServerHello): Uint8Array {
  const writer = new Writer(serverHello.size(1, hello, true))
  serverHello.write(writer, 1, hello, true)
  return writer.finish()
}

export const commandResult: MessageType<CommandResult> = message<CommandResult>({
  revision: [1, uint],
  succeeded: [2, bool],
  current: [3, optional(keyEntry)],
  session: [4, uint],
  results: [5, optional(encodable)],
  lease: [6, unlessZero(leaseId)],
})

/** The first byte of a frame that reports the applied index. No other frame starts with it. */
const APPLIED_TAG = 4 << 3

/** Encodes the applied index, which the leader sends to a forwarding node before write responses. */
export function encodeApplied(index: number): Uint8Array {
  const writer = new Writer(0)
  writer.uint(4, index)
  return writer.finish()
}

/** Decodes a frame from `encodeApplied`. Undefined for any other frame, which is meant for the client. */
export function decodeApplied(frame: Uint8Array): number | undefined {
  if (frame[0] !== APPLIED_TAG) return undefined
  const reader = new Reader(frame)
  reader.tag()
  return reader.uint()
}

/** Encodes a frame with one read response, whose parts share the memory of its entries. */
export function readFrameParts(
  id: number,
  { revision, entries, rest }: ReadResponse,
  size: number,
): Uint8Array[] {
  const writer = new VectorWriter()
  writer.head(2, optionalUintSize(id) + bytesFieldSize(size))
  writer.optionalUint(1, id)
  writer.head(3, size)
  writeReadResult(writer, revision, entries, rest)
  return writer.parts()
}

/** Collects responses and encodes them as frames. */
export class ServerFrameWriter {
  #writer = new Writer(0)
  #count = 0
  #hasRoom = false
  readonly #holdings = new HoldingsWriter(3)

  /** The number of bytes collected since the last `take`. */
  get size(): number {
    return this.#writer.length
  }

  /** The number of responses collected since the last `take`. */
  get count(): number {
    return this.#count
  }

  /** Adds the response to a command, or to opening or closing a session. */
  result(id: number, result: CommandResult): void {
    this.#startResponse(id, 2, commandResult.sizeOf(result))
    commandResult.writeTo(this.#writer, result)
  }

  /**
   * Adds the response to a read. `entries` are in the order of the requested keys; undefined if a key does not exist.
   */
  read(
    id: number,
    revision: number,
    entries: FoundEntries,
    rest?: ReadExtras,
    size = readResultSize(revision, entries, rest),
  ): void {
    this.#startResponse(id, 3, size)
    writeReadResult(this.#writer, revision, entries, rest)
  }

  error(id: number, detail: ErrorDetail): void {
    this.#startResponse(id, 4, errorDetail.sizeOf(detail))
    errorDetail.writeTo(this.#writer, detail)
  }

  /** Adds a fast write that this node holds. `holding` is usually the same object as in the previous call. */
  held(id: number, holding: Holding): void {
    if (holding.quorum === 0) this.#count++
    this.#holdings.held(this.#writer, id, holding)
  }

  /** Adds a fast write that this node does not hold. */
  notHeld(id: number): void {
    this.#count++
    this.#holdings.notHeld(id)
  }

  /** Adds the reply to a ping. The last one decides the frame's `hasRoom`. */
  pinged(id: number, hasRoom: boolean): void {
    this.notHeld(id)
    this.#hasRoom = hasRoom
  }

  /** True if there is nothing to send. */
  get empty(): boolean {
    return this.#count === 0 && this.#holdings.empty
  }

  /** Returns a frame with everything collected, and starts the next one. For the parameters, see `ServerFrame`. */
  take(applied = 0, term = 0): Uint8Array {
    this.#holdings.write(this.#writer)
    if (this.#hasRoom) this.#writer.uint(6, 1)
    this.#hasRoom = false
    if (applied > 0) {
      this.#writer.uint(4, applied)
      this.#writer.uint(5, term)
    }
    const frame = this.#writer.finish()
    this.#writer = new Writer(0)
    this.#count = 0
    return frame
  }

  #startResponse(id: number, field: number, size: number): void {
    this.#count++
    const response = optionalUintSize(id) + bytesFieldSize(size)
    this.#writer.reserve(response + 8)
    this.#writer.head(2, response)
    this.#writer.optionalUint(1, id)
    this.#writer.head(field, size)
  }
}

/**
 * Decodes a server frame. Keys and values are views of `bytes`, so keeping one keeps the whole frame in memory. A
 * response of an unknown type becomes an UNAVAILABLE error with unknown outcome.
 *
 * Throws a WireError if the bytes are not a frame.
 */
export function decodeServerFrame(bytes: Uint8Array): ServerFrame {
  const reader = new Reader(bytes)
  let hello: ServerHello | undefined
  const responses: ServerResponse[] = []
  const held: Holdings[] = []
  let applied = 0
  let term = 0
  let hasRoom = false
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x12) {
      assertRoom(responses.length, 'responses')
      responses.push(serverResponse.read(reader))
    } else if (tag === 0x1a) {
      assertRoom(held.length, 'holdings')
      held.push(holdings.read(reader))
    } else if (tag === 0x0a) hello = serverHello.read(reader)
    else if (tag === APPLIED_TAG) applied = reader.uint()
    else if (tag === 0x28) term = reader.uint()
    else if (tag === 0x30) hasRoom = reader.uint() !== 0
    else reader.skip(tag)
  }
  return { hello, responses, holdings: held, applied, term, hasRoom }
}

const UNKNOWN_RESPONSE: ErrorDetail = Object.freeze({
  code: 'UNAVAILABLE',
  message: 'the server sent an unknown response type',
  notExecuted: false,
  leader: undefined,
})

const readBody = converted<ReadResult, Extract<ServerResponseBody, { readonly type: 'read' }>>(
  readResult,
  (body) => body,
  (result) => ({ type: 'read', ...result }),
)

const serverResponse: MessageType<ServerResponse> = message<ServerResponse>({
  id: [1, uint],
  body: {
    fields: { result: [2, commandResult, 'result'], read: [3, readBody], error: [4, errorDetail, 'error'] },
    missing: { type: 'error', error: UNKNOWN_RESPONSE },
  },
})
