import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import type { HistoryUsage, RetentionPolicy } from '../../kv/history/retention.ts'
import type { MemoryStatus } from '../health/memory.ts'

/** By default, history may use this fraction of the smallest disk in the cluster, up to a fixed maximum. */
const DISK_FRACTION = 0.1
const MAX_DEFAULT_BYTES = 1024 * 1024 * 1024

/** The retention while a disk is nearly full. It is short, so that deleting keys frees space. */
const LOW_SPACE_RETENTION = { historyRevisions: 10_000, historyMs: 5 * 60_000 }

/** Warn when history reaches this fraction of its limit. */
const WARNING_RATIO = 0.9

/** The nodes' indexes differ a little, so another may be low on memory once this one uses this share of its budget. */
const PRESSED_RATIO = 0.9

export interface HistoryLimitDeps {
  /** The known disk sizes of all nodes, in bytes. */
  readonly disks: () => readonly number[]
  /** True while any of those disks is nearly full. */
  readonly isLow: () => boolean
  /** Undefined if the memory limit is unknown. */
  readonly memory?: { readonly status: Pick<MemoryStatus, 'limitBytes' | 'usedRatio'> } | undefined
  readonly logger: Pick<Logger, 'warn'>
}

/**
 * Determines how much history is kept. Unless configured, the limit follows from the disk sizes: the leader decides
 * for all nodes, and each must have room. Applications may return to an old revision hours later, so history is
 * discarded only to make room.
 */
export class HistoryLimit {
  readonly #deps: HistoryLimitDeps
  readonly #settings: RetentionPolicy
  #hasWarned = false

  constructor(settings: RetentionPolicy, deps: HistoryLimitDeps) {
    this.#settings = settings
    this.#deps = deps
  }

  /** The current retention policy. */
  get policy(): Required<RetentionPolicy> {
    const { maxHistoryBytes } = this.#settings
    const { historyRevisions, historyMs } =
      this.#keepsAll && this.#deps.isLow() ? LOW_SPACE_RETENTION : this.#settings
    const budgets = indexBudgetsFor(this.#deps.memory?.status.limitBytes ?? Infinity)
    if (maxHistoryBytes !== Infinity) {
      // With no other limit set, far more than a few minutes of history is kept, and it must fit in memory too.
      const indexBytes = budgets.historyBytes * Math.max(1, maxHistoryBytes / MAX_DEFAULT_BYTES)
      const maxIndexBytes = this.#keepsAll ? indexBytes : Infinity
      return { historyRevisions, historyMs, maxHistoryBytes, maxIndexBytes }
    }
    const diskShareBytes = Math.floor(Math.min(...this.#deps.disks()) * DISK_FRACTION)
    return {
      historyRevisions,
      historyMs,
      maxHistoryBytes: Math.min(MAX_DEFAULT_BYTES, diskShareBytes),
      maxIndexBytes: budgets.historyBytes,
    }
  }

  /** True while a disk is nearly full. */
  get isLow(): boolean {
    return this.#deps.isLow()
  }

  /** True while writes may be refused for lack of space. */
  get isPressed(): boolean {
    return this.isLow || (this.#deps.memory?.status.usedRatio ?? 0) >= PRESSED_RATIO
  }

  /** True if history is discarded only for lack of space. */
  get #keepsAll(): boolean {
    return this.#settings.historyRevisions === Infinity
  }

  /** The fraction of the history limit in use. Above 1, the oldest revisions are discarded. */
  usedRatio({ bytes, indexBytes }: HistoryUsage): number {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    return Math.max(bytes / maxHistoryBytes, indexBytes / maxIndexBytes)
  }

  /** Warns once, before history is first discarded for lack of space. */
  check(use: HistoryUsage): void {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    if (!this.#keepsAll || this.#hasWarned || this.usedRatio(use) < WARNING_RATIO) return
    this.#hasWarned = true
    const message =
      `history is nearing its size limit: revisions before ${use.nextRevision} will be discarded first. ` +
      'To keep more, raise --max-history-bytes'
    this.#deps.logger.warn({ ...use, maxHistoryBytes, maxIndexBytes }, message)
  }
}
