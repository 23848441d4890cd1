import type { Timer } from '../clock.ts'
import type { IncomingListener } from '../rpc/message-stream.ts'
import { needsLeader } from '../rpc/caller-headers.ts'
import { statusName } from '../rpc/status.ts'
import type { Turns } from '../rpc/turns.ts'
import type { Callers } from '../services/callers.ts'
import { errorOf, errors, type EtcdError } from './errors.ts'
import { type WatchCreateRequest, type WatchRequest, type Method, writeKeyValue } from './messages.ts'
import type { EtcdNode } from './node.ts'
import { keyRangeOf, uint } from './kv/ranges.ts'
import { isNamed } from './store.ts'
import { encoded, statusOf, type EtcdStream } from './calls.ts'
import type { NewsForm } from '../watch/events.ts'
import type { OpenWatch, WatchSink } from '../watch/watches.ts'
import { Writer, NO_BYTES, bytesFieldSize } from '../wire/protobuf.ts'
import type { KeyRange } from '../wire/range.ts'
import { keyEntrySize } from '../wire/reads.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { WatchEvent } from '../wire/watch.ts'

/** Stands for no watch, or for all of a stream. */
const NO_ID = '-1'

/** Watches that ask for it hear at this interval that nothing has happened, in milliseconds. */
const PROGRESS_MS = 5000
/** Requests for progress wait until all watches of a stream have caught up, which is looked at so often, in milliseconds. */
const CATCH_UP_MS = 20
/** Clients that need a leader lose their stream once this node has known none for so long, in milliseconds. */
const WITHOUT_LEADER_MS = 3000
const CHECK_MS = 500

/** Nothing more is sent to the watches of a stream while this much waits for its client, in bytes. */
const MOST_UNSENT_BYTES = 4 * 1024 * 1024

/** A stream is paused while this many of its requests wait, or this many bytes of them. */
const MAX_WAITING_REQUESTS = 64
const MAX_WAITING_BYTES = 64 * 1024

/** The watches of a stream that has ended are closed this many at a time. */
const CLOSED_PER_STEP = 256

/** After a watch is refused for lack of room, its stream waits this long. Otherwise a client could retry at full speed. */
const FULL_DELAY_MS = 2

export interface WatchParts {
  /** Requests are handled outside the turn in which they arrive, so they need turns of their own. */
  readonly turns: Pick<Turns, 'result'>
  readonly node: EtcdNode
  readonly callers: Pick<Callers, 'userOf' | 'expiryOf'>
  readonly method: Method
  readonly form: NewsForm<EtcdNews>
}

/** `Watch.Watch`: any number of watches on one stream. */
export class WatchStream implements IncomingListener {
  readonly #parts: WatchParts
  readonly #stream: EtcdStream
  readonly #watchers = new Map<string, Watcher>()
  #nextId = 0
  #isClosed = false
  /** Requests are handled one after the other: to find out who asks may take a while. */
  #last: Promise<void> = Promise.resolve()
  #waiting = 0
  #waitingBytes = 0
  #wantsProgress = false
  /** The revision of the store when progress was last asked for. */
  #wantedRevision = 0
  /** A watch was told to wait since they could all go on. */
  #wasCongested = false
  #timers: Timer[] = []

  constructor(parts: WatchParts, stream: EtcdStream) {
    this.#parts = parts
    this.#stream = stream
    // Clients wait for the headers before they ask.
    stream.begin()
    this.#every(PROGRESS_MS, () => {
      for (const watcher of this.#watchers.values()) watcher.tellProgress()
    })
    if (needsLeader(stream.context.headers)) this.#needLeader()
  }

  message(bytes: Uint8Array): void {
    this.#waiting++
    this.#waitingBytes += bytes.length
    const isBusy = this.#waiting >= MAX_WAITING_REQUESTS || this.#waitingBytes >= MAX_WAITING_BYTES
    // Each request has an answer.
    if (this.#isCongested() || isBusy) this.#stream.pause()
    this.#last = this.#last.then(async () => {
      await this.#handle(bytes).catch((error: unknown) => this.#fail(error))
      this.#waitingBytes -= bytes.length
      if (--this.#waiting === 0 && !this.#isCongested()) this.#stream.resume()
    })
  }

  left(): void {
    this.relieved()
  }

  relieved(): void {
    // There may be thousands of watches, and this is called often.
    if (!this.#wasCongested || this.#isCongested()) return
    this.#wasCongested = false
    if (this.#waiting === 0) this.#stream.resume()
    for (const watcher of this.#watchers.values()) watcher.drained()
  }

  readonly #isCongested = (): boolean => {
    const isCongested = this.#stream.unsentBytes > MOST_UNSENT_BYTES || this.#stream.congested
    if (isCongested) this.#wasCongested = true
    return isCongested
  }

  /** The client has nothing more to ask. It still reads. */
  ended(): void {}

  closed(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const timer of this.#timers) timer.cancel()
    void this.#closeWatchers()
  }

  async #closeWatchers(): Promise<void> {
    const rest = this.#watchers.values()
    const closeSome = (): boolean => {
      for (let count = 0; count < CLOSED_PER_STEP; count++) {
        const { done, value } = rest.next()
        if (done === true) return false
        value.close()
      }
      return true
    }
    let hasMore = closeSome()
    while (hasMore) hasMore = await this.#parts.turns.result(this.#stream.connection, closeSome)
    this.#watchers.clear()
  }

  async #handle(bytes: Uint8Array): Promise<void> {
    if (this.#isClosed) return
    const { node, callers, method, turns } = this.#parts
    const { connection } = this.#stream
    const create = await turns.result(connection, () => {
      const request = method.requestDeserialize(bytes as Buffer) as WatchRequest
      if (request.cancel_request && !request.create_request) this.#cancel(request.cancel_request.watch_id)
      else if (request.progress_request && !request.create_request) this.#progress()
      return request.create_request
    })
    if (!create) return
    await node.whenServing()
    const user = await callers.userOf(this.#stream)
    await turns.result(connection, () => this.#create(create, user))
  }

  #create(request: WatchCreateRequest, user: string | undefined): Promise<void> | void {
    const { node, callers, form, method } = this.#parts
    const { from, to } = keyRangeOf(request.key.length > 0 ? request : { ...request, key: Buffer.alloc(1) })
    // Copies, because a small Buffer keeps 8 KiB of Node's pool alive.
    const range = { from: new Uint8Array(from), to: to && new Uint8Array(to) }
    if (this.#isClosed) return
    const refusal = node.replica.machine.rights.refusalOf(user, { read: [range], write: [] })
    if (refusal !== undefined) return this.#refuse(inGo(errorOf(refusal, isNamed(this.#stream))))
    if (request.start_revision.startsWith('-')) return this.#refuse(errors.compacted.message)
    if (range.to !== undefined && Buffer.compare(range.from, range.to) >= 0)
      return this.#refuse('mvcc: watcher range is empty')
    if (this.#watchers.has(request.watch_id) && request.watch_id !== '0')
      return this.#refuse('mvcc: duplicate watch ID provided on the WatchStream')
    const full = node.replica.watches.refusalOf(this.#stream.connection, range)
    if (full !== undefined) {
      this.#refuse(full.message)
      return new Promise((resolve) => node.clock.after(FULL_DELAY_MS, resolve))
    }
    const id = request.watch_id === '0' ? this.#freeId() : request.watch_id
    this.#send({ watch_id: id, created: true })
    const expiresAtMs = callers.expiryOf(this.#stream, Infinity)
    const watcher = new Watcher(
      {
        node,
        form,
        stream: this.#stream,
        request: { ...request, key: range.from, range_end: NO_BYTES },
        range,
        user,
        expiresAtMs,
        id: new Uint8Array(method.responseSerialize(id === '0' ? {} : { watch_id: id })),
        isCongested: this.#isCongested,
      },
      (last) => {
        this.#watchers.delete(id)
        if (last === undefined) this.#fail(errors.stopped)
        else this.#send({ watch_id: id, canceled: true, ...last }, 0)
      },
    )
    this.#watchers.set(id, watcher)
    watcher.open()
  }

  #freeId(): string {
    while (this.#watchers.has(String(this.#nextId))) this.#nextId++
    return String(this.#nextId++)
  }

  #cancel(id: string): void {
    const watcher = this.#watchers.get(id)
    if (watcher === undefined) return
    watcher.close()
    this.#watchers.delete(id)
    this.#send({ watch_id: id, canceled: true })
  }

  /** Says up to which revision all watches of the stream have everything, once they have what there was when the client asked. */
  #progress(): void {
    const { node } = this.#parts
    let wanted = node.revision
    this.#wantedRevision = wanted
    if (this.#wantsProgress || this.#watchers.size === 0) return
    this.#wantsProgress = true
    const tell = (): void => {
      if (this.#isClosed) return
      let revision = Infinity
      for (const watcher of this.#watchers.values()) {
        if (watcher.beginsLater) {
          // There is no answer, as with etcd: a client would go on from the revision in it, and get changes from before the watch.
          this.#wantsProgress = false
          return
        }
        revision = Math.min(revision, watcher.revision)
      }
      if (revision >= wanted) {
        if (revision < Infinity) this.#send({ watch_id: NO_ID }, revision)
        // The client may have asked again.
        wanted = this.#wantedRevision
        this.#wantsProgress = revision < wanted
      }
      if (this.#wantsProgress) node.clock.after(CATCH_UP_MS, tell)
    }
    tell()
  }

  /** A client has said that it wants no stream of a node without a leader. It looks for another node then. */
  #needLeader(): void {
    const { node } = this.#parts
    let known = node.clock.now()
    this.#every(CHECK_MS, () => {
      const now = node.clock.now()
      if (node.replica.status.leader !== undefined) known = now
      else if (now - known >= WITHOUT_LEADER_MS) this.#fail(errors.noLeader)
    })
  }

  #every(milliseconds: number, run: () => void): void {
    const place = this.#timers.length
    const wait = (): void => {
      this.#timers[place] = this.#parts.node.clock.after(milliseconds, () => {
        run()
        if (!this.#isClosed) wait()
      })
    }
    wait()
  }

  /** Answers that a watch has not begun. The stream goes on. */
  #refuse(reason: string): void {
    this.#send({ watch_id: NO_ID, created: true, canceled: true, cancel_reason: reason })
  }

  #send(response: object, revision?: number): void {
    const { node, method } = this.#parts
    this.#stream.send(encoded(method, { header: node.header(revision), ...response }))
  }

  #fail(error: unknown): void {
    this.closed()
    this.#stream.finish(statusOf(error))
  }
}

/** An error as grpc-go prints it: etcd's own server tells it so. */
function inGo({ code, message }: EtcdError): string {
  const name = statusName(code).replaceAll(/_?([A-Z])([A-Z]*)/g, (_match, first: string, rest: string) => {
    return first + rest.toLowerCase()
  })
  return `rpc error: code = ${name} desc = ${message}`
}

/** Larger responses are sent in fragments to those clients who want that, in bytes. */
const FRAGMENT_BYTES = 1_500_000

/** Events of this size are shared between the watches that get them instead of being copied, in bytes. */
const SHARED_BYTES = 4096

/** A watch ends if the changes of one revision have more bytes. Only a very large deletion has so many. */
const MOST_HELD_BYTES = 128 * 1024 * 1024

/** The numbers of `FilterType`. */
const NO_PUTS = 0
const NO_DELETIONS = 1

export interface WatcherParts {
  readonly node: EtcdNode
  readonly form: NewsForm<EtcdNews>
  readonly stream: EtcdStream
  /** Its id as a field of a WatchResponse. */
  readonly id: Uint8Array
  readonly request: WatchCreateRequest
  readonly range: KeyRange
  readonly user: string | undefined
  /** The end of the token with which the client asks, in milliseconds since 1970; Infinity if it has none. */
  readonly expiresAtMs: number
  /** True if much waits for the client. Then the watch is told by `drained` when it can go on. */
  readonly isCongested: () => boolean
}

/** The last response of a watch, beside its id. */
export interface LastWords {
  readonly compact_revision?: number
  readonly cancel_reason?: string
}

/** One watch on a stream. */
export class Watcher implements WatchSink<EtcdNews> {
  readonly user: string | undefined
  readonly #parts: WatcherParts
  /** Called when the watch ends by itself: with the last words, or without if the node stops. */
  readonly #over: (last?: LastWords) => void
  #watch: OpenWatch | undefined
  /** The events of a revision of which more may follow: etcd's clients get all changes of a revision in one response. */
  #held: Uint8Array[] = []
  #heldBytes = 0
  #sentUpTo: number
  #isOver = false
  readonly #takesAll: boolean
  /** Nothing was sent since the last word of progress. */
  #isQuiet = false

  constructor(parts: WatcherParts, over: (last?: LastWords) => void) {
    this.#parts = parts
    this.#over = over
    this.user = parts.user
    this.#takesAll = parts.request.filters.length === 0
    const start = uint(parts.request.start_revision)
    this.#sentUpTo = start === 0 ? parts.node.revision : start - 1
  }

  /** Begins to watch. */
  open(): void {
    const { node, form, request, range } = this.#parts
    const { prev_kv: previous } = request
    this.#watch = node.replica.watches.open({ ...range, revision: this.#sentUpTo + 1, previous }, this, form)
  }

  /** Everything up to this revision was sent. */
  get revision(): number {
    const { revision } = this.#parts.node.replica.machine
    return this.#watch?.isLive ? revision : Math.min(this.#sentUpTo, revision)
  }

  /** True for a watch that begins with a change after the next one. */
  get beginsLater(): boolean {
    return this.#sentUpTo > this.#parts.node.revision
  }

  drained(): void {
    this.#watch?.drained()
  }

  close(): void {
    this.#isOver = true
    this.#watch?.close()
  }

  /** Tells a client who wants it that nothing has happened. */
  tellProgress(): void {
    if (!this.#parts.request.progress_notify) return
    if (this.#isQuiet && this.#watch?.isLive && !this.beginsLater) this.#respond([], this.revision)
    this.#isQuiet = true
  }

  // ---- the way to the client ----

  get connection(): unknown {
    return this.#parts.stream.connection
  }

  get congested(): boolean {
    return this.#parts.isCongested()
  }

  send({ revision, events, error, response, unfinished }: EtcdNews): void {
    const { expiresAtMs, id, request, stream } = this.#parts
    // The client comes again, with a new token. Not at once, because all watches are being gone through.
    if (expiresAtMs < Infinity && Date.now() >= expiresAtMs) return queueMicrotask(() => this.#end())
    if (error !== undefined) {
      const { code, message: reason, oldestRevision = 1 } = error
      this.#end(code === 'COMPACTED' ? { compact_revision: oldestRevision } : { cancel_reason: reason })
      return
    }
    const { filters } = request
    if (
      response !== undefined &&
      this.#takesAll &&
      response.length <= FRAGMENT_BYTES &&
      this.#held.length === 0
    ) {
      // Most watches want just this. It was made once for all of them, and only the id is missing.
      this.#sentUpTo = revision
      this.#isQuiet = false
      stream.send([id, response])
      return
    }
    const wanted = events.filter(({ isDeletion }) => !filters.includes(isDeletion ? NO_DELETIONS : NO_PUTS))
    const more = this.#takesAll ? unfinished : joined(wanted.filter((event) => event.revision > revision))
    // What is held is of the revision after the one that was sent last.
    if (revision > this.#sentUpTo) {
      const whole = wanted.filter((event) => event.revision <= revision).map(({ bytes }) => bytes)
      const all = [...this.#held, ...whole]
      this.#held = []
      this.#heldBytes = 0
      this.#sentUpTo = revision
      if (all.length > 0) this.#respond(all, revision)
    }
    if (more.length === 0) return
    this.#held.push(more)
    this.#heldBytes += more.length
    if (this.#heldBytes <= MOST_HELD_BYTES) return
    // Its client reads everything anew, as after a compaction.
    const next = events.at(-1)!.revision + 1
    queueMicrotask(() => this.#end({ compact_revision: next }))
  }

  end(): void {
    this.#end()
  }

  #end(last?: LastWords): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#watch?.close()
    this.#over(last)
  }

  #respond(events: readonly Uint8Array[], revision: number): void {
    this.#isQuiet = false
    for (let from = 0, to: number; ; from = to) {
      to = this.#parts.request.fragment ? endOfFragment(events, from) : events.length
      this.#sendSome(events.slice(from, to), revision, to < events.length)
      if (to >= events.length) return
    }
  }

  #sendSome(events: readonly Uint8Array[], revision: number, isFragment: boolean): void {
    const { id, node, stream } = this.#parts
    const parts: Uint8Array[] = []
    let writer = new Writer(64)
    node.writeHeader(writer, revision)
    writer.raw(id)
    writer.optionalBool(7, isFragment)
    for (const bytes of events) {
      if (bytes.length < SHARED_BYTES) writer.raw(bytes)
      else {
        parts.push(writer.finish(), bytes)
        writer = new Writer(0)
      }
    }
    stream.send(parts.length === 0 ? writer.finish() : [...parts, writer.finish()])
  }
}

/** The place after the last event that fits with those from `from` on. */
function endOfFragment(events: readonly Uint8Array[], from: number): number {
  let size = 0
  for (let at = from; at < events.length; at++) {
    size += events[at]!.length
    if (size > FRAGMENT_BYTES && at > from) return at
  }
  return events.length
}

/** A change, encoded as field 11 of a WatchResponse. */
export interface EncodedEvent {
  readonly revision: number
  readonly isDeletion: boolean
  readonly bytes: Uint8Array
}

/** Messages for watches of etcd's clients, made once for all who watch the same. */
export interface EtcdNews {
  /** Everything up to this revision was sent, with this message. */
  readonly revision: number
  readonly events: readonly EncodedEvent[]
  readonly error: ErrorDetail | undefined
  /** A WatchResponse with all events, but without the id of a watch. Undefined if more changes of the last revision follow. */
  readonly response: Uint8Array | undefined
  /**
   * The events of that revision, one after the other; empty if there are none. One revision can have millions of events, and all
   * watchers hold the same bytes until it is whole.
   */
  readonly unfinished: Uint8Array
}

/** The news with events as etcd's clients get them. */
export function etcdNews(node: EtcdNode): NewsForm<EtcdNews> {
  const responseOf = (revision: number, events: readonly EncodedEvent[]): Uint8Array | undefined => {
    if (events.length === 0 || events.at(-1)!.revision > revision) return undefined
    const writer = new Writer(events.reduce((sum, { bytes }) => sum + bytes.length, 48))
    node.writeHeader(writer, revision)
    for (const { bytes } of events) writer.raw(bytes)
    return writer.finish()
  }
  return {
    name: 'etcd',
    beginsAnew: true,
    begin() {
      const events: EncodedEvent[] = []
      let size = 0
      return {
        add(event) {
          const encoded = encodedEvent(event)
          events.push(encoded)
          return (size += encoded.bytes.length)
        },
        finish(revision) {
          const unfinished = joined(events.filter((event) => event.revision > revision))
          return { revision, events, error: undefined, response: responseOf(revision, events), unfinished }
        },
      }
    },
    farewell: (error) => ({ revision: 0, events: [], error, response: undefined, unfinished: NO_BYTES }),
  }
}

/** The bytes of events, one after the other. */
export function joined(events: readonly EncodedEvent[]): Uint8Array {
  return events.length === 0 ? NO_BYTES : Buffer.concat(events.map(({ bytes }) => bytes))
}

function encodedEvent({ entry, previous }: WatchEvent): EncodedEvent {
  const { modRevision: revision, version } = entry
  const isDeletion = version === 0
  // A deletion shows only its revision.
  const shown = isDeletion ? { ...entry, createRevision: 0, lease: 0n } : entry
  const size =
    (isDeletion ? 2 : 0) +
    bytesFieldSize(keyEntrySize(shown)) +
    (previous === undefined ? 0 : bytesFieldSize(keyEntrySize(previous)))
  const writer = new Writer(size + 8)
  writer.head(11, size)
  writer.optionalUint(1, isDeletion ? 1 : 0)
  writeKeyValue(writer, 2, shown)
  if (previous !== undefined) writeKeyValue(writer, 3, previous)
  return { revision, isDeletion, bytes: writer.finish() }
}
