import type { Lineage } from './lineage.ts'
import type { RevisionMarks } from './revision-marks.ts'

/** How much history to keep: enough to satisfy both of the first two settings, capped by the third. */
export interface RetentionPolicy {
  /** The number of recent revisions to keep. */
  readonly historyRevisions: number
  /** How much recent history to keep, in milliseconds of cluster time. */
  readonly historyMs: number
  /** The approximate maximum size, in bytes. */
  readonly maxHistoryBytes: number
  /** The same limit for the memory used by its index. Default: unlimited. */
  readonly maxIndexBytes?: number
}

/** A policy, as applied to one compaction. */
export interface CompactionPolicy extends RetentionPolicy {
  /** True if the latest revision may be compacted too. */
  readonly includesLatest?: boolean
}

/** The space used by readable history. */
export interface HistoryUsage {
  /** The size of all changes since the compaction, in bytes. */
  readonly bytes: number
  /** The approximate memory used by their index, in bytes. */
  readonly indexBytes: number
  /** If history must be discarded, everything before this revision goes first. */
  readonly nextRevision: number
}

/** The state that retention depends on. */
export interface RetentionState {
  readonly revision: number
  readonly clusterTimeMs: number
  /** The size of all changes ever written to this store, in bytes. */
  readonly historyBytes: number
  readonly marks: RevisionMarks
  readonly lineage: Lineage
  /** Returns the oldest revision from which the history's index fits in `bytes`. */
  readonly revisionWithinIndex: (bytes: number) => number
}

/** The revision to compact to. There is nothing to do unless it is above the last compaction. */
export function compactionTarget(policy: CompactionPolicy, state: RetentionState): number {
  const { revision, clusterTimeMs, historyBytes, marks, lineage, revisionWithinIndex } = state
  const { maxHistoryBytes, maxIndexBytes = Infinity } = policy
  const byCountAndAge = Math.min(
    // Gaps are not counted, or a restored cluster would lose its older history on its first write.
    lineage.revisionOf(lineage.ordinal(revision) - policy.historyRevisions),
    marks.revisionAt(clusterTimeMs - policy.historyMs),
  )
  const withinBytes = marks.revisionWithin(maxHistoryBytes, historyBytes)
  const withinIndex = maxIndexBytes === Infinity ? 0 : revisionWithinIndex(maxIndexBytes)
  // The latest revision is normally kept, however large: its writer may read it, and it is still being sent to
  // watchers.
  const maxTarget = policy.includesLatest ? revision : lineage.revisionOf(lineage.ordinal(revision) - 1)
  return Math.max(0, Math.min(Math.max(byCountAndAge, withinBytes, withinIndex), maxTarget))
}
