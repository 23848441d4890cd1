import type { StateMachine } from '../kv/types.ts'
import type { RoleStatus } from '../raft/boundary.ts'
import type { ArchiveAndStandby } from '../wire/recovery/archive-and-standby.ts'
import type { ReplicaEvents } from './events.ts'

/** The parts of a replica that reveal whether it leads. */
export interface LeaderSource {
  readonly events: ReplicaEvents
  readonly isStopping: boolean
  readonly machine: StateMachine
  readonly status: RoleStatus
}

/**
 * Runs `task` while this node is the leader and a setting is enabled. The task starts once the node has applied an
 * entry from its own term, and therefore everything that earlier leaders committed. Its signal is aborted when the
 * term, role or setting changes, or the node stops. The task is started and aborted inside a replica event, so it
 * must not call the driver synchronously.
 *
 * @param settingOf returns undefined while the feature is off. Results are compared with `===`.
 * @returns a function that stops the task permanently
 */
export function whileLeader<Setting>(
  replica: LeaderSource,
  settingOf: (archiveAndStandby: ArchiveAndStandby) => Setting | undefined,
  task: (signal: AbortSignal, setting: Setting) => void,
): () => void {
  const { events } = replica
  let current:
    { readonly setting: Setting; readonly term: number; readonly controller: AbortController } | undefined

  const update = (): void => {
    const { role, term } = replica.status
    const setting =
      role === 'leader' && !replica.isStopping ? settingOf(replica.machine.archiveAndStandby) : undefined
    if (setting === current?.setting && term === current?.term) return
    current?.controller.abort()
    current = setting === undefined ? undefined : { setting, term, controller: new AbortController() }
    if (current !== undefined) start(current.controller.signal, current.setting, term)
  }

  const start = (signal: AbortSignal, setting: Setting, term: number): void => {
    if (replica.machine.applied.term === term) return task(signal, setting)
    const unsubscribe = events.applied.subscribe((entry) => {
      if (entry.term !== term) return
      unsubscribe()
      task(signal, setting)
    })
    signal.addEventListener('abort', unsubscribe)
  }

  const subscriptions = [events.status, events.archiveAndStandby, events.stopping].map((topic) =>
    topic.subscribe(update),
  )
  update()
  return () => {
    for (const unsubscribe of subscriptions) unsubscribe()
    current?.controller.abort()
  }
}
