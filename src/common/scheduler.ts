import type { Clock } from './clock.ts'
import { FairQueue } from './fair-queue.ts'

/** The kinds of work that share a turn of the event loop, least urgent first. */
export const Priority = Object.freeze({
  /** Long reads, watches that are catching up, the archive, and clients that arrive or leave in bulk. */
  Background: 0,
  /** Writing JSON bodies. Thousands of connections may wait here, so they do not share a queue with other work. */
  Output: 1,
  /** Decoding what clients send. */
  Input: 2,
  /** Serving confirmed reads and delivering changes to watches. */
  Response: 3,
  /** Applying committed entries, and cleaning up after them. */
  Apply: 4,
})
export type Priority = (typeof Priority)[keyof typeof Priority]

/**
 * By priority: work yields once this many milliseconds of the turn are spent. The last is the budget of a whole turn.
 * So each priority is sure of its increment, and may use what the less urgent ones leave.
 */
export const TURN_LIMITS_MS: readonly number[] = Object.freeze([1, 2, 3, 5, 8])

/** Shorter gaps between two tasks count as time spent: they go to the promises and socket writes that the first caused. */
const GAP_MS = 1

/** All sources of bulk work together get the share of this many. */
const BULK_SHARES = 4

/** A source of work that is charged for its time, such as a client's account. */
interface Payer {
  costMs: number
}

/**
 * Bounds how long a node works before timers, the disk and other nodes get a turn. Work runs immediately while its
 * priority has time left. The rest waits for later turns, in which the sources that have used the least time go first.
 *
 * Nothing is interrupted, so a turn can exceed its budget by one step of each job.
 */
export class Scheduler {
  readonly clock: Clock
  /** Called between turns, but only while the node is busy. */
  onBusyTurn: (() => void) | undefined
  readonly #queues = TURN_LIMITS_MS.map(() => new FairQueue<() => void>())
  #nextTurn: (() => void)[] = []
  #isTurnScheduled = false
  #spentMs = 0
  #chargedUntil = -Infinity
  #maxCostMs = Infinity
  /** The nesting depth of `run` calls. */
  #depth = 0
  #bulkShare = 0

  constructor(clock: Clock) {
    this.clock = clock
  }

  hasTime(priority: Priority): boolean {
    return this.#spentMs < TURN_LIMITS_MS[priority]!
  }

  /**
   * Records work that ran from `startedAt` until `now`, and returns whether its priority has time left. Time that is
   * already recorded does not count again, so work may nest, and a loop may pass the same `startedAt` after each step.
   */
  spend(priority: Priority, startedAt: number, now = this.clock.now()): boolean {
    const limitMs = TURN_LIMITS_MS[priority]!
    const from = this.#depth > 0 || startedAt - this.#chargedUntil < GAP_MS ? this.#chargedUntil : startedAt
    this.#chargedUntil = now
    // A long step must not take the share of more urgent work.
    if (this.#spentMs < limitMs) this.#spentMs = Math.min(this.#spentMs + now - from, limitMs)
    if (this.#spentMs >= TURN_LIMITS_MS[0]!) this.#scheduleTurn()
    return this.#spentMs < limitMs
  }

  /**
   * Runs `work` now or in a later turn. The work of one source and priority stays in order.
   *
   * @param source identifies a connection or job. If it has a `costMs`, the time is added to it.
   * @param isUrgent false for a connection's first work, so that a flood of new connections cannot overtake
   *   established ones
   */
  run(priority: Priority, source: unknown, work: () => void, isUrgent = true): void {
    const queue = this.#queues[priority]!
    if (queue.size === 0 && this.hasTime(priority)) return void this.#time(priority, source, work)
    queue.push(source, work, isUrgent)
    this.#scheduleTurn()
  }

  /** Like `run`, but resolves to the result of `work`, or rejects with its error. */
  result<Result>(priority: Priority, source: unknown, work: () => Result): Promise<Result> {
    return new Promise((resolve) => {
      this.run(priority, source, () => resolve(new Promise((done) => done(work()))))
    })
  }

  /**
   * Like `result`, for one of many steps that a source takes in turn. If each of a thousand such sources had a share of
   * its own, all other work would wait for a whole round of them.
   */
  bulkResult<Result>(priority: Priority, source: unknown, work: () => Result): Promise<Result> {
    this.#bulkShare = (this.#bulkShare + 1) % BULK_SHARES
    return this.result(priority, this.#bulkShare, () => {
      let result!: Result
      this.#time(priority, source, () => (result = work()))
      return result
    })
  }

  /** Like `run`, but never before the next turn. */
  later(priority: Priority, source: unknown, work: () => void): void {
    this.#nextTurn.push(() => this.#queues[priority]!.push(source, work))
    this.#scheduleTurn()
  }

  /**
   * Call between the steps of an asynchronous background job. Waits for the next turn if this one has no time left.
   *
   * @param resumedAt what the previous call resolved to, or when the job started
   */
  async pause(resumedAt: number): Promise<number> {
    if (!this.spend(Priority.Background, resumedAt))
      await new Promise<void>((resolve) => this.#nextTurn.push(resolve))
    return this.clock.now()
  }

  /** Limits what the source of the running work is charged. Anything longer was a pause of the whole process. */
  limitCost(milliseconds: number): void {
    this.#maxCostMs = milliseconds
  }

  #time(priority: Priority, source: unknown, work: () => void): number {
    const costMs = (source as Partial<Payer> | undefined)?.costMs
    const startedAt = this.clock.now()
    if (this.#depth++ === 0 && startedAt - this.#chargedUntil >= GAP_MS) this.#chargedUntil = startedAt
    try {
      work()
    } catch (error) {
      // The error may end this turn, and the remaining work must not be forgotten.
      this.#scheduleTurn()
      throw error
    } finally {
      this.#depth--
    }
    const now = this.clock.now()
    if (costMs !== undefined) {
      const payer = source as Payer
      // What `work` has charged itself is part of the same time.
      payer.costMs = Math.max(payer.costMs, costMs + Math.min(now - startedAt, this.#maxCostMs))
    }
    this.#maxCostMs = Infinity
    this.spend(priority, startedAt, now)
    return now - startedAt
  }

  /** Promises run between the two callbacks, so paused jobs get their share before the queues take it. */
  #scheduleTurn(): void {
    if (this.#isTurnScheduled) return
    this.#isTurnScheduled = true
    this.clock.soon(this.#startTurn)
    this.clock.soon(this.#runQueues)
  }

  readonly #startTurn = (): void => {
    this.#isTurnScheduled = false
    this.onBusyTurn?.()
    this.#spentMs = 0
    this.#chargedUntil = -Infinity
    if (this.#nextTurn.length > 0) for (const resume of this.#nextTurn.splice(0)) resume()
  }

  readonly #runQueues = (): void => {
    for (let priority = 0 as Priority; priority < this.#queues.length; priority++) {
      const queue = this.#queues[priority]!
      if (queue.size === 0) continue
      // At least one step, because a paused job may take all of the background share in every turn.
      do {
        const work = queue.shift()!
        queue.charge(this.#time(priority, queue.lastSource, work))
      } while (queue.size > 0 && this.hasTime(priority))
      // Without competition, nobody needs to stay in debt.
      if (this.hasTime(priority)) queue.clear()
    }
  }
}
