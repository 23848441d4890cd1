import type { Logger } from 'pino'
import { type Clock, waitAtMost } from '../../common/clock.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { DataDirectory, DirectoryUsage } from '../../storage/data-directory.ts'
import type { DiskSpace } from '../../storage/disk.ts'
import type { Checkpointer } from '../state/checkpointer.ts'
import type { SpaceGuard } from './disk-space.ts'

/** The longest wait for the disk, in milliseconds. `balsa status` takes a node for unreachable after two seconds. */
const MAX_WAIT_MS = 1200

/** Disk space used by keys and their history, in bytes. */
export interface StateSpace {
  /** The current versions of all keys. */
  readonly liveBytes: number
  /** Older versions that are still readable. */
  readonly historyBytes: number
  /** Everything else. It is freed gradually. */
  readonly reclaimableBytes: number
}

/** The disk space used by a node's data, and the free space, in bytes. */
export interface DiskStatus extends DirectoryUsage, DiskSpace {
  readonly stateSpace: StateSpace
  /** True if free space is below the limit, so that writes are refused. */
  readonly lowOnSpace: boolean
  /** The time since the last checkpoint was written, in milliseconds. */
  readonly checkpointAgeMs: number
}

/** Reads the disk status without hanging when the disk does. */
export class DiskStatusReader {
  /** The result of the last read that finished, however late. */
  last: DiskStatus | undefined
  readonly #clock: Clock
  readonly #measure: () => Promise<DiskStatus | undefined>
  #readingSince = Infinity

  constructor(clock: Clock, measure: () => Promise<DiskStatus | undefined>) {
    this.#clock = clock
    this.#measure = measure
  }

  /** Resolves to undefined if the disk cannot be read, or does not respond in time. */
  async read(waitMs = MAX_WAIT_MS): Promise<DiskStatus | undefined> {
    const now = this.#clock.now()
    // Each read of a hung disk would block one more thread.
    if (now - this.#readingSince >= MAX_WAIT_MS) return undefined
    this.#readingSince = Math.min(this.#readingSince, now)
    let status: DiskStatus | undefined
    const measured = this.#measure().then((result) => {
      status = this.last = result
      this.#readingSince = Infinity
    })
    await waitAtMost(this.#clock, waitMs, measured)
    return status
  }
}

/** Returns a node's disk status. If the disk cannot be read, logs a warning and returns undefined. */
export async function diskStatusOf(
  directory: DataDirectory,
  machine: Pick<StateMachine, 'space'>,
  guard: SpaceGuard,
  checkpointer: Checkpointer,
  { logger }: { readonly logger: Logger },
): Promise<DiskStatus | undefined> {
  try {
    const rows = directory.stateStore.rowBytes?.() ?? Promise.resolve(0)
    const [usage, space, rowBytes] = await Promise.all([directory.usage(), directory.space(), rows])
    const { liveBytes, historyBytes } = machine.space
    const reclaimableBytes = Math.max(0, rowBytes - liveBytes - historyBytes)
    const stateSpace = { liveBytes, historyBytes, reclaimableBytes }
    const lowOnSpace = guard.lowSpaceBytes !== undefined
    return { ...usage, ...space, stateSpace, lowOnSpace, checkpointAgeMs: Math.round(checkpointer.ageMs) }
  } catch (error) {
    logger.warn({ err: error }, 'cannot read the disk status')
    return undefined
  }
}
