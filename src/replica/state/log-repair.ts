import type { Logger } from 'pino'
import { type Clock, nextTurn, sleep } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import { orDamage } from '../../storage/disk-failure.ts'
import type { Pace } from '../../storage/disk.ts'
import type { LogFiles, LostSegments } from '../../storage/log/log-store.ts'
import { segmentName } from '../../storage/log/segment-files.ts'
import { verifySnapshot } from '../../storage/snapshot/builder.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import type { Checkpointer } from './checkpointer.ts'

/** The maximum number of bytes to verify before yielding to the event loop. A follower may be waiting, so that is all. */
const TURN_BYTES = 256 * 1024

/** The trim goes into the next append, which follows within a heartbeat. */
const TRIM_POLL_MS = 20

export interface LogRepairDeps {
  readonly checkpointer: Pick<Checkpointer, 'isPaused' | 'snapshot'>
  readonly clock: Clock
  readonly directory: Pick<DataDirectory, 'logStore' | 'path' | 'stateStore'>
  readonly driver: () => { readonly isStopped: boolean; compact(upTo: LogPosition): void }
  readonly logger: Pick<Logger, 'warn'>
}

/** Lets a running node continue without old segments that are missing or damaged, as a start does. */
export class LogRepair {
  readonly #deps: LogRepairDeps
  #repair: Promise<boolean> | undefined

  constructor(deps: LogRepairDeps) {
    this.#deps = deps
  }

  /**
   * Runs a read of the log. If that finds damage which only costs old entries, trims them and runs it again.
   *
   * @param checkCanceled ends a repair that this call has started, by rejecting
   */
  async guard<T>(read: () => Promise<T>, checkCanceled?: () => Promise<void>): Promise<T> {
    for (;;) {
      const result = await orDamage(read())
      if (!(result instanceof DamagedDataError)) return result
      if (this.#repair !== undefined) {
        await this.#repair.catch(() => {})
        continue
      }
      this.#repair = this.#trimLost(this.#newPace(checkCanceled)).finally(() => (this.#repair = undefined))
      // An ordinary trim or a snapshot may have dropped the damage in the meantime.
      if (!(await this.#repair)) return read()
    }
  }

  async #trimLost(pace: Pace): Promise<boolean> {
    const { checkpointer, clock, directory, logger } = this.#deps
    const [driver, { logStore, stateStore }] = [this.#deps.driver(), directory]
    const { files } = logStore
    if (files === undefined || checkpointer.isPaused || driver.isStopped) return false
    const snapshot = await checkpointer.snapshot()
    if (snapshot === undefined) return false
    let lost: LostSegments | undefined
    try {
      lost = await this.#findLost(files, snapshot, pace)
    } catch (error) {
      if (directory.stateStore === stateStore) throw error
    } finally {
      await snapshot.close()
    }
    if (lost === undefined || driver.isStopped) return false
    driver.compact(lost.checkpoint)
    files.trimLost(lost)
    while (files.lostUpTo !== undefined && !driver.isStopped) await sleep(clock, TRIM_POLL_MS)
    if (files.isTrimmedTo(lost.checkpoint)) warnOfLoss(logger, lost)
    return !driver.isStopped
  }

  async #findLost(files: LogFiles, snapshot: StateSnapshot, pace: Pace): Promise<LostSegments | undefined> {
    const { path, stateStore } = this.#deps.directory
    const lost = await files.findLost(snapshot.meta.position, pace)
    if (lost === undefined) return undefined
    await stateStore.verifyFiles?.(pace)
    await verifySnapshot(snapshot, path, pace)
    return lost
  }

  #newPace(checkCanceled?: () => Promise<void>): Pace {
    let turnBytes = 0
    return async (bytes) => {
      if (this.#deps.driver().isStopped) throw new Error('the node is stopping')
      if ((turnBytes += bytes) < TURN_BYTES) return
      turnBytes = 0
      await checkCanceled?.()
      await nextTurn(this.#deps.clock)
    }
  }
}

export function warnOfLoss(
  logger: Pick<Logger, 'warn'>,
  { checkpoint, finding, segments }: LostSegments,
): void {
  logger.warn(
    { segments: segments.map(segmentName), trimmedUpTo: checkpoint.index },
    `old log entries are lost, but no data, so the log was trimmed past ${finding}. Any damaged files were set aside. ` +
      'Take a backup, check the disk, and keep log cleaners away from the data directory',
  )
}
