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

/** The watch ID that means no watch, or every watch on the stream. */
const NO_ID = '-1'

/** Interval between progress notifications for idle watches that request them, in milliseconds. */
const PROGRESS_MS = 5000
/**
 * A progress request waits until all watches on the stream have caught up. This is the polling interval, in
 * milliseconds.
 */
const CATCH_UP_MS = 20
/** A stream that requires a leader is closed once this node has had none for this long, in milliseconds. */
const WITHOUT_LEADER_MS = 3000
const CHECK_MS = 500

/** Delivery to a stream's watches pauses while more than this many bytes are unsent. */
const MOST_UNSENT_BYTES = 4 * 1024 * 1024

/** A stream is paused while this many requests, or this many bytes of requests, are queued. */
const MAX_WAITING_REQUESTS = 64
const MAX_WAITING_BYTES = 64 * 1024

/** When a stream ends, its watches are closed in batches of this size. */
const CLOSED_PER_STEP = 256

/**
 * How long a stream pauses after a watch is rejected for lack of capacity, so that the client cannot retry at full
 * speed.
 */
const FULL_DELAY_MS = 2

export interface WatchParts {
  /** Requests are handled after the turn in which they arrive, so they need their own turns. */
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
  /** Requests are handled sequentially, because authenticating the caller is asynchronous. */
  #last: Promise<void> = Promise.resolve()
  #waiting = 0
  #waitingBytes = 0
  #wantsProgress = false
  /** The store revision at the time of the most recent progress request. */
  #wantedRevision = 0
  /** True if a watch has seen congestion since the watches were last resumed. */
  #wasCongested = false
  #timers: Timer[] = []

  constructor(parts: WatchParts, stream: EtcdStream) {
    this.#parts = parts
    this.#stream = stream
    // Clients wait for the response headers before sending requests.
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
    // Every request produces a response, so stop reading while congested.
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
    // Return early if possible: this is called often, and there may be thousands of watches.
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

  /** The client has finished sending requests, but is still reading. */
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
    // Copy the keys, because a small Buffer keeps 8 KiB of Node's pool alive.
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

  /**
   * Reports the revision up to which all watches on the stream are complete, once they have caught up to the time of
   * the request.
   */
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
          // As in etcd, send no response: the client would resume from its revision and get changes from before the
          // watch's start.
          this.#wantsProgress = false
          return
        }
        revision = Math.min(revision, watcher.revision)
      }
      if (revision >= wanted) {
        if (revision < Infinity) this.#send({ watch_id: NO_ID }, revision)
        // The client may have sent another progress request.
        wanted = this.#wantedRevision
        this.#wantsProgress = revision < wanted
      }
      if (this.#wantsProgress) node.clock.after(CATCH_UP_MS, tell)
    }
    tell()
  }

  /**
   * Closes the stream if this node stays without a leader, as the client requested. The client then tries another
   * node.
   */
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

  /** Reports that a watch could not be created. The stream stays open. */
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

/** Formats an error the way grpc-go prints it, which is how etcd's server reports it. */
function inGo({ code, message }: EtcdError): string {
  const name = statusName(code).replaceAll(/_?([A-Z])([A-Z]*)/g, (_match, first: string, rest: string) => {
    return first + rest.toLowerCase()
  })
  return `rpc error: code = ${name} desc = ${message}`
}

/** Responses larger than this many bytes are fragmented for clients that request it. */
const FRAGMENT_BYTES = 1_500_000

/** Events of at least this many bytes are shared between watches instead of being copied. */
const SHARED_BYTES = 4096

/** A watch is canceled if one revision's changes exceed this size, which only a very large delete can cause. */
const MOST_HELD_BYTES = 128 * 1024 * 1024

/** Values of the `FilterType` enum. */
const NO_PUTS = 0
const NO_DELETIONS = 1

export interface WatcherParts {
  readonly node: EtcdNode
  readonly form: NewsForm<EtcdNews>
  readonly stream: EtcdStream
  /** The watch ID, encoded as a WatchResponse field. */
  readonly id: Uint8Array
  readonly request: WatchCreateRequest
  readonly range: KeyRange
  readonly user: string | undefined
  /** When the client's token expires, in milliseconds since the epoch; Infinity if it has no token. */
  readonly expiresAtMs: number
  /** True if the client has a large backlog. `drained` is called when the watch can continue. */
  readonly isCongested: () => boolean
}

/** The fields of a watch's final response, other than its ID. */
export interface LastWords {
  readonly compact_revision?: number
  readonly cancel_reason?: string
}

/** One watch on a stream. */
export class Watcher implements WatchSink<EtcdNews> {
  readonly user: string | undefined
  readonly #parts: WatcherParts
  /** Called when the server ends the watch: with the final response, or with nothing if the whole stream must end. */
  readonly #over: (last?: LastWords) => void
  #watch: OpenWatch | undefined
  /** Buffered events of an incomplete revision. etcd clients get all changes of a revision in one response. */
  #held: Uint8Array[] = []
  #heldBytes = 0
  #sentUpTo: number
  #isOver = false
  readonly #takesAll: boolean
  /** True if nothing has been sent since the last progress interval. */
  #isQuiet = false

  constructor(parts: WatcherParts, over: (last?: LastWords) => void) {
    this.#parts = parts
    this.#over = over
    this.user = parts.user
    this.#takesAll = parts.request.filters.length === 0
    const start = uint(parts.request.start_revision)
    this.#sentUpTo = start === 0 ? parts.node.revision : start - 1
  }

  /** Starts the watch. */
  open(): void {
    const { node, form, request, range } = this.#parts
    const { prev_kv: previous } = request
    this.#watch = node.replica.watches.open({ ...range, revision: this.#sentUpTo + 1, previous }, this, form)
  }

  /** The revision up to which all changes have been sent. */
  get revision(): number {
    const { revision } = this.#parts.node.replica.machine
    return this.#watch?.isLive ? revision : Math.min(this.#sentUpTo, revision)
  }

  /** True if the watch starts beyond the next revision. */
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

  /** Sends a progress notification if the watch is idle and the client requested them. */
  tellProgress(): void {
    if (!this.#parts.request.progress_notify) return
    if (this.#isQuiet && this.#watch?.isLive && !this.beginsLater) this.#respond([], this.revision)
    this.#isQuiet = true
  }

  // ---- sending to the client ----

  get connection(): unknown {
    return this.#parts.stream.connection
  }

  get congested(): boolean {
    return this.#parts.isCongested()
  }

  send({ revision, events, error, response, unfinished }: EtcdNews): void {
    const { expiresAtMs, id, request, stream } = this.#parts
    // The client will reconnect with a new token. Deferred, because the caller is iterating over all watches.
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
      // The common case: the response was encoded once for all watches, and only needs the ID.
      this.#sentUpTo = revision
      this.#isQuiet = false
      stream.send([id, response])
      return
    }
    const wanted = events.filter(({ isDeletion }) => !filters.includes(isDeletion ? NO_DELETIONS : NO_PUTS))
    const more = this.#takesAll ? unfinished : joined(wanted.filter((event) => event.revision > revision))
    // Buffered events belong to the revision after the last one sent.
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
    // Report it as a compaction, so that the client rereads everything.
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

/** Returns the index just past the last event that fits in the fragment starting at `from`. */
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

/** A batch of events for etcd watches, encoded once for all watches of the same range. */
export interface EtcdNews {
  /** This batch completes all revisions up to this one. */
  readonly revision: number
  readonly events: readonly EncodedEvent[]
  readonly error: ErrorDetail | undefined
  /** A WatchResponse with all the events but no watch ID. Undefined if the last revision is incomplete. */
  readonly response: Uint8Array | undefined
  /**
   * The concatenated events of the incomplete revision; empty if there is none. One revision can have millions of
   * events, so all watchers share these bytes until it is complete.
   */
  readonly unfinished: Uint8Array
}

/** Creates the format that encodes watch events for etcd clients. */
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

/** Concatenates encoded events. */
export function joined(events: readonly EncodedEvent[]): Uint8Array {
  return events.length === 0 ? NO_BYTES : Buffer.concat(events.map(({ bytes }) => bytes))
}

function encodedEvent({ entry, previous }: WatchEvent): EncodedEvent {
  const { modRevision: revision, version } = entry
  const isDeletion = version === 0
  // A delete event carries only its mod revision.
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
