import { AsyncResource } from 'node:async_hooks'
import type { Clock } from '../../common/clock.ts'
import {
  type BalsaError,
  countsAsFailure,
  type ErrorCode,
  InvalidArgumentError,
} from '../../common/errors.ts'
import { type TraceContext, validTrace } from '../../wire/exchange/trace-context.ts'
import type { Reporter } from './reporter.ts'

export type { TraceContext }

/** A call to the cluster, including all its attempts. */
export interface StartedCall {
  /** Usually the method name, such as `put`. See docs/client-monitoring.md for the full list. */
  readonly name: string
}

/** The same object as the `StartedCall`, after the call has ended. */
export interface EndedCall extends StartedCall {
  /** Includes the time spent waiting for a leader. */
  readonly durationMs: number
  /** How many times the request was sent; 0 if it never was. */
  readonly attempts: number
  readonly outcome: 'OK' | ErrorCode
  readonly error: BalsaError | undefined
  /** The address of the last attempt, as `host:port`. */
  readonly endpoint: string | undefined
}

/** Hooks that observe each call. A hook that throws or rejects does not affect the call. */
export interface CallHooks {
  /** Runs in the caller's async context. If it returns a trace context, that is sent with each attempt. */
  onStart?(call: StartedCall): TraceContext | undefined | void
  /** Runs in the same context, before the caller resumes. */
  onEnd?(call: EndedCall): unknown
}

/** Validates the `hooks` option and returns it as an array. Throws InvalidArgumentError. */
export function checkHooks(option: CallHooks | readonly CallHooks[] = []): readonly CallHooks[] {
  const all = [option].flat()
  for (const hooks of all) {
    const kinds = [typeof hooks?.onStart, typeof hooks?.onEnd].filter((kind) => kind !== 'undefined')
    if (kinds.length === 0 || kinds.some((kind) => kind !== 'function'))
      throw new InvalidArgumentError(
        'hooks must be an object with an onStart or onEnd function, or an array of such objects',
      )
  }
  return all
}

/** Reports one call to the hooks. Not created if the client has no hooks. */
export class Observation {
  /** From the first hook that returned one. */
  readonly trace: TraceContext | undefined
  readonly #hooks: readonly CallHooks[]
  readonly #reporter: Reporter
  readonly #clock: Clock
  readonly #call: StartedCall
  readonly #startedAt: number
  readonly #context = new AsyncResource('balsa.call')
  #attempts = 0
  #endpoint: string | undefined

  constructor(name: string, hooks: readonly CallHooks[], reporter: Reporter, clock: Clock) {
    this.#hooks = hooks
    this.#reporter = reporter
    this.#clock = clock
    this.#call = { name }
    this.#startedAt = clock.now()
    for (const hook of hooks) {
      const trace = reporter.guard('the onStart hook', () => hook.onStart?.(this.#call))
      this.trace ??= validTrace(trace)
    }
  }

  /** Counts an attempt. `endpoint` is undefined if it goes to all nodes. */
  sent(endpoint: string | undefined): void {
    this.#attempts++
    this.#endpoint = endpoint
  }

  /** Ends the observation when the promise settles. For calls that bypass the dispatcher. */
  endWith(promise: Promise<unknown>): void {
    promise.then(
      () => this.end(),
      (error: BalsaError) => this.end(error),
    )
  }

  end(refusal?: BalsaError): void {
    const error = countsAsFailure(refusal) ? refusal : undefined
    const result = {
      durationMs: this.#clock.now() - this.#startedAt,
      attempts: this.#attempts,
      outcome: error === undefined ? ('OK' as const) : error.code,
      error,
      endpoint: this.#endpoint,
    }
    // Deferred: a hook may use or close the client, which must not happen while a frame of responses is being
    // processed.
    const notify = (): void => {
      for (const hook of this.#hooks)
        this.#reporter.guard('the onEnd hook', () => hook.onEnd?.(Object.assign(this.#call, result)))
    }
    queueMicrotask(() => this.#context.runInAsyncScope(notify))
  }
}
