import { type Clock, nextTurn } from '../../common/clock.ts'
import { BrokenInvariantError, UnavailableError } from '../../common/errors.ts'
import type { Checkpoint } from '../../kv/types.ts'
import type { LogIndex } from '../../raft/types.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import type { StateStore } from '../../storage/state/state-store.ts'
import type { ReplicaEvents } from '../events.ts'
import type { CurrentState } from './current-state.ts'
import { Priority, type Scheduler } from '../../common/scheduler.ts'

/** The state machine cleans up in steps of about a millisecond, or ten in a large store. At most this many run per call. */
const CLEANUP_STEPS = 3

/**
 * The number of batches in which a checkpoint of `checkpointBytes` or more is written. Each batch waits for the disk.
 * A single large batch would tie up the CPU and the disk, and be copied repeatedly as its buffer grows.
 */
const BATCH_COUNT = 8

export interface CheckpointSettings {
  /** The maximum time that changes wait for a checkpoint, in milliseconds. */
  readonly checkpointIntervalMs: number
  /** A checkpoint is due once this many bytes are unwritten. */
  readonly checkpointBytes: number
  /** The maximum memory for unwritten changes, in bytes. A checkpoint is due at half of this. Default: no limit. */
  readonly maxUnwrittenBytes?: number
  /**
   * The fraction of the first period that counts as already elapsed at startup, in [0, 1). Default: 0. It differs
   * between nodes, because otherwise they would all write checkpoints at the same time and no majority would be fast.
   */
  readonly headStart?: number
  /** True if the disk is nearly full, in which case all reclaimable space is freed. Default: never. */
  readonly isLow?: () => boolean
  /** Cleanup waits while this returns true. */
  readonly needsCompactedChanges?: () => boolean
  /** See `ReplicaEvents.checkpointed`. */
  readonly written?: ReplicaEvents['checkpointed']
}

/**
 * Rows, including deleted ones, may take up this multiple of the space that the needed rows do. With a smaller
 * factor, the disk would spend more time reclaiming space than on client writes.
 */
const SPACE_FACTOR = 1.75

/** Deleted rows may always take up this many additional bytes. */
const SPARE_BYTES = 8 * 1024 * 1024

/**
 * Writes the state machine's changes to the state store in the background, every few seconds or every few MiB. A
 * checkpoint is the state after a complete entry, and is written atomically. Between checkpoints, changes are on disk
 * only in the log. If an entry is slow to apply, its first rows are written early to free their memory, but they take
 * effect only with the next checkpoint.
 */
export class Checkpointer {
  readonly #state: CurrentState
  #store: StateStore
  readonly #scheduler: Scheduler
  readonly #clock: Clock
  readonly #settings: CheckpointSettings
  #writing: Promise<void> | undefined
  /** The space reclamation step in progress. */
  #reclaiming: Promise<void> | undefined
  /** The read that cleanup is waiting for. */
  #prefetching: Promise<void> | undefined
  /** True if there may be more space to reclaim. */
  #mayReclaim = true
  /** True if the state machine may have cleanup to do. A field, because it is read at every heartbeat. */
  needsCleanup = true
  /**
   * True if a checkpoint was due while an entry was partly applied. Call `writeIfDue` when that entry ends: beside a
   * heavy writer, hardly any tick falls between two entries.
   */
  isOverdue = false
  #paused = false
  /** True if the last checkpoint was triggered by size, in which case the next one gets no head start. */
  #triggeredBySize = false
  #lastAt: number
  #writtenAt: number
  /** When the checkpoint in progress last advanced. Undefined unless the store is writing one. */
  #advancedAt: number | undefined
  #index: LogIndex

  constructor(state: CurrentState, store: StateStore, scheduler: Scheduler, settings: CheckpointSettings) {
    const { clock } = scheduler
    this.#scheduler = scheduler
    this.#state = state
    this.#store = store
    this.#clock = clock
    this.#settings = settings
    const { checkpointIntervalMs, headStart = 0 } = settings
    this.#writtenAt = clock.now()
    this.#lastAt = this.#writtenAt - headStart * checkpointIntervalMs
    this.#index = state.machine.applied.index
  }

  /** The state store contains everything up to this index. */
  get index(): LogIndex {
    return this.#index
  }

  /** True while the store is being replaced. */
  get isPaused(): boolean {
    return this.#paused
  }

  /** The time since the last checkpoint, or since startup, in milliseconds. */
  get ageMs(): number {
    return this.#clock.now() - this.#writtenAt
  }

  /** How long the checkpoint in progress has waited for one write, in milliseconds. */
  get waitingMs(): number {
    return this.#advancedAt === undefined ? 0 : this.#clock.now() - this.#advancedAt
  }

  /** Like `waitingMs`, but 0 as long as there is memory to apply more entries. */
  get blockedMs(): number {
    const { maxUnwrittenBytes = Infinity } = this.#settings
    return this.#state.machine.unwrittenMemoryBytes > maxUnwrittenBytes ? this.waitingMs : 0
  }

  /** Writes a checkpoint if one is due, and does some cleanup in between. Store errors propagate. */
  async writeIfDue(): Promise<void> {
    if (this.#writing !== undefined || this.#paused) return
    if (this.needsCleanup) this.cleanUp()
    const {
      checkpointIntervalMs,
      checkpointBytes,
      maxUnwrittenBytes = Infinity,
      headStart = 0,
    } = this.#settings
    const thresholdBytes = this.#triggeredBySize ? checkpointBytes : checkpointBytes * (1 - headStart)
    const { isBusy, unwrittenBytes, unwrittenMemoryBytes } = this.#state.machine
    const full = unwrittenBytes >= thresholdBytes || unwrittenMemoryBytes >= maxUnwrittenBytes / 2
    const isDue = (this.isOverdue && !isBusy) || this.#clock.now() - this.#lastAt >= checkpointIntervalMs
    if (!full && !isDue) {
      this.#reclaim()
      return
    }
    // A LevelDB compaction never finishes while new tables overlap its range, so checkpoints and reclamation
    // alternate.
    if (this.#reclaiming !== undefined && unwrittenMemoryBytes < maxUnwrittenBytes / 4) return
    this.#triggeredBySize = full
    await this.#write()
    this.#mayReclaim = true
    this.#reclaim()
  }

  /** Makes the next checkpoint due now. */
  writeSoon(): void {
    this.#lastAt = -Infinity
  }

  /** Does a few milliseconds of cleanup. Returns whether more can be done now. Throws DamagedDataError. */
  cleanUp(): boolean {
    if (this.#writing !== undefined || this.#paused || this.#settings.needsCompactedChanges?.()) return false
    const startedAt = this.#clock.now()
    for (let step = 0; step < CLEANUP_STEPS && this.needsCleanup; step++) {
      this.#prefetching ??= this.#state.machine.prefetchCleanup()?.then(() => {
        this.#prefetching = undefined
      })
      if (this.#prefetching !== undefined) break
      this.needsCleanup = this.#state.machine.tidy()
      // It must keep up with the writes, so it is not background work.
      if (!this.#scheduler.spend(Priority.Apply, startedAt)) break
    }
    return this.needsCleanup
  }

  /** Starts a step that reclaims space and summarizes rows, unless there is too little of either to do. */
  #reclaim(): void {
    if (!this.#mayReclaim || this.#reclaiming !== undefined || this.#paused) return
    const { machine } = this.#state
    const { liveBytes, historyBytes, rowBytes } = machine.space
    const spare = SPARE_BYTES + Math.max(0, SPACE_FACTOR * (liveBytes + historyBytes) - rowBytes)
    const onReclaimed = (more: boolean): void => {
      this.#mayReclaim = more
      this.#reclaiming = undefined
    }
    // A failure here only wastes space or startup time. If the disk is broken, the next checkpoint will fail, and the
    // scrubber finds damage.
    const [store, rows, isLow] = [this.#store, machine.rowRanges(), this.#settings.isLow?.() ?? false]
    const summarize = async (mayReclaim: boolean): Promise<boolean> =>
      (!isLow && !this.#paused && (await store.summarize?.(rows)) === true) || mayReclaim
    this.#reclaiming = store
      .reclaim?.(rows, isLow ? 0 : spare)
      .then(summarize)
      .then(onReclaimed, () => onReclaimed(false))
  }

  /** Writes all changes for a clean shutdown, so that the next start has nothing to replay. */
  async flush(): Promise<void> {
    await this.#writing
    // A partially applied entry would be useless to the next start.
    if (!this.#state.machine.isBusy) await this.#write()
  }

  /**
   * Writes until the store contains everything up to `index`, which must be applied or in progress. Returns early
   * while an entry is being applied over several turns; a checkpoint then follows that entry. Store errors propagate.
   * Rejects with BrokenInvariantError if an earlier write failed, and with UnavailableError if the store is being
   * replaced.
   */
  async writeUpTo(index: LogIndex): Promise<void> {
    while (this.#index < index) {
      if (this.#paused) throw new UnavailableError('this node is installing a snapshot')
      if (this.#state.machine.isBusy) {
        this.isOverdue = true
        return
      }
      // A write that is already in progress may contain only cleanup, and so not advance the index.
      if (this.#writing !== undefined) {
        await this.#writing
        continue
      }
      const before = this.#index
      await this.#write()
      if (this.#index === before && this.#writing === undefined && !this.#paused) {
        throw new BrokenInvariantError(`The checkpoint is stuck at entry ${before}`)
      }
    }
  }

  /**
   * Waits for any write in progress, then returns a view of the last checkpoint, or undefined if there is none yet.
   * Errors propagate.
   */
  async snapshot(): Promise<StateSnapshot | undefined> {
    while (this.#writing !== undefined) await this.#writing
    // The store and the state machine are at the same checkpoint only during this turn.
    return this.#store.snapshot(this.#state.machine.liveRows())
  }

  /** Stops writing, because the store is about to be replaced. Resolves when the write in progress has finished. */
  async pause(): Promise<void> {
    this.#paused = true
    await this.#writing
    await this.#reclaiming
    await this.#prefetching
  }

  /** Resumes with a new store, which must contain the machine's current state. */
  resume(store: StateStore): void {
    this.#store = store
    this.#index = this.#state.machine.applied.index
    this.needsCleanup = this.#mayReclaim = true
    this.#paused = false
  }

  async #write(): Promise<void> {
    if (this.#paused) return
    this.#lastAt = this.#clock.now()
    this.isOverdue = this.#state.machine.isBusy
    const checkpoint = this.#state.machine.freeze()
    if (checkpoint === undefined) return
    this.#writing = this.#writeAll(checkpoint)
    try {
      await this.#writing
    } finally {
      this.#writing = undefined
    }
    if (!checkpoint.isComplete) return
    this.#index = checkpoint.upTo.index
    this.#writtenAt = this.#clock.now()
    this.needsCleanup = true
  }

  async #writeAll(checkpoint: Checkpoint): Promise<void> {
    const { machine } = this.#state
    const advanced = (): void => void (this.#advancedAt = this.#clock.now())
    advanced()
    await this.#store.writeCheckpoint(checkpoint, this.#batchBytes(checkpoint), advanced)
    this.#advancedAt = undefined
    for (const listener of this.#settings.written?.listeners ?? [])
      listener(
        this.#clock.now() - this.#lastAt,
        Math.ceil(checkpoint.bytes / this.#batchBytes(checkpoint)) || 1,
      )
    while (!machine.checkpointWritten()) await nextTurn(this.#clock)
  }

  /**
   * Large checkpoints use larger batches rather than more of them, because each batch waits for a possibly slow disk.
   */
  #batchBytes({ bytes }: Checkpoint): number {
    return Math.max(this.#settings.checkpointBytes, bytes) / BATCH_COUNT
  }
}
