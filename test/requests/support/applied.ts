import { AppliedLog } from '../../../src/replica/applied-log.ts'
import type { StateMachine } from '../../../src/kv/types.ts'

/** A node's log, with an applied index that the test controls. */
export class TestLog extends AppliedLog {
  readonly #machine: { applied: { index: number } }

  constructor(index = 0) {
    const machine = { applied: { index } }
    super({ machine: machine as unknown as StateMachine })
    this.#machine = machine
  }

  /** Whether something is waiting for an entry. */
  isAwaited = false

  override whenReached(upTo: number, run: () => void): () => void {
    this.isAwaited = true
    return super.whenReached(upTo, run)
  }

  apply(upTo: number): void {
    this.#machine.applied.index = upTo
    this.advanced()
  }
}
