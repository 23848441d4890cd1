import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import { BrokenInvariantError } from '../../common/errors.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { LogReset } from '../../raft/boundary.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import type { StateStore } from '../../storage/state/state-store.ts'
import type { Checkpointer } from './checkpointer.ts'
import { type Clock, nextTurn } from '../../common/clock.ts'

/**
 * Replaces the current state with a snapshot's. The on-disk log already starts after it. Calls `replaced` as soon as
 * the old state can no longer be read and again when the new one takes effect, and resolves once the old one has been removed.
 */
export type InstallState = (reset: LogReset, replaced: () => void) => Promise<void>

export interface StateInstallerDeps {
  readonly state: { machine: StateMachine }
  readonly directory: DataDirectory
  /** Loads the state machine from another state store. */
  readonly restore: (store: StateStore) => Promise<StateMachine>
  readonly checkpointer: Checkpointer
  readonly clock: Clock
  readonly logger: Logger
  /** This node's memory limit in bytes, or Infinity if unknown. */
  readonly memoryBytes: number
}

/** An index that takes more than this share of its budget is unloaded first, because there may be no room for two. */
const MAX_KEPT_SHARE = 1 / 16

/** Returns the function that a node uses to install snapshots (§5). */
export function stateInstaller({
  state,
  directory,
  restore,
  checkpointer,
  clock,
  logger,
  memoryBytes,
}: StateInstallerDeps): InstallState {
  return async ({ directory: name, boundary }, replaced) => {
    await checkpointer.pause()
    // The new index may need the memory that the cache has borrowed.
    while (state.machine.maintainMemory(clock.now(), 0)) await nextTurn(clock)
    await directory.replaceState(name, async (store) => {
      if (state.machine.indexUsage.totalBytes > MAX_KEPT_SHARE * indexBudgetsFor(memoryBytes).totalBytes) {
        state.machine.unload()
        replaced()
      }
      const restored = await restore(store)
      const { index, term, checksum } = restored.applied
      if (index !== boundary.index || term !== boundary.term || checksum !== boundary.checksum) {
        throw new BrokenInvariantError(
          `The snapshot for entry ${boundary.index} contains the state as of entry ${index}`,
        )
      }
      state.machine = restored
      replaced()
      checkpointer.resume(store)
    })
    logger.info({ index: boundary.index }, 'replaced the state with a snapshot')
  }
}
