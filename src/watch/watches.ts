import type { Clock, Timer } from '../clock.ts'
import { notInherited } from '../kv/history/past.ts'
import type { StateMachine } from '../kv/types.ts'
import type { Rights } from '../kv/rights.ts'
import { type ErrorDetail, refusal } from '../wire/error-detail.ts'
import type { KeyRange } from '../wire/range.ts'
import type { WatchRequest } from '../wire/watch.ts'
import { ENCODED_NEWS, type NewsForm, progress } from './events.ts'
import { comparePlaces, type Deliver, type Member, Pass, type WatchPlace } from './pass.ts'
import { WatchQuota } from './quota.ts'
import { NEXT_TURN, type Steps, Task } from './task.ts'

/** A step of the live watchers reads about this many bytes. More than that is new only after a large deletion. */
const LIVE_STEP_BYTES = 4 * 1024 * 1024
/** The same for watchers that are behind. */
const CATCH_UP_STEP_BYTES = 256 * 1024

/** A watcher without news is told this often how far the node is, in milliseconds. */
export const PROGRESS_MS = 2000

export interface WatchesParts {
  /** The state machine in force. A snapshot replaces it. */
  readonly state: { readonly machine: StateMachine }
  readonly clock: Clock
  /** The limit for `refusalOf`. Default: none. */
  readonly maxWatches?: number | undefined
  /** True if this node knows a leader, so that it would hear of changes. */
  isCurrent(): boolean
  /** False if this node lacks the cluster's data, or was removed. Then watches end, and their clients use another node. */
  mayServe(): boolean
  /** The state cannot be read. Then the node must stop. */
  failed(error: unknown): void
}

/** The way to a watcher. */
export interface WatchSink<Message = Uint8Array> {
  /** The user who watches, as far as this node knows. See `Reply`. */
  readonly user: string | undefined
  /** The connection against which the watch counts. */
  readonly connection?: unknown
  /** True if the client has left much unread. Then nothing more is sent for a while. */
  readonly congested: boolean
  send(message: Message): void
  /** Ends the watch, after all messages that were sent. */
  end(): void
}

interface Watcher extends Member {
  readonly sink: WatchSink<unknown>
  /** Undefined while its client does not read, and until it has been placed. */
  pass: Pass<Watcher> | undefined
  /** The place of the next change to send, unless it is in a pass. */
  from: WatchPlace
  /** The revision that its last message has named; -1 before the first. */
  told: number
  /** It had no news since the last round of progress. */
  isQuiet: boolean
  isClosed: boolean
  /** The permissions that it was last checked against. */
  rights: Rights | undefined
}

/** A watch, as its service sees it. */
export interface OpenWatch {
  /** True if everything that the node has applied was sent. */
  readonly isLive: boolean
  /** The client has read something. */
  drained(): void
  /** The client is gone. */
  close(): void
}

/**
 * All watches of a node. Those at the same place in the history share a pass over it. A pass that reaches another merges with
 * it, and in the end with the live one, which gets changes as they are applied. A watcher whose client does not read drops out,
 * and later resumes from the stored changes. So it holds up nobody, and nothing is kept in memory for it. If it falls behind the
 * compaction, it is told.
 *
 * Every message says up to which revision everything was sent. That goes the same way as the events, so it cannot overtake
 * them.
 */
export class Watches {
  readonly #parts: WatchesParts
  readonly #quota: WatchQuota
  readonly #open = new Set<Watcher>()
  /** These have to join a pass, or to leave theirs because they are closed. One connection can bring many thousands. */
  readonly #moving = new Set<Watcher>()
  #live: Pass<Watcher> | undefined
  /** The other passes, ordered by place. Those after the live one wait for it. */
  readonly #passes: Pass<Watcher>[] = []
  readonly #tasks: Readonly<Record<'live' | 'catchUp' | 'move' | 'access' | 'progress', Task>>
  /** The number of changes that the other passes may read before the one that is furthest behind goes on. */
  #credit = 0
  #otherSteps = 0
  #timer: Timer | undefined
  #rights: Rights

  constructor(parts: WatchesParts) {
    this.#parts = parts
    this.#quota = new WatchQuota(parts.maxWatches ?? Infinity)
    this.#rights = parts.state.machine.rights
    const task = (job: () => Steps): Task => new Task(parts.clock, job, (error) => parts.failed(error))
    this.#tasks = {
      live: task(() => this.#tellLive()),
      catchUp: task(() => this.#catchUp()),
      move: task(() => this.#move()),
      access: task(() => this.#checkRights()),
      progress: task(() => this.#tellProgress()),
    }
  }

  /** The number of watches. */
  get size(): number {
    return this.#open.size
  }

  /** The reason why there is no room for another watch of a connection; undefined if there is. */
  refusalOf(connection: unknown, range: KeyRange): ErrorDetail | undefined {
    return this.#quota.refusalOf(connection, range)
  }

  /** Begins a watch. @param form Default: messages of type WatchResponse, encoded */
  open(request: WatchRequest, sink: WatchSink): OpenWatch
  open<Message>(request: WatchRequest, sink: WatchSink<Message>, form: NewsForm<Message>): OpenWatch
  open(request: WatchRequest, sink: WatchSink<unknown>, form: NewsForm<unknown> = ENCODED_NEWS): OpenWatch {
    const { machine } = this.#parts.state
    const next = request.revision === 0 ? machine.revision + 1 : request.revision
    const watcher: Watcher = {
      request,
      form,
      sink,
      pass: undefined,
      from: { next, shown: 0 },
      told: -1,
      isQuiet: true,
      isClosed: false,
      rights: undefined,
    }
    this.#open.add(watcher)
    this.#quota.count(sink.connection, request, 1)
    if (!this.#parts.mayServe()) this.#end(watcher)
    else if (this.#mayHear(watcher)) this.#resume(watcher)
    this.#timer ??= this.#parts.clock.after(PROGRESS_MS, this.#tick)
    const { state } = this.#parts
    const live = (): Pass<Watcher> | undefined => this.#live
    return {
      get isLive() {
        const { pass, isClosed } = watcher
        return !isClosed && pass !== undefined && pass === live() && pass.sentUpTo >= state.machine.revision
      },
      drained: () => this.#drained(watcher),
      close: () => this.#forget(watcher),
    }
  }

  /** Entries were applied. */
  applied(): void {
    const { rights } = this.#parts.state.machine
    if (rights !== this.#rights) {
      this.#rights = rights
      this.#tasks.access.run()
    }
    if (this.#live !== undefined) this.#tasks.live.run()
    else if (this.#passes.length > 0) this.#wakePasses()
  }

  /** A snapshot has replaced the state. */
  stateReplaced(): void {
    this.applied()
  }

  /** Ends all watches, because the node stops. Their clients go on at another one. */
  close(): void {
    this.#timer?.cancel()
    for (const watcher of this.#open) this.#end(watcher)
  }

  // ---- single watchers ----

  readonly #deliver: Deliver<Watcher> = (watcher, messages, from, upTo) => {
    if (!this.#mayHear(watcher)) return
    if (watcher.sink.congested) return this.#stall(watcher, from)
    watcher.told = upTo
    watcher.isQuiet = false
    for (const message of messages) watcher.sink.send(message)
  }

  /**
   * False if a watch is closed, or ends now because its user may not read its range. Whoever began to watch before there were
   * users may have a name by now: its client comes again, and says so.
   */
  #mayHear(watcher: Watcher): boolean {
    const { rights } = this.#parts.state.machine
    if (watcher.isClosed || watcher.rights === rights) return !watcher.isClosed
    const { request, sink, form } = watcher
    const isNew = watcher.rights === undefined
    watcher.rights = rights
    const refusal = rights.refusalOf(sink.user, { read: [request], write: [] })
    if (refusal === undefined) return true
    if (isNew || sink.user !== undefined) sink.send(form.farewell(refusal))
    this.#end(watcher)
    return false
  }

  #stall(watcher: Watcher, from: WatchPlace): void {
    this.#transfer(watcher, undefined)
    watcher.from = from
  }

  #drained(watcher: Watcher): void {
    if (watcher.pass === undefined && !watcher.isClosed && !watcher.sink.congested) this.#resume(watcher)
  }

  #resume(watcher: Watcher): void {
    this.#moving.add(watcher)
    this.#tasks.move.schedule()
  }

  #end(watcher: Watcher): void {
    watcher.sink.end()
    this.#forget(watcher)
  }

  #forget(watcher: Watcher): void {
    if (watcher.isClosed) return
    watcher.isClosed = true
    this.#open.delete(watcher)
    this.#quota.count(watcher.sink.connection, watcher.request, -1)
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
      else if (watcher.pass === undefined) this.#place(watcher)
      yield
    }
  }

  #place(watcher: Watcher): void {
    const { from } = watcher
    if (
      comparePlaces(from, this.#head) === 0 &&
      lostChanges(from.next, this.#parts.state.machine) === undefined
    )
      return this.#goLive(watcher, progress(from.next - 1))
    this.#transfer(watcher, this.#passAt(from) ?? this.#addPass(new Pass(from)))
    this.#wakePasses()
  }

  // ---- the live pass ----

  /** The place at which a watcher can become live. */
  get #head(): WatchPlace {
    return this.#live?.place ?? { next: this.#parts.state.machine.revision + 1, shown: 0 }
  }

  /** Adds a watcher that is at the head to the live ones, and tells it so. */
  #goLive(watcher: Watcher, messageIn: (form: NewsForm<unknown>) => unknown): void {
    const head = this.#head
    if (this.#live === undefined) {
      this.#live = new Pass(head)
      // Now, because the next entries may both make changes and compact them.
      this.#live.seek(this.#parts.state.machine)
    }
    this.#transfer(watcher, this.#live)
    if (watcher.told < head.next - 1) this.#deliver(watcher, [messageIn(watcher.form)], head, head.next - 1)
  }

  *#tellLive(): Steps {
    for (let isLate = false; this.#live !== undefined; isLate = true) {
      const live = this.#live
      const { machine } = this.#parts.state
      const { next } = live.place
      // Since an earlier turn, the rest may have been compacted, and even be gone. A standby's new copy skips changes, too.
      const mayBeLost = isLate || next <= machine.mirroring.sparseUpTo
      if (!live.reads(machine) || (mayBeLost && next <= machine.compactedRevision)) {
        this.#live = undefined
        this.#addPass(live)
      } else if (next <= machine.revision) {
        yield* live.step(machine, { maxBytes: LIVE_STEP_BYTES }, this.#deliver)
        if (live.place.next > this.#parts.state.machine.revision) continue
        this.#wakePasses()
        yield NEXT_TURN
      } else break
    }
    this.#wakePasses()
  }

  // ---- passes that are behind ----

  #wakePasses(): void {
    const first = this.#passes[0]
    if (first !== undefined && comparePlaces(first.place, this.#head) <= 0) this.#tasks.catchUp.schedule()
  }

  *#catchUp(): Steps {
    for (let pass = this.#nextPass(); pass !== undefined; pass = this.#nextPass()) {
      const isRearmost = pass === this.#passes[0]
      this.#removePass(pass)
      const other = this.#passAt(pass.place)
      if (other !== undefined) {
        this.#removePass(other)
        const [small, large] = pass.size < other.size ? [pass, other] : [other, pass]
        for (const watcher of small.watchers()) yield this.#transfer(watcher, large)
        pass = large
      }
      const { changesRead } = pass
      yield* this.#advance(pass)
      const cost = Math.max(1, pass.changesRead - changesRead)
      this.#credit = isRearmost ? Math.min(this.#credit, 0) + cost : this.#credit - cost
      if (pass.size > 0) this.#addPass(pass)
      yield true
    }
  }

  /**
   * The pass that is furthest behind does half of the reading, and collects the others on its way. So all of them together cost
   * about two passes over the history at most. The other half goes to the one that is nearly done, and to each in turn.
   */
  #nextPass(): Pass<Watcher> | undefined {
    const { next, shown } = this.#head
    const ready = this.#indexOf({ next, shown: shown + 1 })
    if (ready === 0) return undefined
    if (this.#credit <= 0) return this.#passes[0]
    const step = this.#otherSteps++
    return this.#passes[step % 2 === 0 ? ready - 1 : (step >>> 1) % ready]
  }

  /** Takes one step, and makes the watchers live if they have reached the head. */
  *#advance(pass: Pass<Watcher>): Steps {
    const { machine } = this.#parts.state
    const { next } = pass.place
    const lost = lostChanges(next, machine)
    if (lost !== undefined) {
      for (const watcher of pass.watchers()) {
        if (this.#mayHear(watcher)) {
          watcher.sink.send(watcher.form.farewell(lost))
          this.#end(watcher)
        }
        yield this.#transfer(watcher, undefined)
      }
      return
    }
    if (comparePlaces(pass.place, this.#head) < 0) {
      const ahead = this.#passes[this.#indexOf({ next: next + 1, shown: 0 })]
      const before = Math.min(
        ahead?.place.next ?? Infinity,
        this.#tasks.live.isRunning ? this.#head.next : Infinity,
      )
      const first = machine.compactedRevision > 0 ? machine.compactedRevision + 1 : 0
      yield* pass.step(machine, { maxBytes: CATCH_UP_STEP_BYTES, before, first }, this.#deliver)
    }
    const messageIn = progress(pass.place.next - 1)
    for (const watcher of pass.watchers()) {
      // The head can move at every yield.
      if (comparePlaces(pass.place, this.#head) !== 0) return
      yield this.#goLive(watcher, messageIn)
    }
  }

  /** The index of the first pass that is not before a place. */
  #indexOf(place: WatchPlace): number {
    let [low, high] = [0, this.#passes.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (comparePlaces(this.#passes[middle]!.place, place) < 0) low = middle + 1
      else high = middle
    }
    return low
  }

  #passAt(place: WatchPlace): Pass<Watcher> | undefined {
    const pass = this.#passes[this.#indexOf(place)]
    return pass !== undefined && comparePlaces(pass.place, place) === 0 ? pass : undefined
  }

  #addPass(pass: Pass<Watcher>): Pass<Watcher> {
    this.#passes.splice(this.#indexOf(pass.place), 0, pass)
    return pass
  }

  #removePass(pass: Pass<Watcher>): void {
    const passes = this.#passes
    for (let at = this.#indexOf(pass.place); passes[at]?.place.next === pass.place.next; at++)
      if (passes[at] === pass) return void passes.splice(at, 1)
  }

  // ---- rounds over all watchers ----

  /** Ends the watches that have lost their permission. Until this reaches one, `#deliver` checks it. */
  *#checkRights(): Steps {
    for (const watcher of this.#open) yield void this.#mayHear(watcher)
  }

  readonly #tick = (): void => {
    this.#timer = undefined
    if (!this.#parts.mayServe()) this.close()
    if (this.#open.size === 0) return
    this.#timer = this.#parts.clock.after(PROGRESS_MS, this.#tick)
    this.#tasks.progress.run()
  };

  /** Tells those without news that there was none. A node that knows no leader is silent, so that they go elsewhere. */
  *#tellProgress(): Steps {
    let last = { revision: 0, messageIn: progress(0) }
    for (const watcher of this.#open) {
      const { pass, sink, isQuiet } = watcher
      // The client may always have other responses waiting. That must not hold up a watch for good.
      if (pass === undefined) this.#drained(watcher)
      else if (this.#parts.isCurrent() && this.#mayHear(watcher)) {
        watcher.isQuiet = true
        const revision = Math.max(watcher.told, Math.min(pass.sentUpTo, this.#parts.state.machine.revision))
        if (revision !== last.revision) last = { revision, messageIn: progress(revision) }
        if (isQuiet && !sink.congested) sink.send(last.messageIn(watcher.form))
      }
      yield
    }
  }
}

/**
 * The reason why a watch cannot have all changes from a revision on; undefined if it can.
 *
 * A watch begins after the last revision that its client has seen. So a client that begins right after the last inherited
 * revision has seen nothing else, and misses nothing: its watch goes on across the gap. One that begins later has seen changes of
 * the old cluster that were not inherited. The end of the gap is a beginning like any other, because clients go there when
 * they are told.
 *
 * One case cannot be told: `recover --force-new-cluster` inherits the whole log of a directory. If its last entries were never
 * committed, a client may have seen others under the same revisions.
 */
function lostChanges(next: number, { compactedRevision, lineage }: StateMachine): ErrorDetail | undefined {
  const isCompacted = next <= compactedRevision
  const isInherited = lineage.beyondGap(next) === next || lineage.beyondGap(next - 1) === next - 1
  if (!isCompacted && isInherited) return undefined
  const oldestRevision = lineage.beyondGap(isCompacted ? compactedRevision + 1 : next)
  const compacted = `revision ${next} has been compacted: the oldest revision that can be watched is ${oldestRevision}`
  const message = isInherited ? compacted : notInherited(next, oldestRevision)
  return { ...refusal('COMPACTED', message), oldestRevision }
}
