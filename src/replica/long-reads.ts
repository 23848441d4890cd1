import type { Clock } from '../clock.ts'
import type { PastRead, RangeRead } from '../kv/types.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { PendingRead } from './pending.ts'
import { tooBusy } from './refusals.ts'
import type { StateInForce } from './state/state-in-force.ts'

/** A read searches this many bytes of history before the next read has its turn. */
const PIECE_BYTES = 256 * 1024
/** The number of such pieces in one turn of the event loop. */
const PIECES = 4

/** A read of a range begins with this many bytes. That is enough for most ranges. */
const FIRST_BYTES = 64 * 1024

/** The most reads that may wait. */
const MAX_WAITING = 1000

/** The number of reads that take turns. The others wait, because each one in progress holds up to 4 MiB of its answer. */
const AT_A_TIME = 16

interface Waiting {
  readonly read: PastRead | RangeRead
  readonly request: PendingRead
}

export interface LongReadParts {
  readonly state: StateInForce
  /** A client reads page by page at this revision. */
  scanned(revision: number): void
  /** History cannot be read. Then the node must stop. */
  failed(error: unknown): void
}

/**
 * The reads of older revisions and of ranges that have begun. Such a read may take long. So these reads take turns, piece
 * by piece, and hold up other work for about a millisecond at most. A revision never changes, so a read that was confirmed once
 * needs no second confirmation.
 */
export class LongReads {
  readonly #clock: Clock
  readonly #parts: LongReadParts
  #waiting: Waiting[] = []
  #scheduled = false
  #stopped: ErrorDetail | undefined

  constructor(clock: Clock, parts: LongReadParts) {
    this.#clock = clock
    this.#parts = parts
  }

  /** Serves the read, at once if that is cheap. Passes on errors of the state; then the read was not answered. */
  begin(read: PastRead | RangeRead, request: PendingRead): void {
    const waiting = { read, request }
    if (this.#stopped !== undefined) request.fail(this.#stopped)
    else if (this.#answer(waiting, read.advance(request.body.range === undefined ? 0 : FIRST_BYTES))) return
    else if (this.#waiting.length >= MAX_WAITING) request.fail(tooBusy())
    else {
      this.#waiting.push(waiting)
      this.#schedule()
    }
  }

  /** An entry was applied. The reads go on, if they had to wait for that. */
  resume(): void {
    this.#schedule()
  }

  /** Refuses all waiting reads, and all later ones. */
  stop(refusal: ErrorDetail): void {
    this.#stopped ??= refusal
    const waiting = this.#waiting
    this.#waiting = []
    for (const each of waiting) each.request.fail(this.#stopped)
  }

  /** Refuses all waiting reads, because the state that they were reading was replaced. */
  interrupt(refusal: ErrorDetail): void {
    for (const each of this.#waiting.splice(0)) each.request.fail(refusal)
  }

  #schedule(): void {
    if (this.#scheduled || this.#waiting.length === 0) return
    this.#scheduled = true
    this.#clock.soon(this.#turn)
  }

  readonly #turn = (): void => {
    this.#scheduled = false
    if (this.#parts.state.machine.isBusy) return
    for (let piece = 0; piece < PIECES && this.#waiting.length > 0; piece++) {
      const next = this.#waiting[0]!
      try {
        const found = next.read.advance(PIECE_BYTES)
        this.#waiting.shift()
        if (!this.#answer(next, found)) this.#waiting.splice(AT_A_TIME - 1, 0, next)
      } catch (error) {
        // The other reads are answered when the node stops.
        this.#parts.failed(error)
        return
      }
    }
    this.#schedule()
  }

  /** Answers the request if the read has finished. Returns whether it has. */
  #answer({ request }: Waiting, found: ReturnType<(PastRead | RangeRead)['advance']>): boolean {
    if (found === undefined) return false
    if ('code' in found) request.fail(found)
    else if (request.congested) request.fail(tooBusy())
    else if ('rest' in found) {
      if (found.rest.more) this.#parts.scanned(found.revision)
      request.succeed(found)
    } else request.succeed({ revision: request.body.revision, entries: found })
    return true
  }
}
