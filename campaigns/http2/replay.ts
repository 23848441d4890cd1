import assert from 'node:assert/strict'
import { Backlog, NodeBacklog } from '../../src/rpc/backlog.ts'
import { Connection, type ConnectionOptions } from '../../src/rpc/http2/connection.ts'
import { ErrorCode, Flag, FrameType, MAX_FRAME_BYTES, PREFACE } from '../../src/rpc/http2/frames.ts'
import { CONNECTION_LIMITS } from '../../src/rpc/http2/limits.ts'
import type { Http2Stream } from '../../src/rpc/http2/stream.ts'
import {
  Accepted,
  codeName,
  framesOf,
  StreamRecorder,
  MemorySocket,
  REQUEST,
  turn,
} from '../../test/rpc/http2/support.ts'
import { Rng } from '../sim/engine/rng.ts'
import { splitRandomly, ConversationGenerator } from './conversation.ts'

/** The outcome of a conversation, as seen by the receiver. */
interface Outcome {
  readonly streams: readonly (readonly string[])[]
  /** Why the connection ended, if it has. */
  readonly closeReason: string | undefined
}

interface ReplayOptions {
  readonly seed: number
  readonly windowBytes: number
  /** Whether time passes between chunks. */
  readonly slowly: boolean
}

const LIMITS = { ...CONNECTION_LIMITS, streams: 8, headerBytes: 1000 }
/** The large window suffices for every conversation, the small one for few. */
const WINDOWS = [2 ** 20, 2 ** 20, 2 ** 20, 5000] as const
const NO_BYTES = new Uint8Array(0)

/**
 * Generates a conversation from a seed and feeds it to a connection: whole, in chunks, and in delayed chunks. Throws
 * if the connection throws, closes without GOAWAY, leaks something, or behaves differently depending on chunk
 * boundaries.
 */
export async function checkConversation(seed: number): Promise<void> {
  const rng = new Rng(seed)
  const side = rng.pick(['client', 'server'] as const)
  const windowBytes = rng.pick(WINDOWS)
  const { bytes, isCorrect } = new ConversationGenerator(rng, side).generate()
  const hear = side === 'client' ? replayToServer : replayToClient
  const whole = await hear([bytes], { seed, windowBytes, slowly: false })
  if (isCorrect && windowBytes === WINDOWS[0]) assert.equal(whole.closeReason, undefined)
  assert.deepEqual(await hear(splitRandomly(bytes, rng), { seed, windowBytes, slowly: false }), whole)
  await hear(splitRandomly(bytes, rng), { seed, windowBytes, slowly: true })
}

async function replayToServer(chunks: readonly Buffer[], how: ReplayOptions): Promise<Outcome> {
  const { seed, slowly, windowBytes } = how
  const node = new NodeBacklog()
  const options: ConnectionOptions = { limits: LIMITS, windowBytes, backlog: new Backlog(node) }
  const accepted = new Accepted(options, (heard) => react(heard.stream, seed))
  await feed(accepted, chunks, slowly)
  const { goodbye: closeReason } = accepted
  assertFrames(accepted.socket.written)
  if (accepted.isClosed && !haveGoAway(chunks)) assert.match(closeReason ?? '', /^[A-Z]\w+: ./)
  accepted.connection.destroy()
  await turn()
  assert.equal(node.bytes, 0, 'no bytes remain buffered')
  return { streams: accepted.streams.map(({ events }) => events), closeReason }
}

async function replayToClient(chunks: readonly Buffer[], how: ReplayOptions): Promise<Outcome> {
  const { seed, slowly, windowBytes } = how
  const socket = new MemorySocket()
  const connection = Connection.dial({ closed: () => {} }, { limits: LIMITS, windowBytes })
  const streams = [1, 2, 3, 4, 5].map(() => {
    const heard = new StreamRecorder()
    return { heard, stream: connection.request(REQUEST, false, heard) }
  })
  connection.attach(socket)
  for (const { stream } of streams) react(stream, seed)
  await turn()
  await feed({ connection, socket }, chunks, slowly)
  const written = socket.written.subarray(PREFACE.length)
  assertFrames(written)
  const last = framesOf(written).find(({ type }) => type === FrameType.GoAway)
  if (connection.isClosed && !haveGoAway(chunks)) assert.ok(last !== undefined && last.payload.length > 8)
  connection.destroy()
  await turn()
  const closeReason = last && `${codeName(last.payload.readUInt32BE(4))}: ${last.payload.toString('utf8', 8)}`
  return { streams: streams.map(({ heard }) => heard.events), closeReason }
}

/** Acts on a stream in a way that depends only on its id and the seed. */
function react(stream: Http2Stream, seed: number): void {
  const rng = new Rng(seed + stream.id)
  const says = rng.below(5)
  if (says === 0) stream.headers(REQUEST, true)
  else if (says === 1) {
    stream.headers(REQUEST, false)
    stream.data(NO_BYTES, new Uint8Array(1 + rng.below(200_000)))
    stream.headers(REQUEST, true)
  } else if (says === 2) {
    stream.pause()
    if (rng.chance(0.5)) stream.resume()
  } else if (says === 3) {
    for (let left = rng.below(20); left > 0; left--)
      stream.data(NO_BYTES, new Uint8Array(1 + rng.below(20_000)))
    stream.end()
  } else if (rng.chance(0.3)) stream.reset(ErrorCode.Cancel)
}

/** @param slowly whether time passes between chunks and the peer sometimes applies backpressure */
async function feed(
  { connection, socket }: { readonly connection: Connection; readonly socket: MemorySocket },
  chunks: readonly Buffer[],
  slowly: boolean,
): Promise<void> {
  const every = Math.ceil(chunks.length / 50)
  for (const [at, piece] of chunks.entries()) {
    connection.receive(piece)
    if (!slowly || at % every > 0) continue
    if (piece[0]! % 3 === 0) socket.stuck = true
    else if (piece[0]! % 3 === 1) socket.unstick()
    else socket.takeOne()
    await turn()
  }
  socket.unstick()
  for (let left = slowly ? 5 : 1; left > 0; left--) await turn()
}

/** Whether the peer sent GOAWAY. The connection may be closed for anything that it sends afterward. */
function haveGoAway(chunks: readonly Buffer[]): boolean {
  return /\x07.\0\0\0\0/s.test(Buffer.concat(chunks).toString('latin1'))
}

function assertFrames(bytes: Buffer): void {
  for (const { type, flags, payload } of framesOf(bytes)) {
    assert.ok(payload.length <= MAX_FRAME_BYTES)
    const isIdle = type === FrameType.Data && payload.length === 0 && (flags & Flag.EndStream) === 0
    assert.ok(!isIdle, 'unexpected empty frame')
  }
}
