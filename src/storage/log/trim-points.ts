import type { LogIndex, LogPosition } from '../../raft/types.ts'

/**
 * The approximate distance between trim points, in bytes of entries. It is also the smallest amount that is trimmed.
 */
export const TRIM_STEP_BYTES = 256 * 1024

interface TrimPoint {
  readonly position: LogPosition
  /** The cumulative size of the entries up to this position, in bytes. */
  readonly bytes: number
}

/**
 * The positions at which a log can be trimmed. Each is the end of a record, because trimming never splits records.
 * Only about one per `stepBytes` is kept, so a long log needs little memory.
 */
export class TrimPoints {
  readonly #stepBytes: number
  #points: TrimPoint[] = []
  #startBytes = 0
  #endBytes = 0

  constructor(stepBytes = TRIM_STEP_BYTES) {
    this.#stepBytes = stepBytes
  }

  /** The approximate size of the log's entries, in bytes. */
  get bytes(): number {
    return this.#endBytes - this.#startBytes
  }

  /** Registers a new record of size `bytes` whose last entry is `last`. */
  added(last: LogPosition, bytes: number): void {
    this.#endBytes += bytes
    if (this.#endBytes - (this.#points.at(-1)?.bytes ?? this.#startBytes) < this.#stepBytes) return
    const { index, term, checksum } = last
    this.#points.push({ position: { index, term, checksum }, bytes: this.#endBytes })
  }

  /** Registers that the entries starting at `from` were truncated. */
  truncated(from: LogIndex): void {
    const kept = this.#points.findLastIndex(({ position }) => position.index < from) + 1
    if (kept === this.#points.length) return
    this.#points.length = kept
    this.#endBytes = this.#points.at(-1)?.bytes ?? this.#startBytes
  }

  /** Registers that the entries up to `upTo` were trimmed. */
  trimmed(upTo: LogIndex): void {
    const removed = this.#points.findLastIndex(({ position }) => position.index <= upTo) + 1
    this.#startBytes = this.#points[removed - 1]?.bytes ?? this.#startBytes
    this.#points = this.#points.slice(removed)
  }

  /** Returns the last trim point at or before `upTo` that has at least `keepBytes` of entries after it. */
  find(upTo: LogIndex, keepBytes: number): LogPosition | undefined {
    return this.#points.findLast(
      ({ position, bytes }) => position.index <= upTo && this.#endBytes - bytes >= keepBytes,
    )?.position
  }
}
