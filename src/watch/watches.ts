import type { Clock, Timer } from '../common/clock.ts'
import { notInheritedMessage } from '../kv/history/past.ts'
import type { StateMachine } from '../kv/types.ts'
import type { AccessControl } from '../kv/access/access-control.ts'
import { type ErrorDetail, refusal } from '../wire/errors/error-detail.ts'
import type { KeyRange } from '../wire/keys/range.ts'
import { MAX_KEY_FILTER_BYTES, type WatchRequest } from '../wire/keys/watch.ts'
import { WATCH_RESPONSE_FORMAT, type EventFormat, progressMessageFor, formatWithTimes } from './events.ts'
import {
  comparePositions,
  type Delivery,
  type PassMember,
  Pass,
  type Recipients,
  type WatchPosition,
} from './pass.ts'
import { WatchBudget, type WatchOutput } from './budget.ts'
import { WatchQuota } from './quota.ts'
import { NEXT_TURN, type Steps, Task } from './task.ts'
import { Priority, type Scheduler } from '../common/scheduler.ts'
import { partitionPoint } from '../common/binary-search.ts'
import type { CallerIdentity } from '../kv/access/identity.ts'
import { type ErrorHandler, guarded } from '../common/error-handler.ts'
import { StopError } from '../common/errors.ts'

/** A step for live watchers reads about this many bytes. */
const LIVE_STEP_BYTES = 4 * 1024 * 1024
/** The same, for watchers that are catching up. */
const CATCH_UP_STEP_BYTES = 256 * 1024

/** The interval between progress messages to an idle watcher, in milliseconds. */
export const PROGRESS_MS = 2000
/** Multiples of this number (the golden ratio) have evenly spread fractional parts, however many there are. */
const PHASE_STEP = 0.618034

/**
 * The watches that a stale node ends, because it may be missing changes. A watch is `complete` once it has all that the
 * node has. `impatient` means those of the complete ones that need not outlast an outage.
 */
export type WatchesToEnd = 'none' | 'impatient' | 'complete' | 'all'

export interface WatchesDeps {
  /** The current state machine. Installing a snapshot replaces it. */
  readonly state: { readonly machine: StateMachine }
  readonly clock: Clock
  readonly scheduler: Scheduler
  /** The limit for `refusalOf`. Default: none. */
  readonly maxWatches?: number | undefined
  /** The memory for events that clients have not read yet, in bytes. Default: unlimited. */
  readonly maxBytes?: number | undefined
  watchesToEnd(): WatchesToEnd
  /**
   * False if this node lacks the cluster's data or was removed. Watches then end, and their clients move to another
   * node.
   */
  mayServe(): boolean
  /** Called if the state cannot be read. The node must then stop. */
  failed(error: unknown): void
  /** Receives all other errors. Default: `failed` does. */
  readonly onError?: ErrorHandler | undefined
}

/** Decides whether a watcher's credentials still hold. See `CallGuard`. */
export interface WatchGuard {
  /** The caller's identity. It is current while `allows` returns true. */
  readonly user: CallerIdentity
  /** Set once the call must end. */
  readonly refusal: ErrorDetail | undefined
  /** True if the client may have newer credentials than those that were refused. */
  readonly mayReconnect: boolean
  allows(): boolean
}

/** The output stream to a watcher. */
export interface WatchSink<Message = readonly Uint8Array[]> {
  /** Default: the watch is anonymous. */
  readonly guard?: WatchGuard
  /** The connection whose quota the watch counts against. */
  readonly connection?: unknown
  /** True if the client has too much unread data. Sending then pauses. */
  readonly congested: boolean
  /** Absent if the watch has no stream of its own. */
  readonly output?: WatchOutput
  /** True if the client pauses before it reconnects, so that a stale node may end a new watch immediately. */
  readonly backsOff?: boolean
  /** See `Caller.outlastsOutage`. */
  readonly outlastsOutage?: boolean
  send(message: Message): void
  /** Ends the watch, after all messages sent so far. */
  end(): void
}

interface Watcher extends PassMember {
  readonly sink: WatchSink<unknown>
  /** Undefined until it is assigned to a pass, and while it waits for its client, its guard or memory. */
  pass: Pass<Watcher> | undefined
  /** The position of the next change to send, while it is not in a pass. */
  from: WatchPosition
  /** The revision reported in its last message; -1 before the first. */
  told: number
  /** True if it has had no events since the last round of progress messages. */
  isIdle: boolean
  isClosed: boolean
  /** The access control state that it was last checked against. */
  accessControl: AccessControl | undefined
}

/**
 * The watchers on one connection. They get their progress messages together, which takes one socket write instead of
 * one each.
 */
interface ConnectionWatchers {
  readonly watchers: Set<Watcher>
  timer: Timer
}

/** A service's handle on a watch. */
export interface OpenWatch {
  /** True if everything that the node has applied has been sent. */
  readonly isLive: boolean
  /** Call when the client has read some data. */
  drained(): void
  /** Call when the guard has made a decision. */
  recheck(): void
  /** Call when the client is gone. */
  close(): void
}

/**
 * All of a node's watches. Watchers at the same position in the history share a pass over it. A pass that catches up
 * with another merges with it, and eventually with the live pass, which receives changes as they are applied. A
 * watcher whose client stops reading drops out and later resumes from the stored history, so nothing more is
 * buffered for it. If it falls behind the compaction point, it gets an error.
 *
 * Every message states the revision up to which everything has been sent. This travels in the same stream as the
 * events, so it cannot overtake them.
 */
export class Watches {
  readonly #deps: WatchesDeps
  readonly #quota: WatchQuota
  readonly #budget: WatchBudget<Watcher>
  readonly #connections = new Map<unknown, ConnectionWatchers>()
  /** The connections that are due for progress messages. */
  readonly #due = new Set<ConnectionWatchers>()
  #size = 0
  #isClosed = false
  /**
   * Watchers that need to join a pass, or to leave theirs because they are closed. One connection can add many
   * thousands.
   */
  readonly #moving = new Set<Watcher>()
  #live: Pass<Watcher> | undefined
  /** The other passes, ordered by position. Those ahead of the live pass wait for it. */
  readonly #passes: Pass<Watcher>[] = []
  readonly #tasks: Readonly<Record<'live' | 'catchUp' | 'move' | 'access' | 'progress', Task>>
  /** The number of changes that the other passes may read before the one furthest behind continues. */
  #credit = 0
  #otherSteps = 0
  /** The fraction of the interval by which the newest connection's progress messages started early. */
  #phase = 0
  #accessControl: AccessControl
  readonly #formatWithTimes = formatWithTimes(
    (revisions) => this.#deps.state.machine.readTimes({ revisions }).spans,
  )

  constructor(deps: WatchesDeps) {
    this.#deps = deps
    this.#quota = new WatchQuota(deps.maxWatches ?? Infinity)
    this.#budget = new WatchBudget(deps.clock, deps.maxBytes ?? Infinity, (watcher) => this.#drained(watcher))
    this.#accessControl = deps.state.machine.accessControl
    const task = (job: () => Steps, priority: Priority = Priority.Response): Task =>
      new Task(deps.scheduler, priority, job, (error) => this.#recover(error))
    this.#tasks = {
      live: task(() => this.#deliverLive()),
      catchUp: task(() => this.#catchUp(), Priority.Background),
      move: task(() => this.#move()),
      access: task(() => this.#recheckAccess()),
      progress: task(() => this.#sendProgress()),
    }
  }

  get eventBytes(): number {
    return this.#budget.unreadBytes()
  }

  /** The number of watches. */
  get size(): number {
    return this.#size
  }

  /**
   * True while changes that are already compacted are still being delivered live, as after a large delete. They must not
   * be cleaned up until then: a watcher that has kept up must not fail, least of all because of other keys.
   */
  get needsCompactedChanges(): boolean {
    return this.#live !== undefined && this.#live.position.next <= this.#deps.state.machine.compactedRevision
  }

  countsByConnection(): Map<unknown, number> {
    return new Map(Array.from(this.#connections, ([connection, { watchers }]) => [connection, watchers.size]))
  }

  /** Returns why there is no room for another watch on a connection, or undefined if there is. */
  refusalOf(connection: unknown, range: KeyRange): ErrorDetail | undefined {
    return this.#quota.refusalOf(connection, range)
  }

  /**
   * Opens a watch.
   * @param format default: encoded WatchResponse messages
   */
  open(request: WatchRequest, sink: WatchSink): OpenWatch
  open<Message>(request: WatchRequest, sink: WatchSink<Message>, format: EventFormat<Message>): OpenWatch
  open(
    request: WatchRequest,
    sink: WatchSink<unknown>,
    format: EventFormat<unknown> = request.times ? this.#formatWithTimes : WATCH_RESPONSE_FORMAT,
  ): OpenWatch {
    const { machine } = this.#deps.state
    const next = request.revision === 0 ? machine.revision + 1 : request.revision
    const watcher: Watcher = {
      request: retained(request),
      format,
      sink,
      pass: undefined,
      from: { next, offset: 0 },
      told: -1,
      isIdle: true,
      isClosed: false,
      accessControl: undefined,
    }
    this.#watchersOn(sink.connection).add(watcher)
    this.#size++
    this.#quota.count(sink.connection, request, 1)
    if (this.#isClosed || !this.#deps.mayServe() || machine.isUnloaded) this.#end(watcher)
    else if (this.#checkAccess(watcher)) this.#resume(watcher)
    return new WatchHandle(watcher, this.#controls)
  }

  /** Called after entries are applied. */
  applied(): void {
    const { accessControl } = this.#deps.state.machine
    if (accessControl !== this.#accessControl) {
      this.#accessControl = accessControl
      this.#tasks.access.run()
    }
    if (this.#live !== undefined) this.#tasks.live.run()
    else if (this.#passes.length > 0) this.#wakePasses()
  }

  /** Called after a snapshot has replaced the state, or the index was unloaded to make room for one. */
  stateReplaced(): void {
    if (this.#deps.state.machine.isUnloaded) this.#endAll()
    else this.applied()
  }

  /** Ends the watches without waiting for their next progress message. */
  becameStale(): void {
    for (const connection of this.#connections.values()) this.#due.add(connection)
    this.#tasks.progress.schedule()
  }

  /** Ends all watches, including later ones, because the node is stopping. Their clients resume on another node. */
  close(): void {
    this.#isClosed = true
    this.#endAll()
  }

  #endAll(): void {
    for (const watcher of this.#all()) this.#end(watcher)
  }

  /** A pass that failed halfway may have skipped changes, so all watches end. Clients resume after their last event. */
  #recover(error: unknown): void {
    const { onError } = this.#deps
    if (onError === undefined || error instanceof StopError) return this.#deps.failed(error)
    onError(error)
    for (const watcher of this.#all()) {
      this.#remove(watcher)
      guarded(() => watcher.sink.end(), onError)()
    }
  }

  // ---- individual watchers ----

  readonly #controls: WatchControls = {
    isLive: ({ pass, isClosed }) =>
      !isClosed &&
      pass !== undefined &&
      pass === this.#live &&
      pass.sentUpTo >= this.#deps.state.machine.revision,
    drained: (watcher) => this.#drained(watcher),
    recheck: (watcher) => {
      if (this.#checkAccess(watcher)) this.#drained(watcher)
    },
    close: (watcher) => this.#remove(watcher),
  }

  readonly #recipients: Recipients<Watcher> = {
    admits: (watcher, delivery) =>
      !this.#budget.counts(delivery) || (!watcher.sink.congested && this.#budget.admits(watcher, delivery)),
    deliver: (watcher, messages, delivery) => this.#deliver(watcher, messages, delivery),
  }

  #deliver(watcher: Watcher, messages: readonly unknown[] | undefined, delivery: Delivery): void {
    const { sink } = watcher
    const { from, upTo } = delivery
    const isAllowed = this.#checkAccess(watcher)
    if (watcher.isClosed) return
    if (!isAllowed || sink.congested) return this.#stall(watcher, from)
    if (messages === undefined) {
      this.#stall(watcher, from)
      return this.#budget.wait(watcher, delivery)
    }
    watcher.told = upTo
    watcher.isIdle = false
    if (this.#budget.counts(delivery) && sink.output !== undefined)
      this.#budget.hold(watcher, messages, delivery, () => sendAll(sink, messages))
    else sendAll(sink, messages)
  }

  /**
   * Returns true if messages may be sent now. Otherwise the watch is closed, waits for its guard, or is ended here.
   * Clients take an error as final, so they get none if they should reconnect with newer credentials.
   */
  #checkAccess(watcher: Watcher): boolean {
    if (watcher.isClosed) return false
    const { request, sink, format } = watcher
    const { guard } = sink
    let refusal: ErrorDetail | undefined
    if (guard === undefined || guard.allows()) {
      const { accessControl } = this.#deps.state.machine
      if (watcher.accessControl === accessControl) return true
      watcher.accessControl = accessControl
      refusal = accessControl.refusalOf(guard?.user, { read: [request], write: [] })
      if (refusal === undefined) return true
    } else {
      refusal = guard.refusal
      if (refusal === undefined) return false
    }
    if (guard?.mayReconnect !== true) sink.send(format.errorMessage(refusal))
    this.#end(watcher)
    return false
  }

  #stall(watcher: Watcher, from: WatchPosition): void {
    this.#transfer(watcher, undefined)
    watcher.from = from
  }

  #drained(watcher: Watcher): void {
    if (watcher.pass !== undefined || watcher.isClosed || this.#budget.isWaiting(watcher)) return
    if (!watcher.sink.congested && this.#checkAccess(watcher)) this.#resume(watcher)
  }

  #resume(watcher: Watcher): void {
    this.#moving.add(watcher)
    this.#tasks.move.schedule()
  }

  #end(watcher: Watcher): void {
    watcher.sink.end()
    this.#remove(watcher)
  }

  #remove(watcher: Watcher): void {
    if (watcher.isClosed) return
    watcher.isClosed = true
    const { connection } = watcher.sink
    const { watchers, timer } = this.#connections.get(connection)!
    watchers.delete(watcher)
    if (watchers.size === 0) {
      timer.cancel()
      this.#connections.delete(connection)
    }
    this.#size--
    this.#budget.remove(watcher)
    this.#quota.count(connection, watcher.request, -1)
    this.#resume(watcher)
  }

  #transfer(watcher: Watcher, to: Pass<Watcher> | undefined): void {
    const { pass } = watcher
    watcher.pass = to
    to?.join(watcher)
    pass?.leave(watcher)
    if (pass?.size !== 0) return
    if (pass !== this.#live) return this.#removePass(pass)
    this.#live = undefined
    this.#wakePasses()
  }

  *#move(): Steps {
    for (const watcher of this.#moving) {
      this.#moving.delete(watcher)
      if (watcher.isClosed) this.#transfer(watcher, undefined)
      else if (watcher.pass === undefined) this.#assignPass(watcher)
      yield
    }
  }

  #assignPass(watcher: Watcher): void {
    const { from } = watcher
    if (watcher.sink.backsOff === true && this.#hasAllOfStaleNode(watcher, from)) return this.#end(watcher)
    if (
      comparePositions(from, this.#head) === 0 &&
      lostChanges(from.next, this.#deps.state.machine) === undefined
    )
      return this.#goLive(watcher, progressMessageFor(from.next - 1))
    this.#transfer(watcher, this.#passAt(from) ?? this.#addPass(new Pass(from)))
    this.#wakePasses()
  }

  /** A stale node still serves its history, like a stale read. */
  #hasAllOfStaleNode({ sink }: Watcher, position: WatchPosition): boolean {
    const toEnd = this.#deps.watchesToEnd()
    if (toEnd === 'none' || (toEnd === 'impatient' && sink.outlastsOutage === true)) return false
    return comparePositions(position, this.#head) >= 0
  }

  #mustMove(watcher: Watcher, { position }: Pass<Watcher>): boolean {
    return this.#deps.watchesToEnd() === 'all' || this.#hasAllOfStaleNode(watcher, position)
  }

  // ---- the live pass ----

  /** The position at which a watcher can become live. */
  get #head(): WatchPosition {
    return this.#live?.position ?? { next: this.#deps.state.machine.revision + 1, offset: 0 }
  }

  /** Moves a watcher that has reached the head to the live pass, and sends it a progress message if needed. */
  #goLive(watcher: Watcher, progressMessage: (format: EventFormat<unknown>) => unknown): void {
    const head = this.#head
    if (this.#live === undefined) {
      this.#live = new Pass(head)
      // Seek now, because the next entries may both make changes and compact them.
      this.#live.seek(this.#deps.state.machine)
    }
    this.#transfer(watcher, this.#live)
    if (watcher.told < head.next - 1)
      this.#deliver(watcher, [progressMessage(watcher.format)], {
        from: head,
        upTo: head.next - 1,
        bytes: 0,
        isPartial: false,
      })
  }

  *#deliverLive(): Steps {
    while (this.#live !== undefined) {
      const live = this.#live
      const { machine } = this.#deps.state
      const { next } = live.position
      // A standby's new copy skips changes.
      const mayBeLost = next <= machine.archiveAndStandby.sparseUpTo
      if (!live.isReading(machine) || (mayBeLost && next <= machine.compactedRevision)) {
        this.#live = undefined
        this.#addPass(live)
      } else if (next <= machine.revision) {
        yield* live.step(machine, { maxBytes: LIVE_STEP_BYTES }, this.#recipients)
        if (live.position.next > this.#deps.state.machine.revision) continue
        this.#wakePasses()
        yield NEXT_TURN
      } else break
    }
    this.#wakePasses()
  }

  // ---- passes that are behind ----

  #wakePasses(): void {
    const first = this.#passes[0]
    if (first !== undefined && comparePositions(first.position, this.#head) <= 0)
      this.#tasks.catchUp.schedule()
  }

  *#catchUp(): Steps {
    for (let pass = this.#nextPass(); pass !== undefined; pass = this.#nextPass()) {
      const isFurthestBehind = pass === this.#passes[0]
      this.#removePass(pass)
      const other = this.#passAt(pass.position)
      if (other !== undefined) {
        this.#removePass(other)
        const [small, large] = pass.size < other.size ? [pass, other] : [other, pass]
        for (const watcher of small.watchers()) yield this.#transfer(watcher, large)
        pass = large
      }
      const { changesRead } = pass
      yield* this.#advance(pass)
      const cost = Math.max(1, pass.changesRead - changesRead)
      this.#credit = isFurthestBehind ? Math.min(this.#credit, 0) + cost : this.#credit - cost
      if (pass.size > 0) this.#addPass(pass)
      yield true
    }
  }

  /**
   * The pass furthest behind gets half of the reads, and absorbs the others as it advances. So all passes together
   * cost at most about two scans of the history. The other half alternates between the pass that is closest to done
   * and each pass in rotation.
   */
  #nextPass(): Pass<Watcher> | undefined {
    const { next, offset } = this.#head
    const ready = this.#indexOf({ next, offset: offset + 1 })
    if (ready === 0) return undefined
    if (this.#credit <= 0) return this.#passes[0]
    const step = this.#otherSteps++
    return this.#passes[step % 2 === 0 ? ready - 1 : (step >>> 1) % ready]
  }

  /** Takes one step, and makes the watchers live if they have reached the head. */
  *#advance(pass: Pass<Watcher>): Steps {
    const { machine } = this.#deps.state
    const { next } = pass.position
    const lost = lostChanges(next, machine)
    if (lost !== undefined) {
      for (const watcher of pass.watchers()) {
        if (this.#checkAccess(watcher)) {
          watcher.sink.send(watcher.format.errorMessage(lost))
          this.#end(watcher)
        }
        yield this.#stall(watcher, pass.position)
      }
      return
    }
    if (comparePositions(pass.position, this.#head) < 0) {
      const ahead = this.#passes[this.#indexOf({ next: next + 1, offset: 0 })]
      const before = Math.min(
        ahead?.position.next ?? Infinity,
        this.#tasks.live.isRunning ? this.#head.next : Infinity,
      )
      const first = machine.compactedRevision > 0 ? machine.compactedRevision + 1 : 0
      yield* pass.step(machine, { maxBytes: CATCH_UP_STEP_BYTES, before, first }, this.#recipients)
    }
    const progressMessage = progressMessageFor(pass.position.next - 1)
    for (const watcher of pass.watchers()) {
      // The head can move at every yield.
      if (comparePositions(pass.position, this.#head) !== 0) return
      yield this.#goLive(watcher, progressMessage)
    }
  }

  /** The index of the first pass at or after a position. */
  #indexOf(position: WatchPosition): number {
    return partitionPoint(
      this.#passes.length,
      (i) => comparePositions(this.#passes[i]!.position, position) < 0,
    )
  }

  #passAt(position: WatchPosition): Pass<Watcher> | undefined {
    const pass = this.#passes[this.#indexOf(position)]
    return pass !== undefined && comparePositions(pass.position, position) === 0 ? pass : undefined
  }

  #addPass(pass: Pass<Watcher>): Pass<Watcher> {
    this.#passes.splice(this.#indexOf(pass.position), 0, pass)
    return pass
  }

  #removePass(pass: Pass<Watcher>): void {
    const passes = this.#passes
    for (let at = this.#indexOf(pass.position); passes[at]?.position.next === pass.position.next; at++)
      if (passes[at] === pass) return void passes.splice(at, 1)
  }

  // ---- sweeps over all watchers ----

  *#all(): Generator<Watcher> {
    for (const { watchers } of this.#connections.values()) yield* watchers
  }

  /** Ends the watches that have lost their permission. Until the sweep reaches a watch, `#deliver` checks it. */
  *#recheckAccess(): Steps {
    for (const watcher of this.#all()) yield void this.#checkAccess(watcher)
  }

  /**
   * Returns a connection's watchers, and starts its timer if it has none yet. The timers are staggered, so that events
   * do not wait behind a burst of progress messages, even if all clients connected simultaneously.
   */
  #watchersOn(connection: unknown): Set<Watcher> {
    const known = this.#connections.get(connection)
    if (known !== undefined) return known.watchers
    const { clock } = this.#deps
    const tick = (): void => {
      added.timer = clock.after(PROGRESS_MS, tick)
      if (!this.#deps.mayServe()) for (const watcher of added.watchers) this.#end(watcher)
      this.#due.add(added)
      this.#tasks.progress.run()
    }
    this.#phase = this.#connections.size === 0 ? 0 : (this.#phase + PHASE_STEP) % 1
    const delayMs = Math.ceil(PROGRESS_MS * (1 - this.#phase))
    const added: ConnectionWatchers = { watchers: new Set(), timer: clock.after(delayMs, tick) }
    this.#connections.set(connection, added)
    return added.watchers
  }

  /** Sends progress messages to idle watchers. A stale node ends their watches instead. */
  *#sendProgress(): Steps {
    let last = { revision: 0, messageIn: progressMessageFor(0) }
    for (const connection of this.#due) {
      this.#due.delete(connection)
      for (const watcher of connection.watchers) {
        const { pass, sink, isIdle } = watcher
        // The client may always have other responses queued. That must not stall a watch forever.
        if (pass === undefined && !this.#budget.isWaiting(watcher)) this.#drained(watcher)
        else if (pass !== undefined && this.#mustMove(watcher, pass)) this.#end(watcher)
        else if (this.#checkAccess(watcher)) {
          watcher.isIdle = true
          const sentUpTo = pass?.sentUpTo ?? watcher.from.next - 1
          const revision = Math.max(watcher.told, Math.min(sentUpTo, this.#deps.state.machine.revision))
          if (revision !== last.revision) last = { revision, messageIn: progressMessageFor(revision) }
          if (isIdle && !sink.congested) sink.send(last.messageIn(watcher.format))
        }
        yield
      }
    }
  }
}

/** Copies the bytes, because a view would keep its whole message or pool alive. */
function retained({ from, to, revision, previous, keyFilter }: WatchRequest): WatchRequest {
  const request = { from: new Uint8Array(from), to: to && new Uint8Array(to), revision, previous }
  const hasFilter =
    keyFilter !== undefined && keyFilter.length > 0 && keyFilter.length <= MAX_KEY_FILTER_BYTES
  return hasFilter ? { ...request, keyFilter: new Uint8Array(keyFilter) } : request
}

function sendAll(sink: WatchSink<unknown>, messages: readonly unknown[]): void {
  for (const message of messages) sink.send(message)
}

interface WatchControls {
  isLive(watcher: Watcher): boolean
  drained(watcher: Watcher): void
  recheck(watcher: Watcher): void
  close(watcher: Watcher): void
}

/** A class, because an object with closures and a getter takes several hundred bytes per watch. */
class WatchHandle implements OpenWatch {
  readonly #watcher: Watcher
  readonly #controls: WatchControls

  constructor(watcher: Watcher, controls: WatchControls) {
    this.#watcher = watcher
    this.#controls = controls
  }

  get isLive(): boolean {
    return this.#controls.isLive(this.#watcher)
  }

  drained(): void {
    this.#controls.drained(this.#watcher)
  }

  recheck(): void {
    this.#controls.recheck(this.#watcher)
  }

  close(): void {
    this.#controls.close(this.#watcher)
  }
}

/**
 * Returns why a watch cannot get all changes starting at a revision, or undefined if it can.
 *
 * A watch starts after the last revision that its client has seen. So a client that starts right after the last
 * inherited revision has seen nothing else and misses nothing: its watch continues across the gap. A client that
 * starts later has seen changes in the old cluster that were not inherited. The end of the gap is also a valid start,
 * because that is where the error sends clients.
 *
 * One case cannot be detected: `recover --force-new-cluster` inherits a directory's whole log. If its last entries
 * were never committed, a client may have seen different changes at the same revisions.
 */
function lostChanges(next: number, { compactedRevision, lineage }: StateMachine): ErrorDetail | undefined {
  const isCompacted = next <= compactedRevision
  const isInherited = lineage.beyondGap(next) === next || lineage.beyondGap(next - 1) === next - 1
  if (!isCompacted && isInherited) return undefined
  const oldestRevision = lineage.beyondGap(isCompacted ? compactedRevision + 1 : next)
  const compacted = `revision ${next} has been compacted: the oldest revision that can be watched is ${oldestRevision}`
  const message = isInherited ? compacted : notInheritedMessage(next, oldestRevision)
  return { ...refusal('COMPACTED', message), oldestRevision }
}
