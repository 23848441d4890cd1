import { BalsaError, JobNotRecordedError, LockedError, LockLostError } from '../../common/errors.ts'
import { contextOf, withContext } from './error-context.ts'
import { subjectOf } from './promise.ts'

interface Signals {
  readonly signal?: AbortSignal | undefined
  readonly stopSignal?: AbortSignal | undefined
}

/**
 * A call of a method that is built on others. Its errors name that method, and not the inner one that failed. The
 * application's own errors pass through unchanged: those of its functions, and the reasons of its signals.
 */
export class CompositeCall {
  readonly #method: string
  readonly #subject: unknown
  readonly #signals: Signals | undefined
  readonly #applicationErrors = new WeakSet<BalsaError>()

  /** @param subject as in `promiseOf` */
  constructor(method: string, subject?: unknown, signals?: Signals) {
    this.#method = method
    this.#subject = subject
    this.#signals = signals
  }

  async run<Result>(work: (call: this) => Promise<Result>): Promise<Result> {
    try {
      return await work(this)
    } catch (error) {
      throw this.#named(error)
    }
  }

  async *iterate<Item>(items: AsyncIterable<Item>): AsyncGenerator<Item> {
    try {
      yield* items
    } catch (error) {
      throw this.#named(error)
    }
  }

  /** Marks an error as the application's, and returns it. */
  exempt(error: unknown): unknown {
    if (error instanceof BalsaError) this.#applicationErrors.add(error)
    return error
  }

  /** Exempts the errors of a function whose result will be awaited. Anything else is left for validation to reject. */
  exempting<Input, Result>(task: (input: Input) => Result): (input: Input) => Promise<Awaited<Result>> {
    if (typeof task !== 'function') return task
    return (input) => {
      try {
        // Awaiting it here would delay its end, and a signal that is aborted in between makes a task unfinished.
        const result = Promise.resolve(task(input))
        result.catch((error: unknown) => this.exempt(error))
        return result
      } catch (error) {
        throw this.exempt(error)
      }
    }
  }

  #named(error: unknown): unknown {
    if (!(error instanceof BalsaError) || this.#applicationErrors.has(error)) return error
    const { signal, stopSignal } = this.#signals ?? {}
    if (error === signal?.reason || error === stopSignal?.reason) return error
    const message = withoutMethod(error)
    // These name their lock or job.
    if ([LockedError, LockLostError, JobNotRecordedError].some((type) => error instanceof type))
      return copyOf(error, message)
    const named = copyOf(error, `${this.#method}${subjectOf(this.#subject)}: ${message}`)
    // Without a subject, the command line omits the method, which need not resemble the command.
    return withContext(named, { method: this.#method, subject: '', message })
  }
}

/** An error's message without the inner method, which may also be in a cause that it quotes. */
function withoutMethod(error: BalsaError): string {
  const { cause } = error
  const context = contextOf(error)
  if (context !== undefined && 'method' in context) return context.message
  return cause instanceof BalsaError
    ? error.message.replace(cause.message, () => withoutMethod(cause))
    : error.message
}

/** Several calls may fail with the same error, such as that of a closed client, so it must not be changed. */
function copyOf(error: BalsaError, message: string): BalsaError {
  const copy = Object.setPrototypeOf(new Error(message), Object.getPrototypeOf(error) as object) as BalsaError
  for (const [name, property] of Object.entries(Object.getOwnPropertyDescriptors(error)))
    if (name !== 'message' && name !== 'stack') Object.defineProperty(copy, name, property)
  Error.captureStackTrace(copy, copyOf)
  return copy
}
