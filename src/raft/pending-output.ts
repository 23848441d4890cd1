import type { Fetch, Output, SnapshotRequest } from './boundary.ts'
import type { Message } from './messages.ts'

/** A shared empty list, to avoid allocations. */
export const EMPTY_LIST: readonly never[] = []

type Draft = { -readonly [Field in keyof Output]: Output[Field] }

function emptyOutput(): Draft {
  return {
    write: undefined,
    messages: EMPTY_LIST,
    messagesAfterWrite: EMPTY_LIST,
    apply: EMPTY_LIST,
    fetches: EMPTY_LIST,
    snapshots: EMPTY_LIST,
    install: undefined,
    reads: EMPTY_LIST,
    refusedReads: EMPTY_LIST,
    proposed: undefined,
    reconfigured: undefined,
    configurations: undefined,
    status: undefined,
  }
}

/** Collects the actions requested by the roles until the driver takes them. */
export class PendingOutput {
  #draft = emptyOutput()
  isEmpty = true

  /** Sends a message immediately. It must not depend on data that is not on disk yet. */
  send(message: Message): void {
    this.#draft.messages = this.#add(this.#draft.messages, message)
  }

  /** Sends a message once every write so far, including this output's, is on disk. */
  sendAfterWrite(message: Message): void {
    this.#draft.messagesAfterWrite = this.#add(this.#draft.messagesAfterWrite, message)
  }

  fetch(fetch: Fetch): void {
    this.#draft.fetches = this.#add(this.#draft.fetches, fetch)
  }

  sendSnapshot(request: SnapshotRequest): void {
    this.#draft.snapshots = this.#add(this.#draft.snapshots, request)
  }

  serveReads(ids: readonly number[]): void {
    for (const id of ids) this.#draft.reads = this.#add(this.#draft.reads, id)
  }

  refuseReads(ids: readonly number[]): void {
    for (const id of ids) this.#draft.refusedReads = this.#add(this.#draft.refusedReads, id)
  }

  /** Records where the proposals were appended. */
  proposed(position: NonNullable<Output['proposed']>): void {
    this.#draft.proposed = position
  }

  /** Records the index of a membership change, or the reason it was refused. */
  reconfigured(result: NonNullable<Output['reconfigured']>): void {
    this.#draft.reconfigured = result
  }

  /** Returns the collected actions. The caller adds the changes to the state shared by all roles. */
  take(): Draft {
    const draft = this.#draft
    this.#draft = emptyOutput()
    this.isEmpty = true
    return draft
  }

  #add<Item>(list: readonly Item[], item: Item): readonly Item[] {
    this.isEmpty = false
    if (list === EMPTY_LIST) return [item]
    ;(list as Item[]).push(item)
    return list
  }
}
