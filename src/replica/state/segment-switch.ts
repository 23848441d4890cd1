import { Level } from '../../kv/feature-level.ts'
import type { LogIndex } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import type { ReplicaEvents } from '../events.ts'
import type { Checkpointer } from './checkpointer.ts'
import type { CurrentState } from './current-state.ts'

export interface SegmentSwitchDeps {
  readonly checkpointer: Pick<Checkpointer, 'index'>
  readonly directory: Pick<DataDirectory, 'useSegments'>
  readonly events: Pick<ReplicaEvents, 'ticked'>
  readonly state: CurrentState
}

/** Switches the log to segments once a checkpoint has the feature level, which rules out a rollback anyway. */
export function switchToSegments(
  { checkpointer, directory, events, state }: SegmentSwitchDeps,
  failed: (error: unknown) => void,
): void {
  let reachedAt: LogIndex | undefined
  const unsubscribe = events.ticked.subscribe(() => {
    if (state.machine.featureLevel < Level.Segments) return
    reachedAt ??= state.machine.applied.index
    if (checkpointer.index < reachedAt) return
    unsubscribe()
    directory.useSegments?.().catch(failed)
  })
}
