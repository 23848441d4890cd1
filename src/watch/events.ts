import { Writer } from '../wire/encoding/protobuf.ts'
import { type WatchEvent, watchResponse, writeWatchEvent } from '../wire/keys/watch.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { TimeSpan } from '../wire/keys/times.ts'

/** The format of the messages sent to a watcher. Watchers with the same events and format share one message. */
export interface EventFormat<Message> {
  /** Uniquely identifies the format. */
  readonly name: string
  /**
   * If true, a watch that starts right after a compaction gets no previous values for its first revision: to etcd
   * clients, those are part of the compacted history. Balsa clients can still read them. Default: false.
   */
  readonly omitsCompactedPrevious?: boolean
  createBuilder(): MessageBuilder<Message>
  /** Returns the final message of a failed watch. */
  errorMessage(error: ErrorDetail): Message
}

/** A message under construction. */
export interface MessageBuilder<Message> {
  /** Adds an event, which is only valid during this call. Returns the message size so far, in bytes. */
  add(event: WatchEvent): number
  /** @param revision the revision up to which everything has been sent, including this message */
  finish(revision: number): Message
}

/** Encoded WatchResponse messages. */
export const WATCH_RESPONSE_FORMAT: EventFormat<Uint8Array> = Object.freeze({
  name: 'balsa',
  createBuilder() {
    const writer = new Writer(0)
    return {
      add(event: WatchEvent) {
        writeWatchEvent(writer, event)
        return writer.length
      },
      finish(revision: number) {
        writer.optionalUint(1, revision)
        return writer.finish()
      },
    }
  },
  errorMessage: (error: ErrorDetail) => watchResponse.encode({ revision: 0, events: [], error }),
})

/** The same, with the times of the events. */
export function formatWithTimes(
  spansOf: (revisions: number[]) => readonly TimeSpan[],
): EventFormat<Uint8Array> {
  return {
    ...WATCH_RESPONSE_FORMAT,
    name: 'balsa with times',
    createBuilder() {
      const builder = WATCH_RESPONSE_FORMAT.createBuilder()
      const revisions = new Set<number>()
      return {
        add(event) {
          const { entry, previous = entry } = event
          revisions.add(entry.modRevision).add(entry.createRevision)
          revisions.add(previous.modRevision).add(previous.createRevision)
          return builder.add(event) + revisions.size * MAX_SPAN_BYTES
        },
        finish(revision) {
          const times = { revision: 0, events: [], error: undefined, spans: spansOf([...revisions]) }
          // Concatenated messages decode as one.
          return Buffer.concat([builder.finish(revision), watchResponse.encode(times)])
        },
      }
    },
  }
}

const MAX_SPAN_BYTES = 38

/**
 * A message is sent once it reaches this size. gRPC clients accept 4 MiB by default, and a single event can be 3 MiB.
 */
const TARGET_MESSAGE_BYTES = 768 * 1024

/** Batches events into messages, for watchers with the same range and format. */
export class EventBatch<Message> {
  readonly #format: EventFormat<Message>
  #builder: MessageBuilder<Message>
  #messages: Message[] = []

  constructor(format: EventFormat<Message>) {
    this.#format = format
    this.#builder = format.createBuilder()
  }

  /** Adds an event. Events must be added in revision order. */
  add(event: WatchEvent): void {
    // More changes from this revision may follow.
    if (this.#builder.add(event) >= TARGET_MESSAGE_BYTES) this.#flush(event.entry.modRevision - 1)
  }

  /** Returns the messages with all events since the last call. They are complete up to `revision`. */
  take(revision: number): readonly Message[] {
    this.#flush(revision)
    const messages = this.#messages
    this.#messages = []
    return messages
  }

  #flush(revision: number): void {
    this.#messages.push(this.#builder.finish(revision))
    this.#builder = this.#format.createBuilder()
  }
}

/**
 * Returns a function that builds, once per format, a progress message: nothing has changed up to `revision`. It also
 * shows that the node is alive.
 */
export function progressMessageFor(revision: number): (format: EventFormat<unknown>) => unknown {
  const messages = new Map<EventFormat<unknown>, unknown>()
  return (format) => {
    if (!messages.has(format)) messages.set(format, format.createBuilder().finish(revision))
    return messages.get(format)
  }
}
