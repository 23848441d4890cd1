import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import type { HistoryUse, RetentionPolicy } from '../../kv/history/retention.ts'

/** By default, history may take this part of the smallest disk of all nodes, and no more bytes than that. */
const PART_OF_DISK = 0.1
const MOST_BYTES = 1024 * 1024 * 1024

/** While a disk is nearly full, this is enough, so that deleted keys make room. */
const LEAST = { historyRevisions: 10_000, historyMs: 5 * 60_000 }

/** The warning comes when history takes this part of what it may. */
const NEARLY_FULL = 0.9

export interface HistoryLimitParts {
  /** The sizes of the disks of all nodes that are known, in bytes. */
  readonly disks: () => readonly number[]
  /** True while one of them is nearly full. */
  readonly isLow: () => boolean
  /** The smallest memory limit of all nodes, in bytes. Default: there is none. */
  readonly memoryBytes?: () => number
  readonly logger: Pick<Logger, 'warn'>
}

/**
 * The most history that is kept. Unless a setting says it, the disks do: the leader decides for all nodes, and each has to have room
 * for it. Programs may come back to an old revision hours later, so history goes only to make room.
 */
export class HistoryLimit {
  readonly #parts: HistoryLimitParts
  readonly #settings: RetentionPolicy
  #hasWarned = false

  constructor(settings: RetentionPolicy, parts: HistoryLimitParts) {
    this.#settings = settings
    this.#parts = parts
  }

  /** The history to keep now. */
  get policy(): Required<RetentionPolicy> {
    const { maxHistoryBytes } = this.#settings
    const { historyRevisions, historyMs } = this.#keepsAll && this.#parts.isLow() ? LEAST : this.#settings
    const budgets = indexBudgetsFor(this.#parts.memoryBytes?.() ?? Infinity)
    if (maxHistoryBytes !== Infinity) {
      // Who has set nothing else keeps far more than a few minutes. That must fit into memory, too.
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

  /** True if only the lack of space deletes history. */
  get #keepsAll(): boolean {
    return this.#settings.historyRevisions === Infinity
  }

  /** The part of the space for history that is in use. Above 1, the oldest revisions go. */
  usedPart({ bytes, indexBytes }: HistoryUse): number {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    return Math.max(bytes / maxHistoryBytes, indexBytes / maxIndexBytes)
  }

  /** Warns once, before the first history goes that only the lack of space deletes. */
  check(use: HistoryUse): void {
    const { maxHistoryBytes, maxIndexBytes } = this.policy
    if (!this.#keepsAll || this.#hasWarned || this.usedPart(use) < NEARLY_FULL) return
    this.#hasWarned = true
    const message =
      `history is nearing its size limit: revisions before ${use.nextRevision} will be discarded first. ` + 'To keep more, raise --max-history-bytes'
    this.#parts.logger.warn({ ...use, maxHistoryBytes, maxIndexBytes }, message)
  }
}
