import { sendParts } from './message-framing.ts'
import type { MessageStream } from './message-stream.ts'
import type { LookupProblem } from '../common/resolver.ts'

/** A stream that can be used before it is dialed. */
export class HeldStream implements MessageStream {
  protected inner: MessageStream | undefined
  isAborted = false
  readonly #held: ((stream: MessageStream) => void)[] = []

  get unsentBytes(): number {
    return this.inner?.unsentBytes ?? 0
  }

  get lookupProblem(): LookupProblem | undefined {
    return this.inner?.lookupProblem
  }

  send(message: Uint8Array): void {
    this.perform((stream) => stream.send(message))
  }

  sendParts(parts: readonly Uint8Array[]): void {
    this.perform((stream) => sendParts(stream, parts))
  }

  flush(): void {
    this.inner?.flush?.()
  }

  end(): void {
    this.perform((stream) => stream.end())
  }

  pause(): void {
    this.perform((stream) => stream.pause())
  }

  resume(): void {
    this.perform((stream) => stream.resume())
  }

  abort(): void {
    this.isAborted = true
    this.inner?.abort()
  }

  /** By default, actions are held until `start`. */
  protected perform(action: (stream: MessageStream) => void): void {
    if (this.inner === undefined) this.#held.push(action)
    else action(this.inner)
  }

  start(inner: MessageStream): void {
    this.inner = inner
    for (const action of this.#held.splice(0)) action(inner)
  }
}
