import { crc32 } from 'node:zlib'
import type { Input, Output } from '../../src/raft/boundary.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { NodeId } from '../../src/raft/types.ts'
import type { Events } from './engine/events.ts'
import { describeRequest, describeMessage, describeOutcome, describeStep } from './describe.ts'
import type { Change } from './engine/rows.ts'
import type { RecordedOp } from './workload/operation.ts'

/** A human-readable trace event. */
export interface TraceLine {
  readonly at: number
  readonly who: string
  /** The recipient, if the event is a message. */
  readonly to?: string
  readonly what: string
}

/**
 * A fingerprint of everything that happened: every message, disk write and response, with its time. Two runs of a
 * seed are identical if their fingerprints are. It can also produce a readable trace.
 */
export class Trace {
  readonly #events: Events
  readonly #write: ((line: TraceLine) => void) | undefined
  #bytes = 0
  #times = 0

  /** @param write receives each line; if undefined, no text is generated */
  constructor(events: Events, write: ((line: TraceLine) => void) | undefined) {
    this.#events = events
    this.#write = write
  }

  /** The fingerprint so far, in hexadecimal. */
  get hash(): string {
    return this.#bytes.toString(16).padStart(8, '0') + (this.#times >>> 0).toString(16).padStart(8, '0')
  }

  /** Adds a line to the readable trace, without affecting the fingerprint. */
  note(who: string, what: () => string): void {
    this.#write?.({ at: this.#events.now, who, what: what() })
  }

  frame(from: string, to: string, frame: Uint8Array): void {
    this.#mix(frame)
    this.#text(from)
    this.#text(to)
  }

  lost(from: string, to: string, frame: Uint8Array): void {
    this.#mix(frame)
    this.#write?.({ at: this.#events.now, who: from, to, what: `a frame of ${frame.length} bytes is lost` })
  }

  wrote(id: NodeId, database: string, changes: readonly Change[]): void {
    for (const [key, value] of changes) {
      this.#text(key)
      if (value !== undefined) this.#mix(value)
    }
    this.note(id, () => `wrote ${changes.length} rows to its ${database} database`)
  }

  sent(message: Message): void {
    this.#write?.({
      at: this.#events.now,
      who: message.from,
      to: message.to,
      what: describeMessage(message),
    })
  }

  stepped(id: NodeId, inputs: readonly Input[], output: Output): void {
    if (this.#write === undefined) return
    for (const what of describeStep(inputs, output)) this.#write({ at: this.#events.now, who: id, what })
  }

  ended(recorded: RecordedOp): void {
    const { process, request, outcome } = recorded
    this.#text(
      `${process} ${outcome.type} ${outcome.type === 'ok' ? outcome.response.revision : outcome.code}`,
    )
    this.note(process, () => `${describeRequest(request)} → ${describeOutcome(outcome)}`)
  }

  /** Uses FNV-1a, because the strings are only a few characters long and there are two per frame. */
  #text(text: string): void {
    let hash = this.#bytes
    for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
    this.#bytes = hash >>> 0
    this.#time()
  }

  #mix(bytes: Uint8Array): void {
    // For empty input, Node's crc32 sometimes returns 0 and sometimes the initial value.
    if (bytes.length > 0) this.#bytes = crc32(bytes, this.#bytes)
    this.#time()
  }

  #time(): void {
    const now = this.#events.now
    this.#times = Math.imul(this.#times ^ Math.floor(now * 1024), 0x01000193) ^ this.#bytes
  }
}
