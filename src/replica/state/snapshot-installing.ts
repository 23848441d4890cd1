import type { Logger } from 'pino'
import { BrokenInvariantError } from '../../errors.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { LogReset } from '../../raft/boundary.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import type { StateStore } from '../../storage/state/state-store.ts'
import type { Checkpointer } from './checkpointer.ts'

/**
 * Replaces the current state by that of a snapshot. The log on disk begins after it already. Calls `replaced` as soon as the
 * new state is in force, and resolves when the old one is gone.
 */
export type InstallState = (reset: LogReset, replaced: () => void) => Promise<void>

export interface InstallingParts {
  readonly state: { machine: StateMachine }
  readonly directory: DataDirectory
  /** Loads the state machine from another state store. */
  readonly restore: (store: StateStore) => Promise<StateMachine>
  readonly checkpointer: Checkpointer
  readonly logger: Logger
}

/** Returns the function with which a node installs snapshots (§5). */
export function stateInstaller({
  state,
  directory,
  restore,
  checkpointer,
  logger,
}: InstallingParts): InstallState {
  return async ({ directory: name, boundary }, replaced) => {
    await checkpointer.pause()
    await directory.replaceState(name, async (store) => {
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
