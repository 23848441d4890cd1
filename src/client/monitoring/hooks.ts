import type { Clock } from '../../clock.ts'
import { type BalsaError, type ErrorCode, InvalidArgumentError } from '../../errors.ts'
import { type TraceContext, validTrace } from '../../wire/trace-context.ts'
import type { Reporter } from './reporter.ts'

export type { TraceContext }

/** A call to the cluster, with all its attempts. */
export interface StartedCall {
  /** Mostly the name of the method, such as `put`. All names are in docs/client-monitoring.md. */
  readonly name: string
}

/** The same object once the call has ended. */
export interface EndedCall extends StartedCall {
  /** Includes the time spent waiting for a leader. */
  readonly durationMs: number
  /** The number of times that the request was sent: 0 if it never was. */
  readonly attempts: number
  readonly outcome: 'OK' | ErrorCode
  readonly error: BalsaError | undefined
  /** The address of the last attempt, as `host:port`. */
  readonly endpoint: string | undefined
}

/** Observes each call of a client. A hook that throws or rejects does not affect the call. */
export interface CallHooks {
  /** Runs in the caller's async context. A trace context that it returns is sent with each attempt. */
  onStart?(call: StartedCall): TraceContext | undefined | void
  /** Runs before the caller continues. */
  onEnd?(call: EndedCall): unknown
}

/** Returns the option `hooks` as a list. Throws InvalidArgumentError. */
export function checkHooks(given: CallHooks | readonly CallHooks[] = []): readonly CallHooks[] {
  const all = [given].flat()
  for (const hooks of all) {
    const kinds = [typeof hooks?.onStart, typeof hooks?.onEnd].filter((kind) => kind !== 'undefined')
    if (kinds.length === 0 || kinds.some((kind) => kind !== 'function'))
      throw new InvalidArgumentError(
        'hooks must be an object with an onStart or onEnd function, or an array of such objects',
      )
  }
  return all
}

/** Tells the hooks of one call. A client without hooks makes none of these. */
export class Observation {
  /** From the first hook that returned one. */
  readonly trace: TraceContext | undefined
  readonly #hooks: readonly CallHooks[]
  readonly #reporter: Reporter
  readonly #clock: Clock
  readonly #call: StartedCall
  readonly #startedAt: number
  #attempts = 0
  #endpoint: string | undefined

  constructor(name: string, hooks: readonly CallHooks[], reporter: Reporter, clock: Clock) {
    this.#hooks = hooks
    this.#reporter = reporter
    this.#clock = clock
    this.#call = { name }
    this.#startedAt = clock.now()
    for (const each of hooks) {
      const trace = reporter.guard('the onStart hook', () => each.onStart?.(this.#call))
      this.trace ??= validTrace(trace)
    }
  }

  /** Counts an attempt. It has no endpoint if it goes to all nodes. */
  sent(endpoint: string | undefined): void {
    this.#attempts++
    this.#endpoint = endpoint
  }

  /** Ends when the promise settles. For calls that do not go through the dispatcher. */
  endWith(answer: Promise<unknown>): void {
    answer.then(
      () => this.end(),
      (error: BalsaError) => this.end(error),
    )
  }

  end(error?: BalsaError): void {
    const result = {
      durationMs: this.#clock.now() - this.#startedAt,
      attempts: this.#attempts,
      outcome: error === undefined ? ('OK' as const) : error.code,
      error,
      endpoint: this.#endpoint,
    }
    // A hook may use or close the client, which must not happen in the middle of a frame of answers.
    queueMicrotask(() => {
      for (const each of this.#hooks)
        this.#reporter.guard('the onEnd hook', () => each.onEnd?.(Object.assign(this.#call, result)))
    })
  }
}
