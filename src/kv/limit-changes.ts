import type { AccessChange } from '../wire/access/access-control.ts'
import { type ErrorDetail, invalid } from '../wire/errors/error-detail.ts'
import { keyString } from '../wire/keys/transaction.ts'
import type { Limits, Quota, RateLimit } from '../wire/access/limits.ts'

export const NO_LIMITS: Limits = Object.freeze({ quotas: [], rateLimits: [] })

/** The maximum number of quotas, and of rate limits. */
export const MAX_LIMITS = 1000

/** Prefixes appear in errors, logs and metrics. */
export const MAX_QUOTA_PREFIX_BYTES = 1024

/**
 * Returns the limits after a change, or a refusal.
 *
 * @param validSubject matches the subjects that a rate limit may have
 */
export function limitsAfter(
  limits: Limits,
  { action, quota, rateLimit }: AccessChange,
  validSubject: RegExp,
): Limits | ErrorDetail {
  if (action === 'setQuota' || action === 'removeQuota') {
    if (quota === undefined) return invalid(`${action} requires a quota`)
    const quotas = quotasAfter(limits.quotas, { ...quota, copied: undefined }, action === 'setQuota')
    return 'code' in quotas ? quotas : { ...limits, quotas }
  }
  if (rateLimit === undefined) return invalid(`${action} requires a rate limit`)
  if (!validSubject.test(rateLimit.subject))
    return invalid('a rate limit requires a user name, an IP address or *, of up to 128 visible characters')
  const rateLimits = rateLimitsAfter(limits.rateLimits, rateLimit, action === 'setRateLimit')
  return 'code' in rateLimits ? rateLimits : { ...limits, rateLimits }
}

/** Replaces the quotas that a standby has copied from its source. Its own quota on the same prefix takes precedence. */
export function withCopiedQuotas(limits: Limits, fromSource: readonly Quota[]): Limits | ErrorDetail {
  const byPrefix = new Map<string, Quota>()
  for (const quota of fromSource) {
    const problem = quotaProblem(quota)
    if (problem !== undefined) return problem
    byPrefix.set(keyString(quota.prefix), { ...quota, copied: true })
  }
  for (const quota of limits.quotas) if (!quota.copied) byPrefix.set(keyString(quota.prefix), quota)
  const quotas = toStored([...byPrefix.values()])
  return 'code' in quotas ? quotas : { ...limits, quotas }
}

function quotasAfter(all: readonly Quota[], quota: Quota, isSet: boolean): Quota[] | ErrorDetail {
  const others = all.filter((each) => Buffer.compare(each.prefix, quota.prefix) !== 0)
  if (isSet) return quotaProblem(quota) ?? toStored([...others, quota])
  if (others.length < all.length) return others
  return invalid(
    `there is no quota on prefix ${quotePrefix(quota.prefix.subarray(0, MAX_QUOTA_PREFIX_BYTES))}`,
  )
}

function quotaProblem({ prefix, maxBytes, maxKeys }: Quota): ErrorDetail | undefined {
  if (prefix.length > MAX_QUOTA_PREFIX_BYTES)
    return invalid(`the prefix of a quota cannot exceed ${MAX_QUOTA_PREFIX_BYTES} bytes`)
  return maxBytes === 0 && maxKeys === 0
    ? invalid('a quota requires a limit on bytes, keys or both')
    : undefined
}

/** Sorts quotas. Copies their prefixes, which may be views of a log entry that should not be kept in memory. */
function toStored(quotas: readonly Quota[]): Quota[] | ErrorDetail {
  if (quotas.length > MAX_LIMITS) return invalid(`there can be at most ${MAX_LIMITS} quotas`)
  return quotas
    .map((quota) => ({ ...quota, prefix: new Uint8Array(quota.prefix) }))
    .sort((a, b) => Buffer.compare(a.prefix, b.prefix))
}

function rateLimitsAfter(
  all: readonly RateLimit[],
  limit: RateLimit,
  isSet: boolean,
): RateLimit[] | ErrorDetail {
  const { subject, requestsPerSecond, bytesPerSecond } = limit
  const others = all.filter((each) => each.subject !== subject)
  if (!isSet)
    return others.length < all.length
      ? others
      : invalid(`there is no rate limit for ${JSON.stringify(subject)}`)
  // A subject of its own may be unlimited, which exempts it from the default.
  if (subject === '*' && requestsPerSecond === 0 && bytesPerSecond === 0)
    return invalid('the default rate limit requires a limit on requests, bytes or both')
  if (others.length >= MAX_LIMITS) return invalid(`there can be at most ${MAX_LIMITS} rate limits`)
  return [...others, limit].sort((a, b) => (a.subject < b.subject ? -1 : 1))
}

/** A quota's prefix as it appears in messages. */
export function quotePrefix(prefix: Uint8Array): string {
  return JSON.stringify(Buffer.from(prefix).toString())
}
