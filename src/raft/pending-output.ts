import type { Fetch, Output, SnapshotRequest } from './boundary.ts'
import type { Message } from './messages.ts'

/** Stands for every empty list, so that those need not be allocated. */
export const NOTHING: readonly never[] = []

type Draft = { -readonly [Field in keyof Output]: Output[Field] }

function emptyOutput(): Draft {
  return {
    write: undefined,
    messages: NOTHING,
    messagesAfterWrite: NOTHING,
    apply: NOTHING,
    fetches: NOTHING,
    snapshots: NOTHING,
    install: undefined,
    reads: NOTHING,
    refusedReads: NOTHING,
    proposed: undefined,
    reconfigured: undefined,
    configurations: undefined,
    status: undefined,
  }
}

/** Collects the actions that the roles ask for, until the driver takes them. */
export class PendingOutput {
  #draft = emptyOutput()
  isEmpty = true

  /** Sends a message at once. It must not depend on data that is not on disk yet. */
  send(message: Message): void {
    this.#draft.messages = this.#add(this.#draft.messages, message)
  }

  /** Sends a message once every write so far, including that of this output, is on disk. */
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

  /** Records the place of the proposals in the log. */
  proposed(place: NonNullable<Output['proposed']>): void {
    this.#draft.proposed = place
  }

  /** Records the place of a change of members, or the reason for its refusal. */
  reconfigured(result: NonNullable<Output['reconfigured']>): void {
    this.#draft.reconfigured = result
  }

  /** Returns what was collected, for the caller to add the changes to the state that all roles share. */
  take(): Draft {
    const draft = this.#draft
    this.#draft = emptyOutput()
    this.isEmpty = true
    return draft
  }

  #add<Item>(list: readonly Item[], item: Item): readonly Item[] {
    this.isEmpty = false
    if (list === NOTHING) return [item]
    ;(list as Item[]).push(item)
    return list
  }
}
