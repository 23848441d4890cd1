import type { AppendEntries, Message, RequestVote, RequestVoteReply } from '../../raft/messages.ts'
import { decodeEntries, encodedRuns } from '../log/entry.ts'
import { type Hello, hello as helloMessage } from './hello.ts'
import { assertOnce, assertRoom, Reader, WireError, Writer } from '../encoding/protobuf.ts'
import { SHARED_BYTES, VectorWriter } from '../encoding/vector-writer.ts'

// Handwritten, unlike most codecs: entries are copied without re-encoding, and validated against the rest of their
// message.

/** A decoded frame of a peer stream: a hello, or messages. */
export interface PeerFrame {
  readonly hello: Hello | undefined
  readonly messages: Message[]
  /** The latest log batch on the sender's disk; 0 if not reported. */
  readonly logBatch: number
}

/**
 * Encodes a frame of messages. Entries are copied without re-encoding.
 *
 * @param logBatch the latest log batch on this node's disk; 0 to omit it
 */
export function encodePeerFrame(messages: readonly Message[], logBatch = 0): Uint8Array {
  const frame = encodeVectoredFrame(messages, logBatch)
  return frame instanceof Uint8Array ? frame : Buffer.concat(frame)
}

/** Like `encodePeerFrame`, but a large frame consists of parts, which share the memory of its entries. */
export function encodeVectoredFrame(
  messages: readonly Message[],
  logBatch: number,
): Uint8Array | Uint8Array[] {
  let size = 0
  for (const message of messages) size += sizeHint(message)
  const writer = size < SHARED_BYTES ? new Writer(size) : new VectorWriter()
  for (const message of messages) {
    const start = writer.begin(2)
    writeMessage(writer, message)
    writer.end(start)
  }
  writer.optionalUint(3, logBatch)
  return writer instanceof VectorWriter ? writer.parts() : writer.finish()
}

/** The approximate size of a message in bytes. An upper bound if node ids are short. */
export function sizeHint(message: Message): number {
  let size = 128
  if (message.type === 'append') for (const entry of message.entries) size += entry.size
  if (message.type === 'voteReply' || message.type === 'heartbeatReply')
    for (const { length } of message.held ?? []) size += length + 4
  return size
}

function writeMessage(writer: Writer, message: Message): void {
  writer.optionalString(1, message.from)
  writer.optionalString(2, message.to)
  writer.optionalUint(3, message.term)
  const body = writer.begin(BODY_FIELD[message.type])
  switch (message.type) {
    case 'preVote':
    case 'vote':
      writer.optionalUint(1, message.lastLogIndex)
      writer.optionalUint(2, message.lastLogTerm)
      writer.optionalBool(3, message.transfer === true)
      break
    case 'preVoteReply':
    case 'voteReply':
      writer.optionalBool(1, message.granted)
      for (const command of message.held ?? []) writer.bytes(2, command)
      break
    case 'append':
      for (const run of encodedRuns(message.entries)) writer.raw(run)
      writer.optionalUint(2, message.prevLogIndex)
      writer.optionalUint(3, message.prevLogTerm)
      writer.optionalFixed32(4, message.prevChecksum)
      writer.optionalUint(5, message.leaderCommit)
      if (message.isNews) writer.optionalBool(6, true)
      break
    case 'appendReply':
      writer.optionalBool(1, message.success)
      writer.optionalUint(2, message.matchIndex)
      if (message.conflictIndex !== 0) writer.uint(3, message.conflictIndex)
      if (message.conflictTerm !== 0) writer.uint(4, message.conflictTerm)
      break
    case 'heartbeat':
      writer.optionalUint(1, message.leaderCommit)
      writer.optionalUint(2, message.readContext)
      writer.optionalUint(3, message.leaseFrom ?? 0)
      writer.optionalBool(4, message.isNews === true)
      if (message.fullCommit !== undefined) writer.optionalUint(5, message.fullCommit)
      if (message.isOutOfSpace) writer.optionalBool(6, true)
      if (message.stopVerdict !== undefined) writer.bytes(7, Buffer.from(message.stopVerdict))
      if (message.isBehind) writer.optionalBool(8, true)
      if (message.recentWaitMs !== undefined) writer.optionalUint(9, message.recentWaitMs)
      if (message.timeOfDayMs !== undefined) writer.optionalUint(10, message.timeOfDayMs)
      break
    case 'heartbeatReply':
      writer.optionalUint(1, message.readContext)
      writer.optionalUint(2, message.lowSpaceBytes ?? 0)
      writer.optionalUint(3, message.leaseUntil ?? 0)
      for (const command of message.held ?? []) writer.bytes(4, command)
      writer.optionalUint(5, message.scannedRevision ?? 0)
      if (message.condition !== undefined) writer.optionalUint(6, CONDITIONS.indexOf(message.condition))
      if (message.timeOfDayMs !== undefined) writer.optionalUint(10, message.timeOfDayMs)
      break
    case 'readIndex':
      writer.optionalUint(1, message.context)
      break
    case 'readIndexReply':
      writer.optionalUint(1, message.context)
      writer.optionalUint(2, message.index)
      writer.optionalUint(3, message.leaderCommit)
      break
    case 'timeoutNow':
      writer.optionalBool(1, message.isManual === true)
      break
  }
  writer.end(body)
}

const CONDITIONS = Object.freeze([undefined, 'behind', 'stopping', 'leaving'] as const)

const BODY_FIELD: Readonly<Record<Message['type'], number>> = Object.freeze({
  preVote: 4,
  preVoteReply: 5,
  vote: 6,
  voteReply: 7,
  append: 8,
  appendReply: 9,
  heartbeat: 10,
  heartbeatReply: 11,
  timeoutNow: 12,
  readIndex: 13,
  readIndexReply: 14,
})

/**
 * Decodes a frame of a peer stream. The entries of each append are verified: their checksums must continue the chain
 * from the message's prevChecksum. They are copied, unless the frame holds little else, so keeping them uses at most
 * a third more memory than they need.
 *
 * Throws a WireError if any part is invalid (a ChecksumError for a wrong checksum). The whole frame must then be
 * ignored.
 *
 * @param sender the expected sender id. Like `receiver`, it is only an optimization and does not affect the result.
 */
export function decodePeerFrame(bytes: Uint8Array, sender = '', receiver = ''): PeerFrame {
  const reader = new Reader(bytes)
  let hello: Hello | undefined
  const messages: Message[] = []
  let logBatch = 0
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x12) {
      if (messages.length > 0) assertRoom(messages.length, 'messages')
      messages.push(readMessage(reader.nested(), sender, receiver))
    } else if (tag === 0x18) logBatch = reader.uint()
    else if (tag === 0x0a) {
      assertOnce(hello, 'a hello')
      hello = helloMessage.read(reader)
    } else reader.skip(tag)
  }
  return { hello, messages, logBatch }
}

interface Envelope {
  readonly from: string
  readonly to: string
  readonly term: number
}

/**
 * Reads a message with its fields in any order. The body is located first, and decoded once the envelope is complete.
 */
function readMessage(reader: Reader, sender: string, receiver: string): Message {
  let from = ''
  let to = ''
  let term = 0
  let field = 0
  let body: Reader | undefined
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    switch (tag) {
      case 0x0a:
        from = reader.string(sender)
        break
      case 0x12:
        to = reader.string(receiver)
        break
      case 0x18:
        term = reader.uint()
        break
      case 0x22:
      case 0x2a:
      case 0x32:
      case 0x3a:
      case 0x42:
      case 0x4a:
      case 0x52:
      case 0x5a:
      case 0x62:
      case 0x6a:
      case 0x72:
        field = tag >>> 3
        body = reader.nested()
        break
      default:
        reader.skip(tag)
    }
  }
  if (body === undefined) throw new WireError('a message has a missing or unknown body')
  return readBody({ from, to, term }, field, body)
}

/**
 * Frequent messages list their properties explicitly, because V8 takes a microsecond for each property after a
 * spread.
 */
function readBody(envelope: Envelope, field: number, body: Reader): Message {
  const { from, to, term } = envelope
  switch (field) {
    case BODY_FIELD.preVote:
      return readVote(envelope, 'preVote', body)
    case BODY_FIELD.preVoteReply:
      return readVoteReply(envelope, 'preVoteReply', body)
    case BODY_FIELD.vote:
      return readVote(envelope, 'vote', body)
    case BODY_FIELD.voteReply:
      return readVoteReply(envelope, 'voteReply', body)
    case BODY_FIELD.append:
      return readAppend(envelope, body)
    case BODY_FIELD.appendReply: {
      const [success, matchIndex, conflictIndex, conflictTerm] = readNumbers(body)
      return {
        type: 'appendReply',
        from,
        to,
        term,
        success: success !== 0,
        matchIndex,
        conflictIndex,
        conflictTerm,
      }
    }
    case BODY_FIELD.heartbeat: {
      const verdicts: Uint8Array[] = []
      const numbers = readNumbers(body, 0x3a, verdicts)
      const [leaderCommit, readContext, leaseFrom, isNews, fullCommit, isOutOfSpace, isBehind, recentWaitMs] =
        numbers
      const timeOfDayMs = numbers[8]
      if (isNews !== 0) return { type: 'heartbeat', from, to, term, leaderCommit, readContext, isNews: true }
      const heartbeat = { type: 'heartbeat', from, to, term, leaderCommit, readContext } as const
      if (
        leaseFrom + fullCommit + isOutOfSpace + isBehind + recentWaitMs + timeOfDayMs + verdicts.length ===
        0
      )
        return heartbeat
      return {
        ...heartbeat,
        ...(leaseFrom > 0 && { leaseFrom }),
        ...(fullCommit > 0 && { fullCommit }),
        ...(isOutOfSpace > 0 && { isOutOfSpace: true }),
        ...(isBehind > 0 && { isBehind: true }),
        ...(recentWaitMs > 0 && { recentWaitMs }),
        ...(timeOfDayMs > 0 && { timeOfDayMs }),
        ...(verdicts.length > 0 && { stopVerdict: Buffer.from(verdicts.at(-1)!).toString() }),
      }
    }
    case BODY_FIELD.timeoutNow:
      return { type: 'timeoutNow', from, to, term, ...(readNumbers(body)[0] > 0 && { isManual: true }) }
    case BODY_FIELD.readIndex:
      return { type: 'readIndex', from, to, term, context: readNumbers(body)[0] }
    case BODY_FIELD.readIndexReply: {
      const [context, index, leaderCommit] = readNumbers(body)
      return { type: 'readIndexReply', from, to, term, context, index, leaderCommit }
    }
    default: {
      const held: Uint8Array[] = []
      const numbers = readNumbers(body, 0x22, held)
      const [readContext, lowSpaceBytes, leaseUntil, , scannedRevision, code] = numbers
      const timeOfDayMs = numbers[8]
      const reply = { type: 'heartbeatReply', from, to, term, readContext } as const
      if (lowSpaceBytes + leaseUntil + held.length + scannedRevision + code + timeOfDayMs === 0) return reply
      const condition = CONDITIONS[code]
      return {
        ...reply,
        ...(lowSpaceBytes > 0 && { lowSpaceBytes }),
        ...(leaseUntil > 0 && { leaseUntil }),
        ...(held.length > 0 && { held }),
        ...(scannedRevision > 0 && { scannedRevision }),
        ...(condition !== undefined && { condition }),
        ...(timeOfDayMs > 0 && { timeOfDayMs }),
      }
    }
  }
}

function readVote(envelope: Envelope, type: RequestVote['type'], body: Reader): RequestVote {
  const [lastLogIndex, lastLogTerm, transfer] = readNumbers(body)
  const request = { type, ...envelope, lastLogIndex, lastLogTerm }
  return transfer === 0 ? request : { ...request, transfer: true }
}

function readVoteReply(envelope: Envelope, type: RequestVoteReply['type'], body: Reader): RequestVoteReply {
  const held: Uint8Array[] = []
  const [granted] = readNumbers(body, 0x12, held)
  const reply = { type, ...envelope, granted: granted !== 0 }
  return held.length === 0 ? reply : { ...reply, held }
}

type Numbers = [number, number, number, number, number, number, number, number, number]

/**
 * Reads varint fields 1 to 6 and 8 to 10 of a message. Any commands in the field with the tag `commandsTag` are copied into
 * `commands`.
 */
function readNumbers(body: Reader, commandsTag = 0, commands: Uint8Array[] = []): Numbers {
  const numbers: Numbers = [0, 0, 0, 0, 0, 0, 0, 0, 0]
  for (let tag = body.tag(); tag !== 0; tag = body.tag()) {
    if (tag === 0x08) numbers[0] = body.uint()
    else if (tag === 0x10) numbers[1] = body.uint()
    else if (tag === 0x18) numbers[2] = body.uint()
    else if (tag === 0x20) numbers[3] = body.uint()
    else if (tag === 0x28) numbers[4] = body.uint()
    else if (tag === 0x30) numbers[5] = body.uint()
    else if (tag === 0x40) numbers[6] = body.uint()
    else if (tag === 0x48) numbers[7] = body.uint()
    else if (tag === 0x50) numbers[8] = body.uint()
    else if (tag === commandsTag) {
      assertRoom(commands.length, 'commands')
      commands.push(new Uint8Array(body.bytes()))
    } else body.skip(tag)
  }
  return numbers
}

function readAppend({ from, to, term }: Envelope, body: Reader): AppendEntries {
  let prevLogIndex = 0
  let prevLogTerm = 0
  let prevChecksum = 0
  let leaderCommit = 0
  let isNews = false
  const runs: Uint8Array[] = []
  let runStart = -1
  for (;;) {
    const start = body.position
    const tag = body.tag()
    if (tag === 0x0a) {
      if (runStart < 0) runStart = start
      body.skip(tag)
      continue
    }
    if (runStart >= 0) {
      runs.push(body.buffer.subarray(runStart, start))
      runStart = -1
    }
    if (tag === 0) break
    switch (tag) {
      case 0x10:
        prevLogIndex = body.uint()
        break
      case 0x18:
        prevLogTerm = body.uint()
        break
      case 0x25:
        prevChecksum = body.fixed32()
        break
      case 0x28:
        leaderCommit = body.uint()
        break
      case 0x30:
        isNews = body.uint() !== 0
        break
      default:
        body.skip(tag)
    }
  }
  const entries = runs.length === 0 ? [] : decodeEntries(ownBytes(runs), prevChecksum)
  const first = entries[0]
  if (first !== undefined && (first.index !== prevLogIndex + 1 || first.term < prevLogTerm)) {
    throw new WireError(`entry ${first.index} does not follow the append's prevLogIndex ${prevLogIndex}`)
  }
  const last = entries.at(-1)
  if (last !== undefined && last.term > term) {
    throw new WireError(`entry ${last.index} has term ${last.term}, but its leader is in term ${term}`)
  }
  const append: AppendEntries & { isNews?: true } = {
    type: 'append',
    from,
    to,
    term,
    prevLogIndex,
    prevLogTerm,
    prevChecksum,
    entries,
    leaderCommit,
  }
  if (isNews) append.isNews = true
  return append
}

/** The maximum share of a buffer retained by entries that may be other data. */
const MAX_WASTE_RATIO = 1 / 4

/**
 * Returns the bytes in a buffer that holds little else, because entries keep their whole buffer in memory. A large
 * message already has its own buffer, which consists almost entirely of entries.
 */
function ownBytes(runs: readonly Uint8Array[]): Uint8Array {
  const [run] = runs
  if (runs.length === 1 && run!.length >= run!.buffer.byteLength * (1 - MAX_WASTE_RATIO)) return run!
  const copy = Buffer.allocUnsafeSlow(runs.reduce((sum, run) => sum + run.length, 0))
  let position = 0
  for (const run of runs) {
    copy.set(run, position)
    position += run.length
  }
  return copy
}
