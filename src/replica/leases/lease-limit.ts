import type { Logger } from 'pino'
import { KV_LIMITS } from '../../kv/limits.ts'

/** The fractions of the limit at which the warning is raised and cleared. They differ to avoid flooding the log. */
const WARN_AT = 0.8
const CLEAR_AT = 0.75

/**
 * Returns a function to call regularly with the lease count. It logs when the count nears the limit, and when it
 * drops again.
 */
export function leaseLimitWarning(logger: Pick<Logger, 'warn' | 'info'>): (leases: number) => void {
  const { maxLeases } = KV_LIMITS
  let wasNear = false
  return (leases) => {
    const isNear = leases >= maxLeases * (wasNear ? CLEAR_AT : WARN_AT)
    if (isNear === wasNear) return
    wasNear = isNear
    if (isNear)
      logger.warn(
        { leases, maxLeases },
        'close to the lease limit: new keys with a TTL are refused at the limit',
      )
    else logger.info({ leases, maxLeases }, 'no longer close to the lease limit')
  }
}
