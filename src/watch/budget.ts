import type { Clock, Timer } from '../common/clock.ts'
import { KIB } from '../common/units.ts'
import { comparePositions, type Delivery, type WatchPosition } from './pass.ts'

/** Smaller deliveries of whole revisions are not counted. The limits of each stream cover them. */
const MIN_COUNTED_BYTES = 32 * KIB

/** A watcher never waits while it holds no more than this, including the next delivery. */
const SMALL_BYTES = 512 * KIB

/** How often the streams are checked while watchers wait, in milliseconds. */
const POLL_MS = 5

/** A client has stalled if it reads nothing for this many milliseconds while others wait. */
export const STALL_MS = 10_000

/** The messages of a watch that have not left this process. */
export interface WatchOutput {
  /** The stream's total so far, and the part of it that is still queued. */
  readonly sentBytes: number
  readonly unsentBytes: number
  /** Grows while the client reads, for a stream whose `unsentBytes` falls only by whole messages. */
  readonly progress?: number | undefined
  /** True while events are kept until the rest of their revision arrives. */
  readonly isBuffering: boolean
  /** Drops the stream with its queue, so that the client reconnects. */
  evict(): void
}

interface Member {
  readonly sink: { readonly output?: WatchOutput | undefined }
}

/** The memory of one delivery, however many watchers share it. */
interface Share {
  readonly bytes: number
  readonly isOverdraft: boolean
  holders: number
}

interface Account {
  /** Oldest first. `end` is the stream's `sentBytes` after the delivery, or Infinity while it is buffered. */
  readonly held: { readonly share: Share; end: number }[]
  progress: number
  progressAt: number
}

/**
 * Limits the memory of the events that a node has encoded for its watchers. Beyond the limit, watchers wait, and their
 * events stay in the store. One at a time may exceed it to complete a revision, so that they cannot deadlock.
 */
export class WatchBudget<Watcher extends Member> {
  readonly #clock: Clock
  readonly #maxBytes: number
  readonly #minCountedBytes: number
  readonly #smallBytes: number
  readonly #resume: (watcher: Watcher) => void
  readonly #accounts = new Map<Watcher, Account>()
  readonly #shares = new WeakMap<object, Share>()
  /** In order of arrival, with the delivery that each was denied. */
  readonly #waiting = new Map<Watcher, Delivery>()
  #bytes = 0
  #overdraftBytes = 0
  #overdrawn: Watcher | undefined
  #timer: Timer | undefined

  constructor(clock: Clock, maxBytes: number, resume: (watcher: Watcher) => void) {
    this.#clock = clock
    this.#maxBytes = maxBytes
    // Only the simulator's budget is small enough to lower these.
    this.#minCountedBytes = Math.min(MIN_COUNTED_BYTES, maxBytes / 4)
    this.#smallBytes = Math.min(SMALL_BYTES, maxBytes / 2)
    this.#resume = resume
  }

  /** The size of the counted events that clients have not read yet. */
  unreadBytes(): number {
    this.#settleAll()
    return this.#bytes
  }

  /** True if a delivery is subject to the budget. The parts of a revision add up, however small they are. */
  counts({ bytes, isPartial }: Delivery): boolean {
    return bytes >= this.#minCountedBytes || isPartial
  }

  /** True if a delivery may be encoded for this watcher. */
  admits(watcher: Watcher, delivery: Delivery): boolean {
    const { output } = watcher.sink
    if (this.#bytes < this.#maxBytes || output === undefined) return true
    if (this.#timer === undefined) this.#settleAll()
    if (this.#bytes < this.#maxBytes || this.#isSmall(watcher, delivery)) return true
    const held = this.#accounts.get(watcher)?.held
    if (held === undefined || !output.isBuffering) return false
    if (this.#overdrawn !== undefined) return this.#overdrawn === watcher
    return this.#overdraftBytes === 0 || held.some(({ share }) => share.isOverdraft)
  }

  /** Calls `send`, and counts the messages until the watcher's client has read them. */
  hold(watcher: Watcher, messages: object, delivery: Delivery, send: () => void): void {
    const output = watcher.sink.output!
    let share = this.#shares.get(messages)
    if (share === undefined) {
      const isOverdraft =
        this.#bytes >= this.#maxBytes && output.isBuffering && !this.#isSmall(watcher, delivery)
      this.#shares.set(messages, (share = { bytes: delivery.bytes, isOverdraft, holders: 0 }))
    }
    if (share.isOverdraft) this.#overdrawn ??= watcher
    if (share.holders++ === 0) this.#count(share, 1)
    const account = this.#accounts.get(watcher) ?? { held: [], progress: 0, progressAt: this.#clock.now() }
    this.#accounts.set(watcher, account)
    const latest = { share, end: Infinity }
    account.held.push(latest)
    send()
    if (!output.isBuffering || delivery.upTo >= delivery.from.next)
      for (const each of account.held) each.end = Math.min(each.end, output.sentBytes)
    if (output.isBuffering) latest.end = Infinity
    this.#settle(watcher, account)
  }

  /** Resumes the watcher once there is room. */
  wait(watcher: Watcher, delivery: Delivery): void {
    this.#waiting.set(watcher, delivery)
    this.#timer ??= this.#clock.after(POLL_MS, this.#poll)
  }

  isWaiting(watcher: Watcher): boolean {
    return this.#waiting.has(watcher)
  }

  remove(watcher: Watcher): void {
    this.#waiting.delete(watcher)
    const account = this.#accounts.get(watcher)
    if (account !== undefined) this.#release(watcher, account, Infinity)
  }

  readonly #poll = (): void => {
    this.#settleAll()
    const now = this.#clock.now()
    for (const [watcher, { progressAt }] of this.#accounts) {
      if (now - progressAt < STALL_MS) continue
      watcher.sink.output!.evict()
      this.remove(watcher)
    }
    // Resuming all of them would read changes for which there is no room. Those at one position share a read.
    let position: WatchPosition | undefined
    for (const [watcher, delivery] of this.#waiting) {
      if (position === undefined && this.admits(watcher, delivery)) position = delivery.from
      if (position === undefined || comparePositions(position, delivery.from) !== 0) continue
      this.#waiting.delete(watcher)
      this.#resume(watcher)
    }
    this.#timer = this.#waiting.size === 0 ? undefined : this.#clock.after(POLL_MS, this.#poll)
  }

  /** An empty delivery only completes a revision, which lets the buffered events leave. */
  #isSmall(watcher: Watcher, { bytes }: Delivery): boolean {
    const held = this.#accounts.get(watcher)?.held ?? []
    return bytes === 0 || held.reduce((sum, { share }) => sum + share.bytes, bytes) <= this.#smallBytes
  }

  #settleAll(): void {
    for (const [watcher, account] of this.#accounts) this.#settle(watcher, account)
  }

  /** Releases what the client has read. */
  #settle(watcher: Watcher, account: Account): void {
    const { sentBytes, unsentBytes, progress = sentBytes - unsentBytes } = watcher.sink.output!
    if (unsentBytes === 0 || progress > account.progress) account.progressAt = this.#clock.now()
    account.progress = progress
    this.#release(watcher, account, sentBytes - unsentBytes)
  }

  #release(watcher: Watcher, { held }: Account, readBytes: number): void {
    while (held.length > 0 && held[0]!.end <= readBytes) {
      const { share } = held.shift()!
      if (--share.holders === 0) this.#count(share, -1)
    }
    if (held.length === 0) this.#accounts.delete(watcher)
    if (this.#overdrawn === watcher && !held.some(({ share }) => share.isOverdraft))
      this.#overdrawn = undefined
  }

  #count({ bytes, isOverdraft }: Share, sign: 1 | -1): void {
    this.#bytes += sign * bytes
    if (isOverdraft) this.#overdraftBytes += sign * bytes
  }
}
