import type { Input, Output } from '../raft/boundary.ts'
import type { LogEntry } from '../raft/types.ts'

/** An event that optional features subscribe to while they are enabled. Publishers loop over `listeners` themselves. */
export class Topic<Listener> {
  /** Replaced rather than changed, so that a listener may unsubscribe while it is called. */
  listeners: readonly Listener[] = []

  /** Returns the function that unsubscribes. */
  subscribe(listener: Listener): () => void {
    this.listeners = [...this.listeners, listener]
    return () => void (this.listeners = this.listeners.filter((other) => other !== listener))
  }
}

/** The events of a replica. Listeners run on the write path, and must not call the driver. */
export class ReplicaEvents {
  /** The core has turned these inputs into this output, which has not been carried out yet. `now` is the driver's clock. */
  readonly stepped = new Topic<(inputs: readonly Input[], output: Output, now: number) => void>()
  /** The same, but only after an input that concerns an election or the members. */
  readonly election = new Topic<(input: Input, output: Output) => void>()
  /** The state machine has just applied this entry, and no later one. */
  readonly applied = new Topic<(entry: LogEntry) => void>()
  /** `machine.mirroring` may have changed: a Mirroring entry was applied (after `applied`), or a snapshot installed. */
  readonly mirroring = new Topic<() => void>()
  /** The role, the term or the leader has changed, or the node has begun to stop. */
  readonly status = new Topic<() => void>()
  /** A synced write of the log has taken this long. */
  readonly synced = new Topic<(milliseconds: number) => void>()
  /** The driver counts time, this long after its timer was due; negative if before. */
  readonly ticked = new Topic<(lateMs: number) => void>()
}
