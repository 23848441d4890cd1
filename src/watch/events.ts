import { Writer } from '../wire/protobuf.ts'
import { type WatchEvent, watchResponse, writeWatchEvent } from '../wire/watch.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'

/** The form of the messages that a watcher gets. One is made for all who watch the same in the same form. */
export interface NewsForm<Message> {
  /** Tells the forms apart. */
  readonly name: string
  /**
   * Those who begin right after a compaction do not hear what the first changes have replaced: for etcd's clients, that belongs to
   * the history that was given up. Balsa's own can still read it. Default: no.
   */
  readonly beginsAnew?: boolean
  begin(): NewsDraft<Message>
  /** Returns the last message of a watch that fails. */
  farewell(error: ErrorDetail): Message
}

/** A message that is being made. */
export interface NewsDraft<Message> {
  /** Adds an event, which is good until this returns. Returns the size of the message so far, in bytes. */
  add(event: WatchEvent): number
  /** @param revision everything up to there was sent, with this message */
  finish(revision: number): Message
}

/** Messages of type WatchResponse, encoded. */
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

/** A message is sent once it has this many bytes. Clients of gRPC take 4 MiB by default, and an event may have 3. */
const MESSAGE_BYTES = 768 * 1024

/** The news for some watchers of the same range, in messages of the same form. */
export class News<Message> {
  readonly #form: NewsForm<Message>
  #draft: NewsDraft<Message>
  #messages: Message[] = []

  constructor(form: NewsForm<Message>) {
    this.#form = form
    this.#draft = form.begin()
  }

  /** Adds an event. They come in the order of revisions. */
  add(event: WatchEvent): void {
    // More changes of this revision may follow.
    if (this.#draft.add(event) >= MESSAGE_BYTES) this.#cut(event.entry.modRevision - 1)
  }

  /** Returns the messages with all events since the last call. `revision`: everything up to there is in them. */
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

/** Returns the message of each form that nothing has happened up to a revision. It also shows that the node is there. */
export function progress(revision: number): (form: NewsForm<unknown>) => unknown {
  const messages = new Map<NewsForm<unknown>, unknown>()
  return (form) => {
    if (!messages.has(form)) messages.set(form, form.begin().finish(revision))
    return messages.get(form)
  }
}
