import type { Clock } from '../../clock.ts'
import { BrokenInvariantError, UnavailableError } from '../../errors.ts'
import type { Checkpoint } from '../../kv/types.ts'
import type { LogIndex } from '../../raft/types.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import type { StateStore } from '../../storage/state/state-store.ts'
import type { StateInForce } from './state-in-force.ts'

/** The state machine tidies up in steps of about a millisecond. This many are done before other work gets a turn. */
const TIDY_STEPS = 3

/**
 * The number of batches that a full checkpoint, or a larger one, is written in. Each batch waits for the disk. A single
 * large batch would keep the processor and the disk busy, and be copied again and again as its buffer grows.
 */
const PIECES = 8

export interface CheckpointSettings {
  /** Changes may wait this long for their checkpoint, in milliseconds. */
  readonly checkpointIntervalMs: number
  /** A checkpoint is due once this many bytes wait for it. */
  readonly checkpointBytes: number
  /** The most memory that waiting changes may take, in bytes. At half of it a checkpoint is due. Default: no limit. */
  readonly maxUnwrittenBytes?: number
  /**
   * The part of the first period that counts as over at the start, from 0 to below 1. Default: 0. It differs from node
   * to node. Otherwise all nodes would write their checkpoints at the same time, and no majority would be fast then.
   */
  readonly headStart?: number
  /** True if the disk is nearly full. Then all space is freed that can be. Default: never. */
  readonly isLow?: () => boolean
}

/**
 * Rows, deleted ones included, may take this many times the space of those that are needed. With a smaller factor, the disk would
 * be busier with freeing space than with the writes of clients.
 */
const SPACE_FACTOR = 1.75

/** Deleted rows may always take this many bytes on top. */
const SPARE_BYTES = 8 * 1024 * 1024

/**
 * Writes the changes of the state machine to the state store in the background, every few seconds or every few MiB. A
 * checkpoint is the state after a whole entry, and is written completely or not at all. Between checkpoints, only the log has
 * the changes on disk. If an entry takes long to apply, its first rows are written early, to free their memory. They do not
 * count before the next checkpoint.
 */
export class Checkpointer {
  readonly #state: StateInForce
  #store: StateStore
  readonly #clock: Clock
  readonly #settings: CheckpointSettings
  #writing: Promise<void> | undefined
  /** A step that frees disk space. */
  #reclaiming: Promise<void> | undefined
  /** True if there may be more to free. */
  #wasteful = true
  /** True if the state machine may have something to tidy up. */
  #untidy = true
  #paused = false
  /** True if the last checkpoint was due because of its size. Then the next one gets no head start. */
  #byBytes = false
  #lastAt: number
  #writtenAt: number
  #index: LogIndex

  constructor(state: StateInForce, store: StateStore, clock: Clock, settings: CheckpointSettings) {
    this.#state = state
    this.#store = store
    this.#clock = clock
    this.#settings = settings
    const { checkpointIntervalMs, headStart = 0 } = settings
    this.#writtenAt = clock.now()
    this.#lastAt = this.#writtenAt - headStart * checkpointIntervalMs
    this.#index = state.machine.applied.index
  }

  /** The state store holds everything up to here. */
  get index(): LogIndex {
    return this.#index
  }

  /** The time since the last checkpoint, or since the start of this node, in milliseconds. */
  get ageMs(): number {
    return this.#clock.now() - this.#writtenAt
  }

  /** Writes a checkpoint if one is due, and tidies up a little between them. Passes on errors of the store. */
  async writeIfDue(): Promise<void> {
    if (this.#writing !== undefined || this.#paused) return
    for (let step = 0; step < TIDY_STEPS && this.#untidy; step++) this.#untidy = this.#state.machine.tidy()
    const {
      checkpointIntervalMs,
      checkpointBytes,
      maxUnwrittenBytes = Infinity,
      headStart = 0,
    } = this.#settings
    const enough = this.#byBytes ? checkpointBytes : checkpointBytes * (1 - headStart)
    const { unwrittenBytes, unwrittenMemoryBytes } = this.#state.machine
    const full = unwrittenBytes >= enough || unwrittenMemoryBytes >= maxUnwrittenBytes / 2
    if (!full && this.#clock.now() - this.#lastAt < checkpointIntervalMs) {
      this.#reclaim()
      return
    }
    // LevelDB never ends a compaction among tables that new ones overlap. So the two take turns.
    if (this.#reclaiming !== undefined && unwrittenMemoryBytes < maxUnwrittenBytes / 4) return
    this.#byBytes = full
    await this.#write()
    this.#wasteful = true
    this.#reclaim()
  }

  /** Begins a step that frees disk space, unless there is too little to free. */
  #reclaim(): void {
    if (!this.#wasteful || this.#reclaiming !== undefined || this.#paused) return
    const { machine } = this.#state
    const { liveBytes, historyBytes, rowBytes } = machine.space
    const spare = SPARE_BYTES + Math.max(0, SPACE_FACTOR * (liveBytes + historyBytes) - rowBytes)
    const ended = (more: boolean): void => {
      this.#wasteful = more
      this.#reclaiming = undefined
    }
    // A failure here only costs space. If the disk is broken, the next checkpoint fails.
    this.#reclaiming = this.#store
      .reclaim?.(machine.rowRanges(), this.#settings.isLow?.() ? 0 : spare)
      .then(ended, () => ended(false))
  }

  /** Writes all changes, for a clean stop. Then the next start has nothing to replay. */
  async flush(): Promise<void> {
    await this.#writing
    // The next start could not use half of an entry.
    if (!this.#state.machine.isBusy) await this.#write()
  }

  /**
   * Writes until the store holds everything up to an entry, which must be applied. Returns earlier while another entry is being
   * applied that takes several turns. Passes on errors of the store. Rejects with BrokenInvariantError if an earlier write has
   * failed, and with UnavailableError if the store is being replaced.
   */
  async writeUpTo(index: LogIndex): Promise<void> {
    while (this.#index < index) {
      if (this.#paused) throw new UnavailableError('this node is installing a snapshot')
      if (this.#state.machine.isBusy) return
      const before = this.#index
      await (this.#writing ?? this.#write())
      if (this.#index === before && this.#writing === undefined && !this.#paused) {
        throw new BrokenInvariantError(`The checkpoint is stuck at entry ${before}`)
      }
    }
  }

  /** A view of the last checkpoint, once none is being written; undefined if there is none yet. Passes on errors. */
  async snapshot(): Promise<StateSnapshot | undefined> {
    while (this.#writing !== undefined) await this.#writing
    // Store and state machine are as of the same checkpoint only in this turn.
    return this.#store.snapshot(this.#state.machine.presentRows())
  }

  /** Stops writing, because the store is about to be replaced. Resolves when the write in progress has ended. */
  async pause(): Promise<void> {
    this.#paused = true
    await this.#writing
    await this.#reclaiming
  }

  /** Goes on with another store, which holds the current state of the machine. */
  resume(store: StateStore): void {
    this.#store = store
    this.#index = this.#state.machine.applied.index
    this.#untidy = this.#wasteful = true
    this.#paused = false
  }

  async #write(): Promise<void> {
    if (this.#paused) return
    this.#lastAt = this.#clock.now()
    const checkpoint = this.#state.machine.freeze()
    if (checkpoint === undefined) return
    this.#writing = this.#writeAll(checkpoint)
    try {
      await this.#writing
    } finally {
      this.#writing = undefined
    }
    if (!checkpoint.isWhole) return
    this.#index = checkpoint.upTo.index
    this.#writtenAt = this.#clock.now()
    this.#untidy = true
  }

  async #writeAll(checkpoint: Checkpoint): Promise<void> {
    const { machine } = this.#state
    await this.#store.writeCheckpoint(checkpoint, this.#pieceBytes(checkpoint))
    while (!machine.checkpointWritten()) await new Promise<void>((resolve) => this.#clock.soon(resolve))
  }

  /** Large checkpoints get larger pieces, not more of them: each piece waits for the disk, which may be slow. */
  #pieceBytes({ bytes }: Checkpoint): number {
    return Math.max(this.#settings.checkpointBytes, bytes) / PIECES
  }
}
