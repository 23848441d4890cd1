import { type Timer, sleep } from '../../common/clock.ts'
import type { IncomingListener } from '../../rpc/message-stream.ts'
import { needsLeader } from '../../rpc/caller-headers.ts'
import { ErrorCode } from '../../rpc/http2/frames.ts'
import { sizeOf } from '../../rpc/message-framing.ts'
import type { WatchOutput } from '../../watch/budget.ts'
import { status, statusName } from '../../rpc/status.ts'
import { Priority, type Scheduler } from '../../common/scheduler.ts'
import type { CallGuard, CallGuards } from '../../requests/call-guard.ts'
import { NO_LEADER_TIMEOUTS } from '../../requests/resender.ts'
import { errorOf, errors, EtcdError } from './errors.ts'
import type { WatchCreateRequest, WatchRequest, Method } from './messages.ts'
import type { EtcdNode } from './node.ts'
import { keyRangeOf, uint } from './kv/ranges.ts'
import { hasCredentials } from './store.ts'
import { encodeResponse, statusOf, type EtcdStream, decodeRequest } from './calls.ts'
import type { EventFormat } from '../../watch/events.ts'
import type { OpenWatch, WatchSink } from '../../watch/watches.ts'
import { Writer } from '../../wire/encoding/protobuf.ts'
import type { KeyRange } from '../../wire/keys/range.ts'
import type { Admission } from '../../requests/admission.ts'
import type { CallerIdentity } from '../../kv/access/identity.ts'
import { type EtcdEventBatch, type EventRun, splitEvents } from './watch-events.ts'

/** The watch ID that means no watch, or every watch on the stream. */
const NO_ID = '-1'

/** Interval between progress notifications for idle watches that request them, in milliseconds. */
const PROGRESS_INTERVAL_MS = 5000
/**
 * A progress request waits until all watches on the stream have caught up. This is the polling interval, in
 * milliseconds.
 */
const CATCH_UP_POLL_MS = 20
const LEADER_CHECK_MS = 500

/** A stale node refuses a watch only after this many milliseconds, because most clients try again immediately. */
const REFUSAL_DELAY_MS = 1000

/** Delivery to a stream's watches pauses while more than this many bytes are unsent. */
const MAX_UNSENT_BYTES = 4 * 1024 * 1024

/** A stream is paused while this many requests, or this many bytes of requests, are queued. */
const MAX_WAITING_REQUESTS = 64
const MAX_WAITING_BYTES = 64 * 1024

/** When a stream ends, its watches are closed in batches of this size. */
const CLOSE_BATCH_SIZE = 256

/**
 * How long a stream pauses after a watch is rejected for lack of capacity, so that the client cannot retry at full
 * speed.
 */
const FULL_DELAY_MS = 2

export interface WatchStreamDeps {
  /** Requests are handled after the turn in which they arrive, so they need their own turns. */
  readonly scheduler: Scheduler
  readonly admission: Admission
  readonly node: EtcdNode
  readonly guards: CallGuards
  readonly method: Method
  readonly format: EventFormat<EtcdEventBatch>
}

/** `Watch.Watch`: any number of watches on one stream. */
export class WatchStream implements IncomingListener {
  readonly #deps: WatchStreamDeps
  readonly #stream: EtcdStream
  readonly #watcherDeps: WatcherDeps
  readonly #watchers = new Map<string, Watcher>()
  /** Shared by the stream's watches. Undefined before the first. */
  #guard: CallGuard | undefined
  #nextId = 0
  #isClosed = false
  /** Requests are handled sequentially, because authenticating the caller is asynchronous. */
  #requestQueue: Promise<void> = Promise.resolve()
  #waiting = 0
  #waitingBytes = 0
  #wantsProgress = false
  /** The store revision at the time of the most recent progress request. */
  #wantedRevision = 0
  /** True if a watch has seen congestion since the watches were last resumed. */
  #wasCongested = false
  #timers: Timer[] = []

  constructor(deps: WatchStreamDeps, stream: EtcdStream) {
    this.#deps = deps
    this.#stream = stream
    this.#watcherDeps = {
      node: deps.node,
      method: deps.method,
      stream,
      isCongested: this.#isCongested,
      evict: () => {
        this.closed()
        // etcd's client reconnects after this code, but not after a cancellation.
        stream.abort(ErrorCode.InternalError)
      },
      onEnd: (id, cancellation) => {
        this.#watchers.delete(id)
        if (this.#isClosed) return
        if (cancellation === undefined) this.#move()
        else this.#send({ watch_id: id, canceled: true, ...cancellation }, 0)
      },
    }
    // Clients wait for the response headers before sending requests.
    stream.sendHeaders()
    this.#every(PROGRESS_INTERVAL_MS, () => {
      for (const watcher of this.#watchers.values()) watcher.notifyProgress()
    })
    if (needsLeader(stream.context.headers)) this.#requireLeader()
  }

  message(bytes: Uint8Array): void {
    this.#waiting++
    this.#waitingBytes += bytes.length
    const isBusy = this.#waiting >= MAX_WAITING_REQUESTS || this.#waitingBytes >= MAX_WAITING_BYTES
    // Every request produces a response, so stop reading while congested.
    if (this.#isCongested() || isBusy) this.#stream.pause()
    this.#requestQueue = this.#requestQueue.then(async () => {
      await this.#handle(bytes).catch((error: unknown) => this.#fail(error))
      this.#waitingBytes -= bytes.length
      if (--this.#waiting === 0 && !this.#isCongested()) this.#stream.resume()
    })
  }

  left(): void {
    this.backlogDrained()
  }

  backlogDrained(): void {
    // Return early if possible: this is called often, and there may be thousands of watches.
    if (!this.#wasCongested || this.#isCongested()) return
    this.#wasCongested = false
    if (this.#waiting === 0) this.#stream.resume()
    for (const watcher of this.#watchers.values()) watcher.drained()
  }

  readonly #isCongested = (): boolean => {
    const isCongested = this.#stream.unsentBytes > MAX_UNSENT_BYTES || this.#stream.congested
    if (isCongested) this.#wasCongested = true
    return isCongested
  }

  /** The client has finished sending requests, but is still reading. */
  ended(): void {}

  closed(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const timer of this.#timers) timer.cancel()
    this.#guard?.close()
    // Deferred, because this may be called while a change is being delivered.
    queueMicrotask(() => void this.#closeWatchers().catch((error) => this.#fail(error)))
  }

  async #closeWatchers(): Promise<void> {
    const rest = this.#watchers.values()
    const closeSome = (): boolean => {
      for (let count = 0; count < CLOSE_BATCH_SIZE; count++) {
        const { done, value } = rest.next()
        if (done === true) return false
        value.close()
      }
      return true
    }
    // Even the first batch needs a turn, because thousands of streams can end simultaneously.
    for (let hasMore = true; hasMore;)
      hasMore = await this.#deps.scheduler.result(
        Priority.Background,
        this.#stream.account ?? this.#stream.connection,
        closeSome,
      )
    this.#watchers.clear()
  }

  async #handle(bytes: Uint8Array): Promise<void> {
    if (this.#isClosed) return
    const { admission, node, method, scheduler } = this.#deps
    const connection = this.#stream.account ?? this.#stream.connection
    const isBulk = this.#waiting > 1
    const step = <Result>(work: () => Result): Promise<Result> =>
      isBulk
        ? scheduler.bulkResult(Priority.Input, connection, work)
        : scheduler.result(Priority.Input, connection, work)
    const create = await step(() => {
      const request = decodeRequest<WatchRequest>(method, bytes)
      if (request.cancel_request && !request.create_request) this.#cancel(request.cancel_request.watch_id)
      else if (request.progress_request && !request.create_request) this.#requestProgress()
      return request.create_request
    })
    if (!create) return
    await node.whenServing(needsLeader(this.#stream.context.headers) ? errors.noLeader : errors.stopped)
    node.store.touchToken(this.#stream)
    const { user } = await admission.admit(this.#stream, 'read', 0, () => !this.#isClosed)
    const last = uint(create.start_revision) - 1
    if (last > node.replica.machine.revision && !(await this.#mayConfirm(create, last))) return this.#move()
    await step(() => this.#create(create, user))
  }

  /**
   * Decides about a watch that starts beyond this node's next revision. etcd3 for Node.js resumes after the revision of
   * any response, so the confirmation may have one before `last` only if the cluster has not got there either.
   */
  async #mayConfirm({ key }: WatchCreateRequest, last: number): Promise<boolean> {
    const { node } = this.#deps
    const { replica } = node
    if (replica.isStale) return replica.waits.until(() => replica.machine.revision >= last, REFUSAL_DELAY_MS)
    if (last <= node.revision) return true
    const { account, address, authorization, context, peerName } = this.#stream
    const caller = { account, address, authorization, peerName, needsLeader: needsLeader(context.headers) }
    try {
      node.report(await node.clusterRevision(key, caller))
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error
      // Any other error is about the request, and gets its usual response.
      return error.code !== status.UNAVAILABLE
    }
    return true
  }

  #create(request: WatchCreateRequest, user: CallerIdentity): Promise<void> | void {
    const { node, format } = this.#deps
    const range = keyRangeOf(request.key.length > 0 ? request : { ...request, key: Buffer.alloc(1) })
    if (this.#isClosed) return
    const refusal = node.replica.machine.accessControl.refusalOf(user, { read: [range], write: [] })
    if (refusal !== undefined)
      return this.#refuse(formatGoError(errorOf(refusal, hasCredentials(this.#stream))))
    if (request.start_revision.startsWith('-')) return this.#refuse(errors.compacted.message)
    if (range.to !== undefined && Buffer.compare(range.from, range.to) >= 0)
      return this.#refuse('mvcc: watcher range is empty')
    if (this.#watchers.has(request.watch_id) && request.watch_id !== '0')
      return this.#refuse('mvcc: duplicate watch ID provided on the WatchStream')
    const full = node.replica.watches.refusalOf(this.#stream.connection, range)
    if (full !== undefined) {
      this.#refuse(full.message)
      return sleep(node.clock, FULL_DELAY_MS)
    }
    const id = request.watch_id === '0' ? this.#allocateId() : request.watch_id
    const watcher = new Watcher(this.#watcherDeps, id, request, this.#currentGuard())
    this.#watchers.set(id, watcher)
    watcher.open(range, request.prev_kv, format)
  }

  /** The stream outlives a refusal of its credentials, which may become valid later. */
  #currentGuard(): CallGuard {
    if (this.#guard !== undefined && this.#guard.refusal === undefined) return this.#guard
    const guard = this.#deps.guards.open(this.#stream, 'watch')
    guard.onDecision = () => {
      if (this.#isClosed) return
      // etcd's client resumes its watches after UNAVAILABLE, but gives up after UNAUTHENTICATED.
      if (guard.mayReconnect) this.#fail(errors.stopped)
      else for (const watcher of this.#watchers.values()) watcher.drained()
    }
    return (this.#guard = guard)
  }

  #allocateId(): string {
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
  #requestProgress(): void {
    const { node } = this.#deps
    let wanted = node.revision
    this.#wantedRevision = wanted
    if (this.#wantsProgress || this.#watchers.size === 0) return
    this.#wantsProgress = true
    const reportProgress = (): void => {
      if (this.#isClosed) return
      let revision = Infinity
      for (const watcher of this.#watchers.values()) {
        if (watcher.startsInFuture) {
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
      if (this.#wantsProgress) node.clock.after(CATCH_UP_POLL_MS, reportProgress)
    }
    reportProgress()
  }

  /**
   * Closes the stream if this node stays without a leader, as the client requested. The client then tries another
   * node.
   */
  #requireLeader(): void {
    const { node } = this.#deps
    let leaderlessSince: number | undefined
    this.#every(LEADER_CHECK_MS, () => {
      const now = node.clock.now()
      leaderlessSince = node.replica.status.leader === undefined ? (leaderlessSince ?? now) : undefined
      if (leaderlessSince !== undefined && now - leaderlessSince >= NO_LEADER_TIMEOUTS * node.deps.electionMs)
        this.#move(errors.noLeader)
    })
  }

  /** Ends the stream, so that its watches resume at another node. */
  #move(reason = this.#reasonToMove()): void {
    this.#stream.account?.markUnserved()
    this.#fail(reason)
  }

  /** etcd's client gives up a watch after `no leader`, so only a client that has requested that error gets it. */
  #reasonToMove(): EtcdError {
    const { replica } = this.#deps.node
    const lacksLeader = replica.isStale && replica.status.leader === undefined
    return lacksLeader && needsLeader(this.#stream.context.headers) ? errors.noLeader : errors.stopped
  }

  #every(milliseconds: number, run: () => void): void {
    const slot = this.#timers.length
    const schedule = (): void => {
      this.#timers[slot] = this.#deps.node.clock.after(milliseconds, () => {
        run()
        if (!this.#isClosed) schedule()
      })
    }
    schedule()
  }

  /** Reports that a watch could not be created. The stream stays open. */
  #refuse(reason: string): void {
    this.#send({ watch_id: NO_ID, created: true, canceled: true, cancel_reason: reason })
  }

  #send(response: object, revision?: number): void {
    const { node, method } = this.#deps
    this.#stream.send(encodeResponse(method, { header: node.header(revision), ...response }))
  }

  #fail(error: unknown): void {
    this.closed()
    this.#stream.finish(statusOf(error))
  }
}

/** Formats an error the way grpc-go prints it, which is how etcd's server reports it. */
function formatGoError({ code, message }: EtcdError): string {
  const name = statusName(code).replaceAll(/_?([A-Z])([A-Z]*)/g, (_match, first: string, rest: string) => {
    return first + rest.toLowerCase()
  })
  return `rpc error: code = ${name} desc = ${message}`
}

/** Responses larger than this many bytes are fragmented for clients that request it. */
const FRAGMENT_BYTES = 1_500_000

/**
 * A watch is canceled if one revision's changes exceed this size, or less on a small node. Fragments cannot be sent any
 * earlier: etcd's client drops them if another response on the stream comes between them.
 */
const MAX_BUFFERED_BYTES = 128 * 1024 * 1024

/** What the watches of a stream share. */
export interface WatcherDeps {
  readonly node: EtcdNode
  readonly method: Method
  readonly stream: EtcdStream
  /** True if the client has a large backlog. `drained` is called when the watch can continue. */
  readonly isCongested: () => boolean
  readonly evict: () => void
  /** Called when the server ends a watch: with the final response, or with nothing if the whole stream must end. */
  readonly onEnd: (id: string, cancellation?: WatchCancellation) => void
}

/** The fields of a watch's final response, other than its ID. */
export interface WatchCancellation {
  readonly compact_revision?: number
  readonly cancel_reason?: string
}

/** One watch on a stream. */
export class Watcher implements WatchSink<EtcdEventBatch>, WatchOutput {
  readonly guard: CallGuard
  readonly #deps: WatcherDeps
  readonly #id: string
  /** The watch ID, encoded as a WatchResponse field. */
  readonly #idField: Uint8Array
  /** Undefined if there are none. */
  readonly #filters: readonly number[] | undefined
  readonly #wantsProgress: boolean
  readonly #wantsFragments: boolean
  #watch: OpenWatch | undefined
  /** Buffered events of an incomplete revision. etcd clients get all changes of a revision in one response. */
  #buffered: EventRun[] = []
  #bufferedBytes = 0
  #sentUpTo: number
  #hasEnded = false
  /** True if nothing has been sent since the last progress interval. */
  #isIdle = false

  /** @param request not retained, because a node may have a million watches */
  constructor(deps: WatcherDeps, id: string, request: WatchCreateRequest, guard: CallGuard) {
    this.#deps = deps
    this.#id = id
    this.#idField = new Uint8Array(deps.method.responseSerialize(id === '0' ? {} : { watch_id: id }))
    this.#filters = request.filters.length === 0 ? undefined : request.filters
    this.#wantsProgress = request.progress_notify
    this.#wantsFragments = request.fragment
    this.guard = guard
    const start = uint(request.start_revision)
    this.#sentUpTo = start === 0 ? deps.node.revision : start - 1
  }

  /** Confirms the watch to the client, and starts it. */
  open({ from, to }: KeyRange, previous: boolean, format: EventFormat<EtcdEventBatch>): void {
    const { node, stream } = this.#deps
    const created = new Writer(64)
    // A client that resumed after a later revision would miss the changes that this node has yet to apply.
    const revision = Math.min(node.revision, Math.max(node.replica.machine.revision, this.#sentUpTo))
    node.writeHeader(created, revision)
    created.raw(this.#idField)
    created.bool(3, true)
    stream.send(created.finish())
    this.#watch = node.replica.watches.open(
      { from, to, revision: this.#sentUpTo + 1, previous },
      this,
      format,
    )
  }

  /** The revision up to which all changes have been sent. */
  get revision(): number {
    const { revision } = this.#deps.node.replica.machine
    return this.#watch?.isLive ? revision : Math.min(this.#sentUpTo, revision)
  }

  /** True if the watch starts beyond the next revision. */
  get startsInFuture(): boolean {
    return this.#sentUpTo > this.#deps.node.revision
  }

  drained(): void {
    this.#watch?.drained()
  }

  close(): void {
    this.#hasEnded = true
    this.#watch?.close()
  }

  /** Sends a progress notification if the watch is idle and the client requested them. */
  notifyProgress(): void {
    if (!this.#wantsProgress) return
    if (this.#isIdle && this.#watch?.isLive && !this.startsInFuture) this.#respond([], this.revision)
    this.#isIdle = true
  }

  // ---- sending to the client ----

  get connection(): unknown {
    return this.#deps.stream.connection
  }

  get outlastsOutage(): boolean {
    return this.#deps.stream.outlastsOutage === true
  }

  get congested(): boolean {
    return this.#deps.isCongested()
  }

  get output(): WatchOutput {
    return this
  }

  get sentBytes(): number {
    return this.#deps.stream.sentBytes
  }

  get unsentBytes(): number {
    return this.#deps.stream.unsentBytes
  }

  get progress(): number | undefined {
    return this.#deps.stream.progress
  }

  get isBuffering(): boolean {
    return this.#buffered.length > 0
  }

  evict(): void {
    this.#deps.evict()
  }

  send(batch: EtcdEventBatch): void {
    const { revision, events, error, header, body } = batch
    if (this.#hasEnded) return
    if (error !== undefined) {
      const { code, message: reason, oldestRevision = 1 } = error
      this.#end(code === 'COMPACTED' ? { compact_revision: oldestRevision } : { cancel_reason: reason })
      return
    }
    if (events.length === 0 && this.#buffered.length === 0) {
      // Only progress, which every idle watch gets every few seconds.
      this.#sentUpTo = Math.max(this.#sentUpTo, revision)
      return
    }
    const filters = this.#filters
    const last = events.at(-1)
    const isWhole = last !== undefined && last.revision <= revision && last.end <= FRAGMENT_BYTES
    if (isWhole && filters === undefined && this.#buffered.length === 0) {
      // The common case: the response was encoded once for all watches, and only needs the ID.
      this.#sentUpTo = revision
      this.#isIdle = false
      this.#deps.stream.send([header, this.#idField, ...body])
      return
    }
    const { complete, incomplete } = splitEvents(batch, filters)
    // Buffered events belong to the revision after the last one sent.
    if (revision > this.#sentUpTo) {
      const all = [...this.#buffered, ...complete]
      this.#buffered = []
      this.#bufferedBytes = 0
      this.#sentUpTo = revision
      if (all.length > 0) this.#respond(all, revision)
    }
    if (incomplete.length === 0) return
    this.#buffered.push(...incomplete)
    this.#bufferedBytes += sizeOf(incomplete.flat())
    if (this.#bufferedBytes <= Math.min(MAX_BUFFERED_BYTES, this.#deps.node.budget.maxResponseBytes / 2))
      return
    // Report it as a compaction, so that the client rereads everything.
    const next = events.at(-1)!.revision + 1
    this.#end({ compact_revision: next })
  }

  end(): void {
    this.#end()
  }

  #end(cancellation?: WatchCancellation): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#watch?.close()
    this.#deps.onEnd(this.#id, cancellation)
  }

  #respond(events: readonly EventRun[], revision: number): void {
    this.#isIdle = false
    for (let from = 0, to: number; ; from = to) {
      to = this.#wantsFragments ? endOfFragment(events, from) : events.length
      this.#sendFragment(events.slice(from, to), revision, to < events.length)
      if (to >= events.length) return
    }
  }

  #sendFragment(events: readonly EventRun[], revision: number, isFragment: boolean): void {
    const { node, stream } = this.#deps
    const writer = new Writer(64)
    node.writeHeader(writer, revision)
    writer.raw(this.#idField)
    writer.optionalBool(7, isFragment)
    stream.send([writer.finish(), ...events.flat()])
  }
}

/** Returns the index just past the last event that fits in the fragment starting at `from`. */
function endOfFragment(events: readonly EventRun[], from: number): number {
  let size = 0
  for (let at = from; at < events.length; at++) {
    size += sizeOf(events[at]!)
    if (size > FRAGMENT_BYTES && at > from) return at
  }
  return events.length
}
