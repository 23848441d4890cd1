import { type Clock, waitAtMost } from '../../common/clock.ts'
import { AbortedError, TimeoutError } from '../../common/errors.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { listenForAbort } from '../calls/abort-signals.ts'

/** Without a limit, a line in which every other write becomes unneeded would take quadratic time. */
const MAX_RECHECKS = 3

interface Line {
  /** Resolves when the last call in line, and all before it, have left. */
  last?: Promise<unknown>
  /** When a call last finished its turn. */
  progressAt: number
  /** Each makes a waiting call check whether it still has to write. */
  readonly rechecks: Set<() => void>
}

/** The lines in which a client's updates wait to write, by key. */
export type Lines = Map<string, Line>

/** The place of one update in the lines of all its keys. */
export class Place {
  readonly #clock: Clock
  readonly #lines: readonly Line[]
  readonly #passed = Promise.withResolvers<void>()
  #wake: (() => void) | undefined
  #rechecksLeft = MAX_RECHECKS
  #hasTurn: boolean
  #hasLeft = false
  #progressBeforeTurn: number | undefined

  constructor(lines: Lines, keys: readonly Uint8Array[], clock: Clock) {
    this.#clock = clock
    const names = [...new Set(keys.map(keyString))]
    const earlier = names.flatMap((name) => lines.get(name)?.last ?? [])
    this.#hasTurn = earlier.length === 0
    void Promise.all(earlier).then(() => {
      this.#hasTurn = true
      this.#progressBeforeTurn = this.progressAt
      this.#wake?.()
    })
    const last: Promise<void> = Promise.all([...earlier, this.#passed.promise]).then(() => {
      for (const name of names) if (lines.get(name)?.last === last) lines.delete(name)
    })
    this.#lines = names.map((name) => {
      const line: Line = lines.get(name) ?? { progressAt: -Infinity, rechecks: new Set() }
      line.last = last
      lines.set(name, line)
      return line
    })
  }

  get hasTurn(): boolean {
    return this.#hasTurn
  }

  get hasLeft(): boolean {
    return this.#hasLeft
  }

  /** When one of the lines last moved ahead of this call. Calls that overtake it must not postpone its timeout. */
  get progressAt(): number {
    return (
      this.#progressBeforeTurn ??
      this.#lines.reduce((at, { progressAt }) => Math.max(at, progressAt), -Infinity)
    )
  }

  /** Resolves when the turn has come, or earlier if the call should check whether it still has to write. */
  async wait(remainingMs: () => number, signal: AbortSignal | undefined): Promise<void> {
    const rechecksLeft = this.#rechecksLeft
    const wake = (): void => this.#wake?.()
    const recheck = (): void => {
      this.#rechecksLeft = rechecksLeft - 1
      wake()
    }
    const unsubscribe = signal && listenForAbort(signal, wake)
    if (rechecksLeft > 0) for (const line of this.#lines) line.rechecks.add(recheck)
    try {
      while (!this.#hasTurn && this.#rechecksLeft === rechecksLeft) {
        if (signal?.aborted) throw new AbortedError('the call was aborted', { cause: signal.reason })
        if (remainingMs() <= 1)
          throw new TimeoutError('timed out behind earlier updates of the key; nothing was written')
        const timer = this.#clock.after(remainingMs(), wake)
        await new Promise<void>((resolve) => (this.#wake = resolve))
        timer.cancel()
      }
    } finally {
      unsubscribe?.()
      for (const line of this.#lines) line.rechecks.delete(recheck)
    }
  }

  /** Resolves to true if the turn comes within `waitMs`, and a call ahead has finished since `since`. */
  async isOutdated(since: number, waitMs: number): Promise<boolean> {
    if (!this.#hasTurn)
      await waitAtMost(this.#clock, waitMs, new Promise<void>((resolve) => (this.#wake = resolve)))
    return this.#hasTurn && this.progressAt >= since
  }

  /** Records the outcome of the turn. If this write has become unneeded, those behind it probably have too. */
  finish(outcome: 'written' | 'unneeded'): void {
    for (const line of this.#lines) {
      line.progressAt = this.#clock.now()
      if (outcome === 'unneeded') for (const recheck of line.rechecks) recheck()
    }
  }

  /** Lets the next call go ahead, once all earlier ones have left too. Idempotent. */
  leave(): void {
    this.#hasLeft = true
    this.#passed.resolve()
  }
}
