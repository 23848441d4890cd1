import type { ConditionKind } from '../../../src/health/conditions.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import type { SimulatedNode } from '../node.ts'
import type { WorldView } from '../world-view.ts'

interface Guard {
  readonly name: string
  /** Matches the error's reason and message. */
  readonly pattern: RegExp
  /** The refusing node must report one of these. Empty if a refusal is nothing to report. */
  readonly conditions: readonly ConditionKind[]
  /** What it may report instead while it hands over the leadership. */
  readonly duringTransfer?: ConditionKind
}

const GUARDS: readonly Guard[] = [
  // It names another member's impairment, such as a low disk, which only that member has to report.
  { name: 'membership change', pattern: /would endanger the cluster/, conditions: [] },
  // During a leadership transfer, a node refuses by what it knew as the leader, and reports that it has none.
  {
    name: 'low disk',
    pattern: /(?<!is )low on disk space/,
    conditions: ['disk low', 'no writes'],
    duringTransfer: 'no leader',
  },
  { name: 'full memory', pattern: /low on memory.*Writes are refused/, conditions: ['memory low'] },
  { name: 'low memory', pattern: /low on memory/, conditions: ['memory low'] },
  {
    name: 'stale node',
    pattern: /not keeping up/,
    conditions: ['stalled', 'behind', 'no leader', 'connected'],
  },
  {
    name: 'no data to serve',
    pattern: /(data yet|member of the cluster): use another node/,
    conditions: ['connected'],
  },
  // The job runs without them, so no call fails.
  { name: 'job details', pattern: /no room for a job's details/, conditions: [] },
  { name: 'quota', pattern: /^QUOTA_EXCEEDED/, conditions: ['quota'] },
  { name: 'rate limit', pattern: /^RATE_LIMITED/, conditions: ['rate limit'] },
  { name: 'history not archived', pattern: /^NOT_ARCHIVED/, conditions: ['archive'] },
  { name: 'permission', pattern: /^PERMISSION_DENIED/, conditions: [] },
]

/**
 * A single refusal may outlive its cause, as when a retry gets the first attempt's result from a new leader. The
 * status is dishonest once it has been silent about this many in a row, each at least a second after the last.
 */
const MAX_UNREPORTED = 3

/** Records which guards trip, and checks that each is entitled to and that the node's status says so. */
export class GuardChecks {
  readonly #world: WorldView
  readonly #unreported = new Map<Guard, { readonly count: number; readonly at: number }>()

  constructor(world: WorldView) {
    this.#world = world
  }

  /** A node has refused a request, and not merely passed on the leader's error. */
  refused(node: SimulatedNode, { code, reason, message }: ErrorDetail): void {
    const guard = GUARDS.find(({ pattern }) => pattern.test(`${reason ?? code} ${message}`))
    if (guard === undefined) return
    const world = this.#world
    world.traits.add(`refusals: ${guard.name}`)
    const { readReplica } = world.plan.swarm!
    if (message.startsWith('low on') && readReplica !== undefined && message.includes(readReplica))
      world.broken('read replicas', `${node.id} refused a write because of a read replica: ${message}`)
    if (guard.conditions.length === 0 || !node.up) return
    world.checked('reporting refusals')
    const { now } = world.events
    const { count = 0, at = -Infinity } = this.#unreported.get(guard) ?? {}
    const alternative = node.replica?.status.transferring ? guard.duringTransfer : undefined
    if (node.conditions.some(({ kind }) => guard.conditions.includes(kind) || kind === alternative))
      this.#unreported.delete(guard)
    else if (now - at >= 1000) this.#unreported.set(guard, { count: count + 1, at: now })
    if (this.#unreported.get(guard)?.count === MAX_UNREPORTED)
      world.broken('honesty', `the status of ${node.id} does not say that it refuses requests: ${message}`)
    else world.excuse('a refusal outlives its cause', this.#unreported.has(guard))
  }
}
