import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import type { HistoryUse, RetentionPolicy } from '../../kv/history/retention.ts'

/** By default, history may use this fraction of the smallest disk in the cluster, up to a fixed maximum. */
const PART_OF_DISK = 0.1
const MOST_BYTES = 1024 * 1024 * 1024

/** The retention while a disk is nearly full. It is short, so that deleting keys frees space. */
const LEAST = { historyRevisions: 10_000, historyMs: 5 * 60_000 }

/** Warn when history reaches this fraction of its limit. */
const NEARLY_FULL = 0.9

export interface HistoryLimitParts {
  /** The known disk sizes of all nodes, in bytes. */
  readonly disks: () => readonly number[]
  /** True while any of those disks is nearly full. */
  readonly isLow: () => boolean
  /** The smallest memory limit of any node, in bytes. Default: no limit. */
  readonly memoryBytes?: () => number
  readonly logger: Pick<Logger, 'warn'>
}

/**
 * Determines how much history is kept. Unless configured, the limit follows from the disk sizes: the leader decides
 * for all nodes, and each must have room. Applications may return to an old revision hours later, so history is
 * discarded only to make room.
 */
export class HistoryLimit {
  readonly #parts: HistoryLimitParts
  readonly #settings: RetentionPolicy
  #hasWarned = false

  constructor(settings: RetentionPolicy, parts: HistoryLimitParts) {
    this.#settings = settings
    this.#parts = parts
  }

  /** The current retention policy. */
  get policy(): Required<RetentionPolicy> {
    const { maxHistoryBytes } = this.#settings
    const { historyRevisions, historyMs } = this.#keepsAll && this.#parts.isLow() ? LEAST : this.#settings
    const budgets = indexBudgetsFor(this.#parts.memoryBytes?.() ?? Infinity)
    if (maxHistoryBytes !== Infinity) {
      // With no other limit set, far more than a few minutes of history is kept, and it must fit in memory too.
      const indexBytes = budgets.historyBytes * Math.max(1, maxHistoryBytes / MOST_BYTES)
      const maxIndexBytes = this.#keepsAll ? indexBytes : Infinity
      return { historyRevisions, historyMs, maxHistoryBytes, maxIndexBytes }
    }
    const ofDisk = Math.floor(Math.min(...this.#parts.disks()) * PART_OF_DISK)
    return {
      historyRevisions,
      historyMs,
      maxHistoryBytes: Math.min(MOST_BYTES, ofDisk),
      maxIndexBytes: budgets.historyBytes,
    }
  }

  /** True while a disk is nearly full. */
  get isLow(): boolean {
    return this.#parts.isLow()
  }

  /** True if history is discarded only for lack of space. */
  get #keepsAll(): boolean {
    return this.#settings.historyRevisions === Infinity
  }

  /** The fraction of the history limit in use. Above 1, the oldest revisions are discarded. */
  usedPart({ bytes, indexBytes }: HistoryUse): number {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    return Math.max(bytes / maxHistoryBytes, indexBytes / maxIndexBytes)
  }

  /** Warns once, before history is first discarded for lack of space. */
  check(use: HistoryUse): void {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    if (!this.#keepsAll || this.#hasWarned || this.usedPart(use) < NEARLY_FULL) return
    this.#hasWarned = true
    const message =
      `history is nearing its size limit: revisions before ${use.nextRevision} will be discarded first. ` + 'To keep more, raise --max-history-bytes'
    this.#parts.logger.warn({ ...use, maxHistoryBytes, maxIndexBytes }, message)
  }
}
