import { DamagedDataError } from '../../common/errors.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import { damaged, orDamage } from '../disk-failure.ts'
import type { Pace } from '../disk.ts'
import type { LogFiles, LostSegments } from './log-store.ts'
import { entriesOf } from './log-suffix.ts'
import { findLostSegments, sizeOf } from './lost-segments.ts'
import type { Segments } from './segments.ts'

/** The log store, which keeps changing while its files are read. */
export interface LiveLog {
  readonly segments: Segments
  readonly path: string
  state(): LogState
  /** Changes whenever entries are truncated, and is odd in the meantime. */
  truncations(): number
  /** Resolves when the append in progress has ended. */
  settled(): Promise<void>
}

export class LevelLogFiles implements LogFiles {
  /** The checkpoint to which the log must be trimmed. The store clears it. */
  lostUpTo: LogPosition | undefined
  readonly #log: LiveLog

  constructor(log: LiveLog) {
    this.#log = log
  }

  async verify(pace: Pace): Promise<void> {
    const log = this.#log
    await log.segments.verifyFiles(log.state().batchNumber, pace)
    await this.#verifyAfter(log.state().boundary, pace)
  }

  async findLost(checkpoint: LogPosition, pace: Pace): Promise<LostSegments | undefined> {
    const log = this.#log
    const { boundary } = log.state()
    const lost = await findLostSegments(log.segments, log.path, checkpoint, pace)
    // A segment that was trimmed in the meantime only seems lost.
    if (log.state().boundary !== boundary) return this.findLost(checkpoint, pace)
    if (lost !== undefined) await this.#verifyAfter(checkpoint, pace)
    return lost
  }

  trimLost({ checkpoint, segments }: LostSegments): void {
    if (this.isTrimmedTo(checkpoint)) return
    this.#log.segments.foundDamaged(segments)
    this.lostUpTo = checkpoint
  }

  isTrimmedTo(checkpoint: LogPosition): boolean {
    return checkpoint.index <= this.#log.state().boundary.index
  }

  /** Follows the chain of checksums from `start` to where the log ends now. */
  async #verifyAfter(start: LogPosition, pace: Pace): Promise<void> {
    const log = this.#log
    const end = log.state()
    if (start.index > end.lastIndex || (start.index === end.lastIndex && start.checksum !== end.lastChecksum))
      throw damaged(`The log in ${log.path} does not continue entry ${start.index}`)
    for (;;) {
      await log.settled()
      const [{ boundary, lastIndex }, truncations] = [log.state(), log.truncations()]
      const after = boundary.index > start.index ? boundary : start
      const result = await orDamage(this.#read(after, Math.min(lastIndex, end.lastIndex), pace))
      if (!(result instanceof DamagedDataError)) return
      await log.settled()
      if (log.state().boundary === boundary && log.truncations() === truncations) throw result
    }
  }

  async #read(after: LogPosition, upTo: number, pace: Pace): Promise<void> {
    const { path, segments } = this.#log
    for await (const entries of entriesOf(segments.uncachedEntries, path, { after, upTo }))
      await pace(sizeOf(entries))
  }
}
