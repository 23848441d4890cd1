import type { EventEmitter } from 'node:events'
import { inspect, types } from 'node:util'
import { InvalidArgumentError } from '../../common/errors.ts'

/** A pino-style logger: fields first, then the message. `console` also works. */
export interface Logger {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

const LEVELS = ['debug', 'info', 'warn', 'error'] as const

/** Calls the application's logger, listeners and hooks, and isolates the client from their errors. */
export class Reporter {
  readonly #logger: Logger | undefined
  /** A broken hook fails on every call, so each callback gets only one process warning. */
  readonly #warned = new Set<string>()

  /** @throws InvalidArgumentError */
  constructor(logger?: Logger) {
    if (logger !== undefined && LEVELS.some((level) => typeof logger?.[level] !== 'function'))
      throw new InvalidArgumentError(`logger must have the methods ${LEVELS.join(', ')}, like a pino logger`)
    this.#logger = logger
  }

  log(level: keyof Logger, fields: object, message: string): void {
    tryCall(
      () => this.#logger?.[level](fields, message),
      (error) => this.#warn('the logger', error),
    )
  }

  /** Like `emitter.emit`, but continues with the next listener if one throws. */
  emit(emitter: Pick<EventEmitter, 'rawListeners'>, event: string, ...values: unknown[]): void {
    for (const listener of emitter.rawListeners(event))
      this.guard(`a listener for ${event}`, () => Reflect.apply(listener, emitter, values))
  }

  /** Returns the result of `run`, or undefined if it throws. */
  guard(label: string, run: () => unknown): unknown {
    return tryCall(run, (error) => {
      if (this.#logger === undefined) this.#warn(label, error)
      else this.log('error', { err: error }, `${label} failed`)
    })
  }

  #warn(label: string, error: unknown): void {
    if (this.#warned.has(label)) return
    this.#warned.add(label)
    process.emitWarning(`Balsa: ${label} failed`, { code: 'BALSA_CALLBACK_FAILED', detail: inspect(error) })
  }
}

function tryCall(run: () => unknown, onError: (error: unknown) => void): unknown {
  try {
    const result = run()
    if (types.isPromise(result)) result.catch(onError)
    return result
  } catch (error) {
    onError(error)
    return undefined
  }
}
