import { type ConditionKind, isNodeCondition, isShownInHealth, textOf } from '../../health/conditions.ts'
import type { DataAlarm, Finding, NotReady } from '../../health/findings.ts'
import {
  type ArchiveProgress,
  type FollowProgress,
  isArchiveFailing,
  isStandbyFailing,
  isStandbyLagging,
} from '../../health/progress.ts'
import type { MemoryStatus } from './memory.ts'

/** No request waits for a checkpoint, so one of its writes is slow only after this many milliseconds. */
const SLOW_CHECKPOINT_MS = 5000

/** Something that is wrong with a node. `CONDITIONS` has the effect and the remedy of each kind. */
export interface NodeCondition {
  readonly kind: ConditionKind
  readonly message: string
}

/** The facts that reveal a node's conditions. */
export interface HealthView {
  readonly alarm: DataAlarm | undefined
  readonly leader: string | undefined
  readonly peers: Finding<'no leader'>['peers']
  readonly notServing: Finding<'connected'> | undefined
  readonly notReady?: NotReady | undefined
  readonly toReplay?: number
  readonly lowSpaceBytes?: number | undefined
  readonly memory?: MemoryStatus | undefined
  readonly isOutOfSpace?: boolean
  readonly slowWriteMs?: number | undefined
  readonly checkpointWaitMs?: number
  readonly slowness?: Finding<'disk slow' | 'link slow'> | undefined
  readonly wrongClock?: Finding<'clock'> | undefined
  readonly isQuotaRejecting?: boolean
  /** A client that has recently been refused for exceeding its rate limit. */
  readonly rateLimited?: string | undefined
  /** Set only on the leader, which alone knows their progress. */
  readonly archive?: ArchiveProgress | null
  readonly follow?: FollowProgress | null
  readonly certificates?: readonly { readonly warning: string }[] | undefined
  readonly issuers?: readonly Finding<'issuer'>[]
  readonly selfRepair?: Finding<'self-repair'> | undefined
}

/**
 * Lists a node's conditions, the most serious first. Its status, the console, `balsa_condition`, and etcd's health
 * checks and alarms derive from them.
 */
export function conditionsOf(view: HealthView): NodeCondition[] {
  const { alarm, notReady, notServing } = view
  // The lag of a node without data goes without saying, and the alarm already covers a second cluster.
  const isImplied = notServing !== undefined || notReady?.kind === 'two clusters'
  const findings = findingsOf(isImplied ? { ...view, notReady: undefined } : view)
  return (alarm ? [alarm, ...findings] : findings).flatMap((finding) =>
    isNodeCondition(finding.kind) ? [{ kind: finding.kind, message: textOf(finding) }] : [],
  )
}

/**
 * Lists the findings behind a node's conditions and its readiness, the most serious first. An alarm affects readiness
 * only through `notReady`, whose changes are published to the clients that watch it.
 */
export function findingsOf(view: Omit<HealthView, 'alarm'>): Finding[] {
  const { archive, follow, lowSpaceBytes, memory, rateLimited, slowness, slowWriteMs, toReplay = 0 } = view
  const { checkpointWaitMs = 0 } = view
  const findings: Finding[] = []
  if (view.leader === undefined) findings.push({ kind: 'no leader', peers: view.peers })
  if (toReplay > 0) findings.push({ kind: 'replaying', entries: toReplay })
  if (view.notServing) findings.push(view.notServing)
  if (lowSpaceBytes !== undefined) findings.push({ kind: 'disk low', freeBytes: lowSpaceBytes })
  if (memory?.isLow) findings.push({ kind: 'memory low', node: memory.node, limitBytes: memory.limitBytes })
  if (view.isOutOfSpace && lowSpaceBytes === undefined) findings.push({ kind: 'no writes' })
  if (slowWriteMs !== undefined) findings.push({ kind: 'disk slow', writeMs: slowWriteMs })
  else if (checkpointWaitMs >= SLOW_CHECKPOINT_MS)
    findings.push({ kind: 'disk slow', writeMs: checkpointWaitMs, store: 'state' })
  if (slowness && !findings.some(({ kind }) => kind === slowness.kind)) findings.push(slowness)
  if (view.notReady) findings.push(view.notReady)
  if (view.isQuotaRejecting) findings.push({ kind: 'quota' })
  if (rateLimited !== undefined) findings.push({ kind: 'rate limit', client: rateLimited })
  if (archive && isArchiveFailing(archive)) findings.push({ kind: 'archive', archive })
  if (follow && (isStandbyFailing(follow) || isStandbyLagging(follow)))
    findings.push({ kind: 'standby', follow })
  if (view.wrongClock) findings.push(view.wrongClock)
  for (const { warning } of view.certificates ?? [])
    if (warning !== '') findings.push({ kind: 'certificate', warning })
  if (view.issuers) findings.push(...view.issuers)
  if (view.selfRepair) findings.push(view.selfRepair)
  return findings
}

/** The `health` of a status: the first condition that clients of all releases know, or `serving`. */
export function healthOf(conditions: readonly NodeCondition[]): string {
  return conditions.find(({ kind }) => isShownInHealth(kind))?.message ?? 'serving'
}
