import { Writer } from '../wire/protobuf.ts'
import { type WatchEvent, watchResponse, writeWatchEvent } from '../wire/watch.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'

/** The format of the messages sent to a watcher. Watchers with the same events and format share one message. */
export interface NewsForm<Message> {
  /** Uniquely identifies the format. */
  readonly name: string
  /**
   * If true, a watch that starts right after a compaction gets no previous values for its first revision: to etcd
   * clients, those are part of the compacted history. Balsa clients can still read them. Default: false.
   */
  readonly beginsAnew?: boolean
  begin(): NewsDraft<Message>
  /** Returns the final message of a failed watch. */
  farewell(error: ErrorDetail): Message
}

/** A message under construction. */
export interface NewsDraft<Message> {
  /** Adds an event, which is only valid during this call. Returns the message size so far, in bytes. */
  add(event: WatchEvent): number
  /** @param revision the revision up to which everything has been sent, including this message */
  finish(revision: number): Message
}

/** Encoded WatchResponse messages. */
export const ENCODED_NEWS: NewsForm<Uint8Array> = Object.freeze({
  name: 'balsa',
  begin() {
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
  farewell: (error: ErrorDetail) => watchResponse.encode({ revision: 0, events: [], error }),
})

/**
 * A message is sent once it reaches this size. gRPC clients accept 4 MiB by default, and a single event can be 3 MiB.
 */
const MESSAGE_BYTES = 768 * 1024

/** Batches events into messages, for watchers with the same range and format. */
export class News<Message> {
  readonly #form: NewsForm<Message>
  #draft: NewsDraft<Message>
  #messages: Message[] = []

  constructor(form: NewsForm<Message>) {
    this.#form = form
    this.#draft = form.begin()
  }

  /** Adds an event. Events must be added in revision order. */
  add(event: WatchEvent): void {
    // More changes from this revision may follow.
    if (this.#draft.add(event) >= MESSAGE_BYTES) this.#cut(event.entry.modRevision - 1)
  }

  /** Returns the messages with all events since the last call. They are complete up to `revision`. */
  take(revision: number): readonly Message[] {
    this.#cut(revision)
    const messages = this.#messages
    this.#messages = []
    return messages
  }

  #cut(revision: number): void {
    this.#messages.push(this.#draft.finish(revision))
    this.#draft = this.#form.begin()
  }
}

/**
 * Returns a function that builds, once per format, a progress message: nothing has changed up to `revision`. It also
 * shows that the node is alive.
 */
export function progress(revision: number): (form: NewsForm<unknown>) => unknown {
  const messages = new Map<NewsForm<unknown>, unknown>()
  return (form) => {
    if (!messages.has(form)) messages.set(form, form.begin().finish(revision))
    return messages.get(form)
  }
}
