import type { Span } from './tracer.ts'

const NO_LISTENERS: readonly ((code: number) => void)[] = Object.freeze([])

/** Tracks the size and completion of a served call or stream, for observers. */
export class CountedCall {
  /** The bytes of messages, without framing. */
  receivedBytes = 0
  sentBytes = 0
  /** Set before the handler runs, if the call is traced. */
  span: Span | undefined
  #listeners = NO_LISTENERS

  /** Calls `listener` once, with the gRPC status, however the call ends. It must not have ended yet. */
  onEnd(listener: (code: number) => void): void {
    this.#listeners = [...this.#listeners, listener]
  }

  /** Only the first status counts. */
  protected reportEnd(code: number): void {
    const listeners = this.#listeners
    if (listeners === NO_LISTENERS) return
    this.#listeners = NO_LISTENERS
    for (const listener of listeners) listener(code)
  }
}
