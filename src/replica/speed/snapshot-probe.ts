import type { SnapshotSender } from '../state/snapshot-sender.ts'

/** After this many milliseconds without a chunk, the uplink has drained, and the estimates show it. */
const QUIET_MS = 8000

/** Snapshots that have proven to be the cause run undisturbed for this many milliseconds. */
const INTERVAL_MS = 30_000

export type Snapshots = Pick<SnapshotSender, 'pause' | 'resume' | 'sentBytes'>

/** Finds out whether a leader is slow only because of the snapshots that it sends, by pausing them. */
export class SnapshotProbe {
  /** True unless the estimates are free of the effects of snapshots. */
  mayBeCause = false
  readonly #snapshots: Snapshots
  #sent: { readonly bytes: number; readonly at: number }
  #pausedAt: number | undefined
  #resumedAt = -Infinity

  constructor(snapshots: Snapshots) {
    this.#snapshots = snapshots
    this.#sent = { bytes: snapshots.sentBytes, at: -Infinity }
  }

  update(now: number, isSlow: boolean, wouldLeave: boolean): void {
    const bytes = this.#snapshots.sentBytes
    if (bytes > this.#sent.bytes) this.#sent = { bytes, at: now }
    this.mayBeCause = now - this.#sent.at < QUIET_MS
    if (this.#pausedAt !== undefined) {
      // The handover may fail, and a transfer that stalls for too long is aborted.
      if (isSlow && now - this.#pausedAt < 2 * QUIET_MS) return
      this.#resumedAt = now
      this.end()
    } else if (wouldLeave && this.mayBeCause && now - this.#resumedAt >= INTERVAL_MS) {
      this.#pausedAt = now
      this.#snapshots.pause()
    }
  }

  end(): void {
    this.#pausedAt = undefined
    this.#snapshots.resume()
  }
}
