import type { Duplex } from 'node:stream'
import type { Clock } from '../clock.ts'
import { FairQueue } from '../fair-queue.ts'
import { ClientAccount } from './client-accounts.ts'

/** How long client work may run before timers, the disk and other nodes get a turn, in milliseconds. */
const TURN_MS = 4

/**
 * Shorter gaps between two tasks count as time spent: they go to the promises and socket writes caused by the first
 * task.
 */
const GAP_MS = 1

/** Received bytes are processed in chunks of this size: about a hundred small requests. */
const CHUNK_BYTES = 16 * 1024

/** A socket is paused while this many of its bytes are queued. */
const MAX_WAITING_BYTES = 64 * 1024

/**
 * The most that an account is charged for a chunk: this many milliseconds, plus one per `BYTES_PER_MS`. Anything longer
 * was a pause of the whole process, which would make a small client look expensive.
 */
const MAX_CHUNK_COST_MS = 0.25
const BYTES_PER_MS = 1024

/**
 * Shares the time that a node spends on client input fairly between connections. Work runs immediately while there is
 * time left in this event loop turn. The rest waits for later turns, in which the connections that have used the
 * least time go first.
 */
export class Turns {
  readonly #clock: Clock
  readonly #waiting = new FairQueue<() => void>()
  /** The time spent since other work last had a turn, in milliseconds. */
  #spentMs = 0
  #endedAt = -Infinity
  /** The running task may set this limit on its cost. */
  #maxCostMs = Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * @param connection identifies the connection. If it is a ClientAccount, it is charged for the time.
   * @param isUrgent false for a connection's first work, so that a flood of new connections cannot overtake
   *   established ones
   */
  run(connection: unknown, work: () => void, isUrgent = true): void {
    if (this.#spentMs >= TURN_MS) return this.#waiting.push(connection, work, isUrgent)
    this.#time(work, connection)
    if (this.#spentMs >= TURN_MS) this.#clock.soon(this.#next)
  }

  /** Like `run`, but resolves to the result of `work`, or rejects with its error. */
  result<Result>(connection: unknown, work: () => Result): Promise<Result> {
    return new Promise((resolve) => {
      this.run(connection, () => resolve(new Promise((done) => done(work()))))
    })
  }

  /**
   * Returns a data listener for a socket, which passes the data to `receive` in order, during that socket's turns.
   */
  reader(
    socket: Duplex,
    receive: (bytes: Buffer) => void,
    connection: unknown = socket,
  ): (bytes: Buffer) => void {
    let waitingBytes = 0
    let reads = 0
    return (bytes) => {
      // The preface, the settings and their acknowledgment come before or with the first request.
      const isUrgent = ++reads > 3
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        const chunk = bytes.length <= CHUNK_BYTES ? bytes : bytes.subarray(at, at + CHUNK_BYTES)
        waitingBytes += chunk.length
        const deliver = (): void => {
          waitingBytes -= chunk.length
          if (waitingBytes === 0 && socket.isPaused()) socket.resume()
          receive(chunk)
          this.#maxCostMs = MAX_CHUNK_COST_MS + chunk.length / BYTES_PER_MS
        }
        this.run(connection, deliver, isUrgent)
      }
      if (waitingBytes >= MAX_WAITING_BYTES) socket.pause()
    }
  }

  #time(work: () => void, connection: unknown): number {
    const account = connection instanceof ClientAccount ? connection : undefined
    const costMs = account?.costMs ?? 0
    const startedAt = this.#clock.now()
    work()
    const milliseconds = this.#clock.now() - startedAt
    // What `work` has charged itself is part of the same time.
    if (account !== undefined)
      account.costMs = Math.max(account.costMs, costMs + Math.min(milliseconds, this.#maxCostMs))
    this.#maxCostMs = Infinity
    const gapMs = startedAt - this.#endedAt
    this.#spentMs += milliseconds + (gapMs < GAP_MS ? gapMs : 0)
    this.#endedAt = startedAt + milliseconds
    return milliseconds
  }

  readonly #next = (): void => {
    const waiting = this.#waiting
    this.#spentMs = 0
    this.#endedAt = -Infinity
    while (waiting.size > 0 && this.#spentMs < TURN_MS)
      waiting.charge(this.#time(waiting.shift()!, waiting.lastSource))
    if (this.#spentMs >= TURN_MS) this.#clock.soon(this.#next)
    else waiting.clear()
  }
}
