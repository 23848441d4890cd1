import type { IncomingListener, IncomingStream, MessageListener, StreamStatus } from './message-stream.ts'
import { internalStatus } from './grpc-errors.ts'

type Listener = MessageListener & Partial<IncomingListener>

/** Wraps a listener, so that an error in it fails only the client's stream that it serves. */
export class GuardedListener implements IncomingListener {
  readonly countsRequests: boolean
  readonly #listener: Listener
  readonly #stream: Pick<IncomingStream, 'fail'>

  constructor(listener: Listener, stream: Pick<IncomingStream, 'fail'>) {
    this.countsRequests = listener.countsRequests === true
    this.#listener = listener
    this.#stream = stream
  }

  message(bytes: Uint8Array): void {
    this.#notify(() => this.#listener.message(bytes))
  }

  arriving(): void {
    this.#notify(() => this.#listener.arriving?.())
  }

  left(bytes: number): void {
    this.#notify(() => this.#listener.left?.(bytes))
  }

  backlogDrained(): void {
    this.#notify(() => this.#listener.backlogDrained?.())
  }

  ended(): void {
    this.#notify(() => this.#listener.ended?.())
  }

  closed(status: StreamStatus | undefined): void {
    this.#notify(() => this.#listener.closed(status))
  }

  #notify(call: () => void): void {
    try {
      call()
    } catch (error) {
      this.#stream.fail(internalStatus(error))
    }
  }
}
