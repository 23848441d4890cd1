import { Flag, FrameType, PREFACE, Setting } from '../../src/rpc/http2/frames.ts'
import { encodeHeaders, type Field } from '../../src/rpc/http2/hpack.ts'
import { frame, settings, uint32 } from '../../test/rpc/http2/support.ts'
import type { Rng } from '../sim/engine/rng.ts'

/** One side of a connection, as the bytes that it sends. */
export interface Conversation {
  readonly bytes: Buffer
  /** Whether it follows the protocol. */
  readonly isCorrect: boolean
}

/**
 * Encoded header fields that cover every HPACK feature. The first list refers to the three newest dynamic table
 * entries.
 */
const KNOWN = fields('be', 'c0', '7f00012d')
const KEPT = fields('4001780131', '4001780132', '40 8825a849e95ba97d7f 8925a849e95bb8e8b4bf')
const OTHERS = [
  ...fields('0001780133', '5886a8eb10649cbf', '0f0d0135'),
  encodeHeaders([['grpc-encoding', 'gzip']]),
  encodeHeaders([['grpc-timeout', '1m']]),
]

function fields(...hex: string[]): Buffer[] {
  return hex.map((each) => Buffer.from(each.replaceAll(' ', ''), 'hex'))
}

/** Precedes all fields: empties the table, then restores its size. */
const EMPTIED = Buffer.from('203fe11f', 'hex')

/** Generates what a client sends to a server, or what a server sends to a client that has opened streams 1 to 9. */
export class ConversationGenerator {
  readonly #rng: Rng
  readonly #isClient: boolean
  readonly #paths: readonly string[]
  readonly #open: number[] = []
  #next = 1
  /** The number of entries in the dynamic table. */
  #tableEntries = 0

  constructor(rng: Rng, side: 'client' | 'server', paths: readonly string[] = ['/service/method']) {
    this.#rng = rng
    this.#isClient = side === 'client'
    this.#paths = paths
    if (side === 'server') this.#open.push(1, 3, 5, 7, 9)
  }

  /** Generates a conversation. Most contain protocol errors, from a few to many. */
  generate(): Conversation {
    const rng = this.#rng
    const window = rng.pick([0, 5, 65_535, 2 ** 30])
    const frames = [frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, window]))]
    for (let left = rng.below(60); left > 0; left--) frames.push(this.#frame())
    const mistakes = rng.pick([0, 0.02, 0.1, 0.5])
    let isCorrect = true
    const sent = frames.flatMap((each) => {
      if (!rng.chance(mistakes)) return [each]
      isCorrect = false
      return this.#corrupt(each)
    })
    return { bytes: Buffer.concat(this.#isClient ? [PREFACE, ...sent] : sent), isCorrect }
  }

  #frame(): Buffer {
    const rng = this.#rng
    const id = this.#open.length > 0 ? rng.pick(this.#open) : 0
    const kind = rng.below(10)
    if (this.#isClient && (id === 0 || kind < 3)) return this.#request()
    if (id === 0 || kind === 3) return this.#controlFrame()
    if (kind === 4) return this.#trailers(id)
    if (kind === 5) {
      this.#forget(id)
      return frame(FrameType.RstStream, 0, id, uint32(8))
    }
    if (kind === 6) return frame(FrameType.WindowUpdate, 0, id, uint32(1 + rng.below(70_000)))
    const ended = rng.chance(0.3)
    if (ended) this.#forget(id)
    return this.#data(id, ended)
  }

  #request(): Buffer {
    const id = this.#next
    this.#next += 2
    const ended = this.#rng.chance(0.2)
    if (!ended) this.#open.push(id)
    const fields: Field[] = [
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', this.#rng.pick(this.#paths)],
      ['content-type', 'application/grpc'],
    ]
    return this.#headers(id, encodeHeaders(fields), ended)
  }

  #trailers(id: number): Buffer {
    const isResponse = !this.#isClient && this.#rng.chance(0.5)
    if (!isResponse) this.#forget(id)
    const fields: Field[] = isResponse ? [[':status', '200']] : [['grpc-status', '0']]
    return this.#headers(id, encodeHeaders(fields), !isResponse)
  }

  /** A header block in any number of frames. */
  #headers(id: number, fields: Buffer, ended: boolean): Buffer {
    const rng = this.#rng
    const parts = [fields]
    if (rng.chance(0.05)) {
      parts.unshift(EMPTIED)
      this.#tableEntries = 0
    }
    for (let left = rng.below(4); left > 0; left--) {
      const kind = rng.below(3)
      if (kind === 0) this.#tableEntries++
      parts.push(rng.pick(kind === 0 ? KEPT : kind === 1 && this.#tableEntries >= 3 ? KNOWN : OTHERS))
    }
    const frames = parts.map((part, at) => {
      const flags = at === parts.length - 1 ? Flag.EndHeaders : 0
      if (at > 0) return frame(FrameType.Continuation, flags, id, part)
      return frame(FrameType.Headers, flags | (ended ? Flag.EndStream : 0), id, part)
    })
    return Buffer.concat(frames)
  }

  /** A gRPC message, part of one, or several. */
  #data(id: number, ended: boolean): Buffer {
    const rng = this.#rng
    const length = rng.pick([0, 1, 5, 100, 3000])
    const message = Buffer.concat([
      Buffer.of(rng.chance(0.1) ? 1 : 0),
      uint32(length),
      Buffer.alloc(length, 'abc'),
    ])
    const payload = rng.chance(0.3) ? message.subarray(rng.below(message.length)) : message
    const flags = ended ? Flag.EndStream : 0
    if (rng.chance(0.8)) return frame(FrameType.Data, flags, id, payload)
    const padding = rng.below(20)
    const padded = Buffer.concat([Buffer.of(padding), payload, Buffer.alloc(padding)])
    return frame(FrameType.Data, flags | Flag.Padded, id, padded)
  }

  /** A connection-level or no-op frame. */
  #controlFrame(): Buffer {
    const rng = this.#rng
    return rng.pick([
      () => frame(FrameType.Ping, rng.below(2), 0, Buffer.alloc(8, rng.below(256))),
      () => frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, rng.below(100_000)])),
      () => frame(FrameType.Settings, 0, 0, settings([Setting.MaxConcurrentStreams, rng.below(5)])),
      () => frame(FrameType.Settings, Flag.Ack, 0),
      () => frame(FrameType.WindowUpdate, 0, 0, uint32(1 + rng.below(100_000))),
      () => frame(FrameType.Priority, 0, 1 + rng.below(20), Buffer.alloc(5)),
      () => frame(10 + rng.below(200), rng.below(256), rng.below(20), Buffer.alloc(rng.below(50))),
    ])()
  }

  #forget(id: number): void {
    this.#open.splice(this.#open.indexOf(id), 1)
  }

  #corrupt(right: Buffer): Buffer[] {
    const rng = this.#rng
    const wrong = Buffer.from(right)
    switch (rng.below(8)) {
      case 0:
        return []
      case 1:
        return [right, right]
      case 2:
        return [right.subarray(0, rng.below(right.length))]
      case 3:
        return [Buffer.from(Array.from({ length: rng.below(40) }, () => rng.below(256))), right]
      case 4: // another type
        wrong[3] = rng.below(11)
        return [wrong]
      case 5: // other flags
        wrong[4] = rng.below(256)
        return [wrong]
      case 6: // another stream
        wrong[8] = rng.below(20)
        return [wrong]
    }
    wrong[rng.below(wrong.length)] = rng.below(256)
    return [wrong]
  }
}

/** Splits bytes into chunks of random length. */
export function splitRandomly(bytes: Buffer, rng: Rng): Buffer[] {
  const most = rng.pick([1, 10, 100, 5000])
  const pieces: Buffer[] = []
  for (let at = 0; at < bytes.length;) {
    const end = at + 1 + rng.below(most)
    pieces.push(bytes.subarray(at, end))
    at = end
  }
  return pieces
}
