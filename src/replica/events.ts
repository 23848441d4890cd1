import type { Input, Output, RoleStatus } from '../raft/boundary.ts'
import type { LogEntry } from '../raft/types.ts'
import type { StopError } from '../common/errors.ts'
import type { ApplyResult } from '../kv/types.ts'
import type { Holding } from '../wire/exchange/fast-writes.ts'
import { type ErrorHandler, guarded, rethrow } from '../common/error-handler.ts'
import type { StalenessState } from './lifecycle/staleness.ts'

/**
 * An event that optional features subscribe to while they are enabled. Publishers iterate over `listeners` directly.
 */
export class Topic<Listener extends (...args: never[]) => void> {
  /** Replaced rather than mutated, so that a listener can unsubscribe while it is being called. */
  listeners: readonly Listener[] = []
  readonly #owner: { readonly onError: ErrorHandler }

  constructor(owner: { readonly onError: ErrorHandler }) {
    this.#owner = owner
  }

  /** Like `subscribe`, for a listener on which no data depends. Its errors are reported, and the node continues. */
  observe(listener: Listener): () => void {
    return this.subscribe(guarded(listener, this.#owner.onError) as Listener)
  }

  /** Returns an unsubscribe function. If the listener throws, the node stops. */
  subscribe(listener: Listener): () => void {
    this.listeners = [...this.listeners, listener]
    return () => void (this.listeners = this.listeners.filter((other) => other !== listener))
  }
}

/** A replica's events. Listeners run on the write path. Only those of `ticked` may step the core. */
export class ReplicaEvents {
  readonly onError: ErrorHandler

  constructor(onError: ErrorHandler = rethrow) {
    this.onError = onError
  }

  /** The core turned these inputs into this output, which has not been acted on yet. `now` is the driver's clock. */
  readonly stepped = new Topic<(inputs: readonly Input[], output: Output, now: number) => void>(this)
  /** Like `stepped`, but only for inputs that concern an election or the membership. */
  readonly election = new Topic<(input: Input, output: Output) => void>(this)
  /** The state machine is about to apply this entry, or its next part. */
  readonly applying = new Topic<(entry: LogEntry) => void>(this)
  /** The state machine has just applied this entry, and nothing after it. */
  readonly applied = new Topic<(entry: LogEntry, result: ApplyResult) => void>(this)
  /** A timestamp was applied. There is one about a second after any change, and at least one every ten minutes. */
  readonly stamped = new Topic<() => void>(this)
  /** A batch of entries has been applied. */
  readonly advanced = new Topic<() => void>(this)
  /** A snapshot has replaced the state machine, or it was unloaded to make room for one. */
  readonly replaced = new Topic<() => void>(this)
  /** The configurations in the log have changed. */
  readonly reconfigured = new Topic<(configurations: NonNullable<Output['configurations']>) => void>(this)
  /**
   * `machine.archiveAndStandby` may have changed: an ArchiveOrStandby entry was applied (fires after `applied`) or a snapshot was
   * installed.
   */
  readonly archiveAndStandby = new Topic<() => void>(this)
  /** `machine.featureLevel` may have changed: a FeatureLevel entry was applied, or a snapshot was installed. */
  readonly featureLevel = new Topic<() => void>(this)
  /** The role, term or leader changed. */
  readonly status = new Topic<(status: RoleStatus) => void>(this)
  /** The cluster's ids or a peer's client address changed. */
  readonly cluster = new Topic<() => void>(this)
  /** A peer has connected, possibly after a restart. */
  readonly peerConnected = new Topic<() => void>(this)
  /** The node has begun to stop. */
  readonly stopping = new Topic<() => void>(this)
  /** Fires once if the node fails. It then no longer participates, and its process must exit. */
  readonly failed = new Topic<(error: StopError) => void>(this)
  /** The node has caught up and taken its role, or no longer has. See `ReplicaView.notReady`. */
  readonly readiness = new Topic<() => void>(this)
  /** A joining node has caught up, and lacks only its vote. */
  readonly promotable = new Topic<() => void>(this)
  /** The node has begun or ceased to send its clients elsewhere, or does so for another reason. */
  readonly stale = new Topic<(state: StalenessState, previous: StalenessState) => void>(this)
  /** A synced log write finished, with its duration. */
  readonly synced = new Topic<(milliseconds: number) => void>(this)
  /** This node has taken the copy of a fast write or, as the leader, has its entry on disk. */
  readonly held = new Topic<(command: Uint8Array, holding: Holding) => void>(this)
  /** A checkpoint was written, in about this many batches. */
  readonly checkpointed = new Topic<(milliseconds: number, batches: number) => void>(this)
  /** Periodic work is due, `lateMs` after the driver's timer was due (negative if early). */
  readonly ticked = new Topic<(lateMs: number) => void>(this)
}
