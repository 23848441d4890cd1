import type { Clock, Timer } from '../../common/clock.ts'
import type { Driver } from '../driver.ts'
import type { ReplicaEvents } from '../events.ts'
import type { Checkpointer } from './checkpointer.ts'
import type { LogTrimmer } from './log-trimmer.ts'

/** The pause between cleanup steps on a quiet node. With steps only at heartbeats, a large store would need hours. */
const CLEANUP_PAUSE_MS = 3

export interface UpkeepDeps {
  readonly driver: Pick<Driver, 'compact' | 'fail' | 'isQuiet' | 'isStopped'>
  readonly events: Pick<ReplicaEvents, 'advanced' | 'ticked'>
  readonly checkpointer: Checkpointer
  readonly trimmer: LogTrimmer
  readonly clock: Clock
}

/** Writes checkpoints, trims the log behind them, and cleans up the state, for as long as the driver runs. */
export function startUpkeep({ checkpointer, clock, driver, events, trimmer }: UpkeepDeps): void {
  let cleanupTimer: Timer | undefined
  const cleanUp = (): void => {
    cleanupTimer = undefined
    try {
      // Writes cause enough ticks, and should not wait for more cleanup.
      if (!driver.isStopped && driver.isQuiet && checkpointer.cleanUp())
        cleanupTimer = clock.after(CLEANUP_PAUSE_MS, cleanUp)
    } catch (error) {
      driver.fail(error)
    }
  }
  const writeIfDue = (): void => {
    checkpointer
      .writeIfDue()
      .then(() => driver.isStopped || trimmer.trim((upTo) => driver.compact(upTo)))
      .catch((error: unknown) => driver.fail(error))
  }
  events.advanced.subscribe(() => {
    if (checkpointer.isOverdue) writeIfDue()
  })
  events.ticked.subscribe(() => {
    writeIfDue()
    if (checkpointer.needsCleanup && driver.isQuiet) cleanupTimer ??= clock.after(CLEANUP_PAUSE_MS, cleanUp)
  })
}
