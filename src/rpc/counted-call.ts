import type { Span } from './tracer.ts'
import { type ErrorHandler, rethrow } from '../common/error-handler.ts'
import type { StreamStatus } from './message-stream.ts'

const NO_LISTENERS: readonly ((code: number) => void)[] = Object.freeze([])

/** Tracks the size and completion of a served call or stream, for observers. */
export class CountedCall {
  /** The bytes of messages, without framing. */
  receivedBytes = 0
  sentBytes = 0
  /** Set before the handler runs, if the call is traced. */
  span: Span | undefined
  #listeners = NO_LISTENERS
  readonly #onError: ErrorHandler

  constructor(onError: ErrorHandler = rethrow) {
    this.#onError = onError
  }

  /** Calls `listener` once, with the gRPC status, however the call ends. It must not have ended yet. */
  onEnd(listener: (code: number) => void): void {
    this.#listeners = [...this.#listeners, listener]
  }

  /** Only the first status counts. */
  protected reportEnd(code: number): void {
    const listeners = this.#listeners
    if (listeners === NO_LISTENERS) return
    this.#listeners = NO_LISTENERS
    for (const listener of listeners) {
      try {
        listener(code)
      } catch (error) {
        this.#onError(error)
      }
    }
  }

  /** Call with every failure, even if the call has already ended. */
  protected reportIfUnexpected({ unexpected }: StreamStatus): void {
    if (unexpected !== undefined) this.#onError(unexpected.error)
  }
}
