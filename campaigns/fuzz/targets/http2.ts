import assert from 'node:assert/strict'
import { Backlog, NodeBacklog } from '../../../src/rpc/backlog.ts'
import { Connection } from '../../../src/rpc/http2/connection.ts'
import { ConnectionError, ErrorCode } from '../../../src/rpc/http2/frames.ts'
import { encodeHeaders, HeaderDecoder } from '../../../src/rpc/http2/hpack.ts'
import { CONNECTION_LIMITS } from '../../../src/rpc/http2/limits.ts'
import type { Http2Stream } from '../../../src/rpc/http2/stream.ts'
import {
  Accepted,
  framesOf,
  MemorySocket,
  REQUEST,
  StreamRecorder,
  turn,
} from '../../../test/rpc/http2/support.ts'
import { ConversationGenerator } from '../../http2/conversation.ts'
import { Rng } from '../../sim/engine/rng.ts'
import { EMPTY, joinParts, splitParts, type Target } from '../target.ts'

/** Low enough for a short input to reach. */
const LIMITS = {
  ...CONNECTION_LIMITS,
  streams: 8,
  headerBytes: 1000,
  sentHeaderBytes: 3000,
  overheadFrames: 100,
  heldBytes: 2000,
}
const OPTIONS = { limits: LIMITS, windowBytes: 5000, clock: { now: () => 0 } }

function conversations(side: 'client' | 'server'): Buffer[] {
  return Array.from({ length: 40 }, (_, seed) => {
    const { bytes } = new ConversationGenerator(new Rng(seed), side).generate()
    const middle = Math.min(bytes.length >> 1, 1000)
    return joinParts(bytes.subarray(0, middle), bytes.subarray(middle, 4000))
  })
}

function react(stream: Http2Stream): void {
  const choice = (stream.id >> 1) % 5
  if (choice === 0) stream.data(EMPTY, new Uint8Array(100))
  else if (choice === 1) stream.pause()
  else if (choice === 2) stream.end()
  else if (choice === 3) stream.reset(ErrorCode.Cancel)
}

/** Each part of the input arrives in its own turn of the event loop. */
async function converse(connection: Connection, socket: MemorySocket, input: Buffer): Promise<void> {
  for (const part of splitParts(input, 8)) {
    if (part.length > 0) connection.receive(part)
    await turn()
  }
  connection.destroy()
  socket.destroy()
  await turn()
}

const server: Target = {
  name: 'http2-server',
  covers: ['rpc/http2/'],
  isAsync: true,
  seeds: () => conversations('client'),
  async run(input) {
    const node = new NodeBacklog()
    const { connection, socket } = new Accepted({ ...OPTIONS, backlog: new Backlog(node) }, ({ stream }) => {
      stream.headers(REQUEST, false)
      react(stream)
    })
    await converse(connection, socket, input)
    framesOf(socket.written)
    assert.equal(node.bytes, 0, 'no bytes remain buffered')
  },
  throws: [],
}

const client: Target = {
  name: 'http2-client',
  covers: ['rpc/http2/'],
  isAsync: true,
  seeds: () => conversations('server'),
  async run(input) {
    const socket = new MemorySocket()
    const connection = Connection.dial({ closed: () => {} }, OPTIONS)
    for (let i = 0; i < 5; i++) react(connection.request(REQUEST, false, new StreamRecorder()))
    connection.attach(socket)
    await converse(connection, socket, input)
  },
  throws: [],
}

export const HPACK: Target = {
  name: 'hpack',
  covers: ['rpc/http2/hpack.ts'],
  isAsync: false,
  seeds: () => [
    joinParts(REQUEST, encodeHeaders([['grpc-timeout', '1S'.repeat(100)]])),
    // Entries for the dynamic table, one of them Huffman-coded, and then a size update and a reference.
    joinParts(
      Buffer.from('4001780131408825a849e95ba97d7f8925a849e95bb8e8b4bf', 'hex'),
      Buffer.from('3f45be', 'hex'),
    ),
  ],
  run(input) {
    const decoder = new HeaderDecoder()
    for (const block of splitParts(input)) {
      const { fields } = decoder.decode(block, 0, block.length, LIMITS.headerBytes)
      const size = fields.reduce((sum, [name, value]) => sum + name.length + value.length, 0)
      assert.ok(size <= LIMITS.headerBytes, 'the fields fit the limit')
    }
  },
  throws: [ConnectionError],
}

export const HTTP2_TARGETS: readonly Target[] = [server, client]
