import type { Clock, Timer } from '../clock.ts'
import { notInherited } from '../kv/history/past.ts'
import type { ChangeRead, StateMachine } from '../kv/types.ts'
import type { Rights } from '../kv/rights.ts'
import { type ErrorDetail, refusal } from '../wire/error-detail.ts'
import type { WatchRequest } from '../wire/watch.ts'
import { ENCODED_NEWS, News, type NewsForm, progress, readEvents, type TakeEvent } from './events.ts'
import {
  isWithin,
  type LiveWatcher,
  LiveWatchers,
  groupOf,
  type WatchPlace,
  type WatchSink,
} from './live-watchers.ts'

/** A watcher that is behind reads about this many bytes of changes before the next one has its turn. */
const PIECE_BYTES = 256 * 1024
/** A piece ends at a multiple of this revision at the latest. So watchers that fell behind at different places share the next ones. */
const PIECE_REVISIONS = 512
/** The number of pieces that are kept for others that are behind. */
const MOST_PIECES = 16
/** Watchers that are behind hold up other work for this long, in milliseconds. */
const TURN_MS = 2

/** A watcher without news is told this often how far the node is, in milliseconds. */
export const PROGRESS_MS = 2000

export interface WatchesParts {
  /** The state machine in force. A snapshot replaces it. */
  readonly state: { readonly machine: StateMachine }
  readonly clock: Clock
  /** True if this node knows a leader, so that it would hear of changes. */
  isCurrent(): boolean
  /** False if this node lacks the cluster's data, or was removed. Then watches end, and their clients use another node. */
  mayServe(): boolean
  /** The state cannot be read. Then the node must stop. */
  failed(error: unknown): void
}

/**
 * `live`: it has everything, and gets news as it comes. `behind`: it reads changes that are stored. `stalled`: its client does not
 * read. `early`: the node has not applied yet what it waits for, or the live ones do not have everything yet.
 */
type Stage = 'live' | 'behind' | 'stalled' | 'early' | 'closed'

interface Watcher extends LiveWatcher {
  stage: Stage
  /** The place of the next change to send, unless it is live. */
  from: WatchPlace
  /** It leads there while the watcher is behind. */
  cursor: ChangeRead | undefined
}

/** Some stored changes, encoded for all who want the same. */
interface Piece {
  readonly messages: readonly unknown[]
  /** The place after the last change in it. */
  readonly end: WatchPlace
  /** True if there were more changes after it. */
  readonly isFull: boolean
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
 * All watches of a node. One that is not up to date reads the stored changes at its own pace, and then joins the live ones. So a
 * slow watcher holds up nobody, and nothing is kept in memory for it. If it falls behind the compaction, it is told.
 *
 * Every message says up to which revision everything was sent. That goes the same way as the events, so it cannot overtake
 * them.
 */
export class Watches {
  readonly #parts: WatchesParts
  readonly #open = new Set<Watcher>()
  readonly #live = new LiveWatchers<Watcher>()
  readonly #behind = new Set<Watcher>()
  readonly #early = new Set<Watcher>()
  readonly #pieces = new Map<string, Piece>()
  #scheduled = false
  /** The news for the live ones takes several turns. */
  #isTelling = false
  #timer: Timer | undefined
  /** All who watch have these. */
  #rights: Rights

  constructor(parts: WatchesParts) {
    this.#parts = parts
    this.#rights = parts.state.machine.rights
  }

  /** The number of watches. */
  get size(): number {
    return this.#open.size
  }

  /** Begins a watch. @param form Default: messages of type WatchResponse, encoded */
  open(request: WatchRequest, sink: WatchSink): OpenWatch
  open<Message>(request: WatchRequest, sink: WatchSink<Message>, form: NewsForm<Message>): OpenWatch
  open(request: WatchRequest, sink: WatchSink<unknown>, form: NewsForm<unknown> = ENCODED_NEWS): OpenWatch {
    const { machine } = this.#parts.state
    const next = request.revision === 0 ? machine.revision + 1 : request.revision
    const watcher: Watcher = {
      name: groupOf(request, form),
      request,
      form,
      sink,
      stage: 'behind',
      from: { next, shown: 0 },
      cursor: undefined,
    }
    this.#open.add(watcher)
    if (!this.#parts.mayServe()) this.#end(watcher)
    else if (!this.#dismiss(watcher, true)) this.#fallBehind(watcher)
    this.#timer ??= this.#parts.clock.after(PROGRESS_MS, this.#tellProgress)
    const live = this.#live
    const { state } = this.#parts
    return {
      get isLive() {
        return watcher.stage === 'live' && live.isThrough(state.machine)
      },
      drained: () => this.#goOn(watcher),
      close: () => this.#forget(watcher),
    }
  }

  /** Entries were applied. */
  applied(): void {
    const { machine } = this.#parts.state
    this.#checkRights()
    for (const watcher of this.#early)
      if (watcher.from.next <= machine.revision + 1) this.#fallBehind(watcher)
    if (!this.#isTelling) this.#tellLive()
  }

  /** Sends the news to those who are live. After a large deletion, that takes several turns. */
  readonly #tellLive = (): void => {
    const { machine } = this.#parts.state
    // Meanwhile, the rest may have been compacted, and even be gone. A standby's new copy skips changes, too.
    const mayBeLost = this.#isTelling || this.#live.next <= machine.mirroring.sparseUpTo
    if (mayBeLost && this.#live.next <= machine.compactedRevision) {
      this.#isTelling = false
      this.#endLive()
      return
    }
    try {
      this.#live.pass(machine, (watcher, from) => {
        this.#live.leave(watcher)
        watcher.stage = 'stalled'
        watcher.from = from
      })
    } catch (error) {
      this.#parts.failed(error)
      return
    }
    const wasTelling = this.#isTelling
    this.#isTelling = !this.#live.isThrough(machine)
    if (this.#isTelling) this.#parts.clock.soon(this.#tellLive)
    // They have waited for this, to be live, too.
    else if (wasTelling) for (const watcher of this.#early) this.#fallBehind(watcher)
  }

  /** None is live any more: all go on from where they are. */
  #endLive(): void {
    const { watchers, from } = this.#live.clear()
    for (const watcher of watchers) {
      watcher.from = from
      this.#fallBehind(watcher)
    }
    for (const watcher of this.#early) this.#fallBehind(watcher)
  }

  /** A snapshot has replaced the state. */
  stateReplaced(): void {
    this.#checkRights()
    this.#endLive()
    for (const watcher of this.#open) watcher.cursor = undefined
  }

  /** Ends all watches, because the node stops. Their clients go on at another one. */
  close(): void {
    this.#timer?.cancel()
    for (const watcher of this.#open) this.#end(watcher)
  }

  #end(watcher: Watcher): void {
    watcher.sink.end()
    this.#forget(watcher)
  }

  /** Tells those without news that there was none. A node that knows no leader is silent, so that they go elsewhere. */
  readonly #tellProgress = (): void => {
    this.#timer = undefined
    this.#pieces.clear()
    if (!this.#parts.mayServe()) this.close()
    if (this.#open.size === 0) return
    this.#timer = this.#parts.clock.after(PROGRESS_MS, this.#tellProgress)
    // The client may always have other answers waiting. That must not hold up a watch for good.
    for (const watcher of this.#open) this.#goOn(watcher)
    if (!this.#parts.isCurrent()) return
    this.#live.tellQuiet()
    const messageIn = progress(this.#parts.state.machine.revision)
    for (const { sink, form } of this.#early) sink.send(messageIn(form))
  }

  /** Users may have lost rights. Those who watch without a right hear nothing of what was applied since. */
  #checkRights(): void {
    const { rights } = this.#parts.state.machine
    if (rights === this.#rights) return
    this.#rights = rights
    for (const watcher of this.#open) this.#dismiss(watcher, false)
  }

  /**
   * Ends a watch whose user does not have the right to read its range. Returns false if it goes on. Whoever began to watch before
   * there were users may have a name by now: its client comes again, and says so.
   */
  #dismiss(watcher: Watcher, isNew: boolean): boolean {
    const { request, sink, form } = watcher
    const { rights } = this.#parts.state.machine
    const refusal = rights.refusalOf(sink.user, { read: [request], write: [] })
    if (refusal === undefined) return false
    if (isNew || sink.user !== undefined) sink.send(form.farewell(refusal))
    this.#end(watcher)
    return true
  }

  /** Its client may read again. */
  #goOn(watcher: Watcher): void {
    if (watcher.stage === 'stalled' && !watcher.sink.congested) this.#fallBehind(watcher)
  }

  #forget(watcher: Watcher): void {
    if (watcher.stage === 'live') this.#live.leave(watcher)
    watcher.stage = 'closed'
    for (const set of [this.#open, this.#behind, this.#early]) set.delete(watcher)
  }

  // ---- watchers that are behind ----

  #fallBehind(watcher: Watcher): void {
    this.#early.delete(watcher)
    watcher.stage = 'behind'
    watcher.cursor = undefined
    this.#behind.add(watcher)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#scheduled || this.#behind.size === 0) return
    this.#scheduled = true
    this.#parts.clock.soon(this.#turn)
  }

  /** Those that are behind read on, one after the other. */
  readonly #turn = (): void => {
    this.#scheduled = false
    const { clock } = this.#parts
    const began = clock.now()
    for (const watcher of this.#behind) {
      this.#behind.delete(watcher)
      try {
        this.#catchUp(watcher)
      } catch (error) {
        this.#parts.failed(error)
        return
      }
      // This loop reaches it again, after all others.
      if (watcher.stage === 'behind') this.#behind.add(watcher)
      if (clock.now() - began >= TURN_MS) break
    }
    this.#schedule()
  }

  /** Sends the next stored changes to a watcher, or finds out that it has to wait. */
  #catchUp(watcher: Watcher): void {
    const { sink, form } = watcher
    const { machine } = this.#parts.state
    const { next } = watcher.from
    const lost = lostChanges(next, machine)
    if (sink.congested) {
      watcher.stage = 'stalled'
    } else if (next > machine.revision + 1 || (next > machine.revision && this.#isTelling)) {
      this.#wait(watcher)
    } else if (lost !== undefined) {
      sink.send(form.farewell(lost))
      this.#end(watcher)
    } else {
      const piece = this.#pieceFor(watcher)
      watcher.from = piece.end
      for (const message of piece.messages) sink.send(message)
      if (piece.end.next <= machine.revision) return
      if (!this.#live.isThrough(machine)) return this.#wait(watcher)
      watcher.stage = 'live'
      watcher.cursor = undefined
      this.#live.join(watcher, machine)
    }
  }

  #wait(watcher: Watcher): void {
    watcher.stage = 'early'
    this.#early.add(watcher)
  }

  /**
   * The next stored changes for a watcher. A client that does not keep up often has many watches of the same range, and all
   * of them fall behind together.
   */
  #pieceFor(watcher: Watcher): Piece {
    const { machine } = this.#parts.state
    const { request, form, from } = watcher
    const { compactedRevision } = machine
    const name = `${watcher.name} ${from.next} ${from.shown} ${compactedRevision}`
    const known = this.#pieces.get(name)
    if (known !== undefined && (known.isFull || known.end.next > machine.revision)) return known
    // Others may have read on for this watcher, so that its own place is an old one.
    if (watcher.cursor?.next !== from.next || watcher.cursor.shown !== from.shown)
      watcher.cursor = machine.changesFrom(from.next, from.shown)!
    const { cursor } = watcher
    const news = new News(form)
    const first = form.beginsAnew && compactedRevision > 0 ? compactedRevision + 1 : 0
    const take: TakeEvent = (event, previous) => {
      if (!isWithin(event.entry.key, request)) return
      const isTold = request.previous && event.entry.modRevision !== first
      news.add(isTold ? { ...event, previous: previous() } : event)
    }
    const end = (Math.floor(cursor.next / PIECE_REVISIONS) + 1) * PIECE_REVISIONS
    const isFull = readEvents(machine, cursor, PIECE_BYTES, take, end)
    const { next, shown } = cursor
    const piece = { messages: news.take(next - 1), end: { next, shown }, isFull }
    this.#pieces.set(name, piece)
    if (this.#pieces.size > MOST_PIECES) this.#pieces.delete(this.#pieces.keys().next().value!)
    return piece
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
  const compacted = `the changes of revision ${next} have been compacted away: a watch can begin at ${oldestRevision}`
  const message = isInherited ? compacted : notInherited(next, oldestRevision)
  return { ...refusal('COMPACTED', message), oldestRevision }
}
