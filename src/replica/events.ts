import type { Input, Output } from '../raft/boundary.ts'
import type { LogEntry } from '../raft/types.ts'

/**
 * An event that optional features subscribe to while they are enabled. Publishers iterate over `listeners` directly.
 */
export class Topic<Listener> {
  /** Replaced rather than mutated, so that a listener can unsubscribe while it is being called. */
  listeners: readonly Listener[] = []

  /** Returns an unsubscribe function. */
  subscribe(listener: Listener): () => void {
    this.listeners = [...this.listeners, listener]
    return () => void (this.listeners = this.listeners.filter((other) => other !== listener))
  }
}

/** A replica's events. Listeners run on the write path and must not call the driver. */
export class ReplicaEvents {
  /** The core turned these inputs into this output, which has not been acted on yet. `now` is the driver's clock. */
  readonly stepped = new Topic<(inputs: readonly Input[], output: Output, now: number) => void>()
  /** Like `stepped`, but only for inputs that concern an election or the membership. */
  readonly election = new Topic<(input: Input, output: Output) => void>()
  /** The state machine has just applied this entry, and nothing after it. */
  readonly applied = new Topic<(entry: LogEntry) => void>()
  /**
   * `machine.mirroring` may have changed: a Mirroring entry was applied (fires after `applied`) or a snapshot was
   * installed.
   */
  readonly mirroring = new Topic<() => void>()
  /** The role, term or leader changed, or the node is stopping. */
  readonly status = new Topic<() => void>()
  /** The node has caught up and taken its role, or no longer has. See `ReplicaView.notReady`. */
  readonly readiness = new Topic<() => void>()
  /** A synced log write finished, with its duration. */
  readonly synced = new Topic<(milliseconds: number) => void>()
  /** A checkpoint was written, in about this many batches. */
  readonly checkpointed = new Topic<(milliseconds: number, batches: number) => void>()
  /** The driver ran its periodic maintenance, `lateMs` after its timer was due (negative if early). */
  readonly ticked = new Topic<(lateMs: number) => void>()
}
