import type { Logger } from 'pino'
import type { Clock } from '../common/clock.ts'
import type { Replica } from '../replica/replica.ts'
import { throttle } from '../transport/throttle.ts'
import type { LimitMode, Quota } from '../wire/access/limits.ts'
import { RECENT_MS } from '../health/conditions.ts'

/** The minimum time between two log lines about one quota, in milliseconds. */
const LOG_INTERVAL_MS = 10_000

/**
 * Counts and logs the writes that exceed a quota. Every node applies them, some again after a restart, so only the
 * leader reports them.
 */
export class QuotaMonitor {
  readonly #replica: Pick<Replica, 'events' | 'machine'>
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #counts: Record<LimitMode, number> = { enforce: 0, log: 0 }
  readonly #logs = new WeakMap<Quota, { readonly isDue: () => boolean; writes: number }>()
  #rejectedAt = -Infinity
  /** Set while this node is the leader. */
  #unsubscribe: (() => void) | undefined

  constructor(replica: Pick<Replica, 'events' | 'machine'>, clock: Clock, logger: Logger) {
    this.#replica = replica
    this.#clock = clock
    this.#logger = logger
    const { events } = replica
    // A follower only has to discard them now and then.
    events.checkpointed.observe(() => this.#collect())
    events.status.observe(({ role }) => {
      this.#collect()
      this.#unsubscribe?.()
      this.#unsubscribe = role === 'leader' ? events.ticked.observe(() => this.#collect()) : undefined
    })
  }

  /** The writes over a quota since startup, by the quota's mode. */
  get counts(): Readonly<Record<LimitMode, number>> {
    this.#collect()
    return this.#counts
  }

  /** True if a quota has recently rejected a write while this node was the leader. */
  get isRejecting(): boolean {
    this.#collect()
    return this.#clock.now() - this.#rejectedAt < RECENT_MS
  }

  #collect(): void {
    const violations = this.#replica.machine.takeQuotaViolations()
    if (this.#unsubscribe === undefined) return
    for (const { quota, count, message } of violations) {
      this.#counts[quota.mode] += count
      if (quota.mode === 'enforce') this.#rejectedAt = this.#clock.now()
      const log = this.#logs.get(quota) ?? { isDue: throttle(this.#clock, LOG_INTERVAL_MS), writes: 0 }
      this.#logs.set(quota, log)
      log.writes += count
      if (!log.isDue()) continue
      this.#logger.warn(
        { why: message, writes: log.writes },
        quota.mode === 'log' ? 'writes exceeded a log-only quota' : 'writes were rejected by a quota',
      )
      log.writes = 0
    }
  }
}
