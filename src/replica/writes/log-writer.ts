import type { Stopwatch } from '../../common/clock.ts'
import type { Write } from '../../raft/boundary.ts'
import type { Message } from '../../raft/messages.ts'
import type { Term } from '../../raft/types.ts'
import type { LogStore } from '../../storage/log/log-store.ts'
import { TransferError } from '../../transport/transport.ts'
import type { FastWrites } from './fast-writes.ts'
import type { HeldChanges } from '../../wire/exchange/fast-writes.ts'

/** Reports the outcome of log writes. */
export interface LogWriterEvents {
  /**
   * Everything up to this write is on disk, and the messages that depended on it may be sent. `writeId` is undefined
   * if the batch only trimmed the log.
   */
  written(writeId: number | undefined, deferred: readonly Message[]): void
  /** The disk failed. Nothing more is written. */
  failed(error: unknown): void
}

/**
 * Writes to the log, and defers the messages that depend on those writes. Only one write runs at a time: everything
 * that arrived since the last one started goes into a single synced batch (group commit).
 */
export class LogWriter {
  readonly #log: LogStore
  readonly #stopwatch: Stopwatch
  readonly #events: LogWriterEvents
  readonly #fastWrites: Pick<FastWrites, 'changes' | 'due' | 'written'>
  /** Writes that have not started, and the messages that must wait for them. */
  #writes: Write[] = []
  #deferred: Message[] = []
  /** The messages waiting for the write in progress, or undefined if no write is in progress. */
  #inFlightMessages: Message[] | undefined
  #inFlightWrites = 0
  /** The newest term passed to `add`, or 0 if there was none. */
  #term: Term = 0
  #last = Promise.resolve()
  /** The duration of the write before the last one. */
  #previousMs = 0
  /** The write that a `whenWritten` call is waiting for. */
  #awaited: { readonly id: number; readonly settle: (error?: Error) => void } | undefined

  /** @param fastWrites the writes that this node holds for the leader, which are persisted together with the log */
  constructor(
    log: LogStore,
    stopwatch: Stopwatch,
    events: LogWriterEvents,
    fastWrites: Pick<FastWrites, 'changes' | 'due' | 'written'>,
  ) {
    this.#log = log
    this.#fastWrites = fastWrites
    this.#stopwatch = stopwatch
    this.#events = events
  }

  /** True if a write is in progress. */
  get busy(): boolean {
    return this.#inFlightMessages !== undefined
  }

  /**
   * How long the write in progress has been running, if the core knows nothing of it and has added nothing since.
   * Otherwise 0. Such a write only trims the log or stores fast writes.
   */
  get unnoticedMs(): number {
    return this.#inFlightWrites + this.#writes.length === 0 ? this.#stopwatch.runningMs : 0
  }

  /** The shorter of the last two writes, because one that starts a new segment takes several syncs. */
  get usualMs(): number {
    return Math.min(this.#previousMs, this.#stopwatch.lastMs)
  }

  /** Resolves when the write in progress has finished, successfully or not. */
  get last(): Promise<void> {
    return this.#last
  }

  /**
   * Resolves when everything up to this write is on disk. Rejects with a TransferError if the node stops first.
   * Supports one caller at a time, since only a snapshot that replaces the log waits this way.
   */
  whenWritten({ id }: Write): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#awaited = { id, settle: (error) => (error === undefined ? resolve() : reject(error)) }
    })
  }

  /** Rejects any pending `whenWritten` promise, because the node is stopping. */
  stop(): void {
    this.#awaited?.settle(new TransferError('this node is stopping', { resumable: false }))
    this.#awaited = undefined
  }

  add(write: Write): void {
    this.#writes.push(write)
    this.#term = write.hardState?.currentTerm ?? this.#term
  }

  /**
   * Defers the messages until all writes so far are durable. If no write is pending, returns them to be sent
   * immediately.
   */
  deferUntilDurable(messages: readonly Message[]): readonly Message[] {
    if (this.#writes.length > 0) this.#deferred.push(...messages)
    else if (this.#inFlightMessages !== undefined) this.#inFlightMessages.push(...messages)
    else return messages
    return []
  }

  /**
   * Starts the next write, unless one is in progress. A write that resets the log gets its own batch. Deferred
   * messages wait for the last batch. If part of the log is ready to be trimmed, the trim is included in the batch,
   * or makes up the whole batch if there is nothing to write.
   *
   * A message is dropped if a newer term starts within the batch, because it may acknowledge an entry that the new
   * leader overwrote before it reached the disk. Dropping it is safe, since the network may lose any message.
   */
  startWrite(): void {
    if (this.#inFlightMessages !== undefined) return
    if (this.#writes.length === 0 && !this.#log.trimReady && !this.#fastWrites.due) return
    const reset = this.#writes.findIndex((write) => write.reset !== undefined)
    const writes = this.#writes.splice(0, reset === -1 ? this.#writes.length : Math.max(reset, 1))
    const deferred = this.#writes.length === 0 ? this.#deferred.splice(0) : []
    this.#inFlightMessages = deferred.filter(({ term }) => term >= this.#term)
    this.#inFlightWrites = writes.length
    const held = reset === 0 ? undefined : this.#fastWrites.changes()
    this.#stopwatch.start()
    this.#last = this.#write(writes, held, reset === 0)
  }

  async #write(writes: readonly Write[], held: HeldChanges | undefined, isReset: boolean): Promise<void> {
    try {
      await this.#log.append(writes, held)
      this.#previousMs = this.#stopwatch.lastMs
      this.#stopwatch.stop()
      if (!isReset) this.#fastWrites.written()
      const deferred = this.#inFlightMessages!
      this.#inFlightMessages = undefined
      const id = writes.at(-1)?.id
      if (id !== undefined && this.#awaited !== undefined && this.#awaited.id <= id) {
        this.#awaited.settle()
        this.#awaited = undefined
      }
      this.#events.written(id, deferred)
      // Responses leave in microtasks, and the mark's write can block on the file system's journal.
      await Promise.resolve()
      this.#log.writeMark()
    } catch (error) {
      this.#events.failed(error)
    }
  }
}
