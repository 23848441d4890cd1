import { type WatchEvent, watchResponse, writeWatchEvent } from '../wire/keys/watch.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { TimeSpan } from '../wire/keys/times.ts'
import { copiedSize, SHARED_BYTES, VectorWriter } from '../wire/encoding/vector-writer.ts'
import type { KeyEntry } from '../wire/types.ts'

/** The format of the messages sent to a watcher. Watchers with the same events and format share one message. */
export interface EventFormat<Message> {
  /** Uniquely identifies the format. */
  readonly name: string
  /**
   * If true, a watch that starts right after a compaction gets no previous values for its first revision: to etcd
   * clients, those are part of the compacted history. Balsa clients can still read them. Default: false.
   */
  readonly omitsCompactedPrevious?: boolean
  /** @param copiedBytes about the size of the events in the buffer of a `VectorWriter` */
  createBuilder(copiedBytes?: number): MessageBuilder<Message>
  /** Returns the final message of a failed watch. */
  errorMessage(error: ErrorDetail): Message
}

/** A message under construction. */
export interface MessageBuilder<Message> {
  /** Adds an event, whose bytes never change. Returns the message size so far, in bytes. */
  add(event: WatchEvent): number
  /** @param revision the revision up to which everything has been sent, including this message */
  finish(revision: number): Message
}

/** The parts of encoded WatchResponse messages. */
export const WATCH_RESPONSE_FORMAT: EventFormat<readonly Uint8Array[]> = Object.freeze({
  name: 'balsa',
  createBuilder(copiedBytes = 0) {
    const writer = new VectorWriter(copiedBytes)
    return {
      add(event: WatchEvent) {
        writeWatchEvent(writer, event)
        return writer.length
      },
      finish(revision: number) {
        writer.optionalUint(1, revision)
        return writer.parts()
      },
    }
  },
  errorMessage: (error: ErrorDetail) => [watchResponse.encode({ revision: 0, events: [], error })],
})

/** The same, with the times of the events. */
export function formatWithTimes(
  spansOf: (revisions: number[]) => readonly TimeSpan[],
): EventFormat<readonly Uint8Array[]> {
  return {
    ...WATCH_RESPONSE_FORMAT,
    name: 'balsa with times',
    createBuilder(copiedBytes) {
      const builder = WATCH_RESPONSE_FORMAT.createBuilder(copiedBytes)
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
          return [...builder.finish(revision), watchResponse.encode(times)]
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

/** Enough for an encoded entry without its key and value, unless its numbers are huge or it has a lease. */
const ENTRY_ROOM_BYTES = 36
const LEASE_ROOM_BYTES = 32

/**
 * Batches events into messages, and yields after each event.
 *
 * @param events in revision order
 * @param upTo the revision up to which they are complete
 */
export function* messagesOf<Message>(
  format: EventFormat<Message>,
  events: readonly WatchEvent[],
  upTo: number,
): Generator<void, Message[], void> {
  const messages: Message[] = []
  let builder = format.createBuilder(copiedBytesFrom(events, 0))
  for (let i = 0; i < events.length; i++) {
    const event = events[i]!
    if (builder.add(event) >= TARGET_MESSAGE_BYTES && i + 1 < events.length) {
      // More changes from this revision may follow.
      messages.push(builder.finish(event.entry.modRevision - 1))
      builder = format.createBuilder(copiedBytesFrom(events, i + 1))
    }
    yield
  }
  messages.push(builder.finish(upTo))
  return messages
}

/** The buffer that the message which starts at this event needs. */
function copiedBytesFrom(events: readonly WatchEvent[], first: number): number {
  let [copiedBytes, minBytes] = [0, 0]
  const count = ({ key, value, lease }: KeyEntry): void => {
    copiedBytes += ENTRY_ROOM_BYTES + copiedSize(key.length) + copiedSize(value.length)
    if (lease !== 0n) copiedBytes += LEASE_ROOM_BYTES
    minBytes += key.length + value.length
  }
  for (let i = first; i < events.length && minBytes < TARGET_MESSAGE_BYTES; i++) {
    const { entry, previous } = events[i]!
    count(entry)
    if (previous !== undefined) count(previous)
  }
  return Math.min(copiedBytes, TARGET_MESSAGE_BYTES + 4 * SHARED_BYTES)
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
