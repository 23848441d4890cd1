import type { Clock, Timer } from '../../common/clock.ts'
import type { Driver } from '../driver.ts'
import type { ReplicaEvents } from '../events.ts'
import type { Checkpointer } from './checkpointer.ts'
import type { LogTrimmer } from './log-trimmer.ts'
import { lendableBytes } from '../../config/memory.ts'
import type { CurrentState } from './current-state.ts'

/** The pause between cleanup steps on a quiet node. With steps only at heartbeats, a large store would need hours. */
const CLEANUP_PAUSE_MS = 3

/** The interval at which the cache is resized, unless it is shrinking, in milliseconds. */
const MEMORY_INTERVAL_MS = 1000

export interface UpkeepDeps {
  readonly driver: Pick<Driver, 'compact' | 'fail' | 'isQuiet' | 'isStopped'>
  readonly events: Pick<ReplicaEvents, 'advanced' | 'ticked'>
  readonly checkpointer: Checkpointer
  readonly trimmer: LogTrimmer
  readonly clock: Clock
  readonly state: CurrentState
}

export interface UpkeepSettings {
  /** The memory limit, in bytes. Default: none. */
  readonly memory?: number
  /** The most spare memory that the value cache may borrow, in bytes. Default: none. */
  readonly borrowedCacheBytes?: number | undefined
}

/** Writes checkpoints, trims the log behind them, cleans up the state and sizes its cache, while the driver runs. */
export function startUpkeep(
  { checkpointer, clock, driver, events, state, trimmer }: UpkeepDeps,
  { borrowedCacheBytes = 0, memory = Infinity }: UpkeepSettings,
): void {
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
  let maintainAt = -Infinity
  const maintainMemory = (): void => {
    // A snapshot is being installed, whose index may need all of the memory.
    if (checkpointer.isPaused) return
    const { machine } = state
    const now = clock.now()
    const spareBytes = Math.min(borrowedCacheBytes, lendableBytes(memory, machine.indexUsage.totalBytes))
    if (!machine.maintainMemory(now, spareBytes)) maintainAt = now + MEMORY_INTERVAL_MS
  }
  events.advanced.subscribe(() => {
    if (checkpointer.isOverdue) writeIfDue()
  })
  events.ticked.subscribe(() => {
    writeIfDue()
    if (clock.now() >= maintainAt) maintainMemory()
    if (checkpointer.needsCleanup && driver.isQuiet) cleanupTimer ??= clock.after(CLEANUP_PAUSE_MS, cleanUp)
  })
}
