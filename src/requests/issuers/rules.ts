import type { Binding, BindingReport, ClaimRule, Claims } from '../../wire/access/issuers.ts'
import { quoteClaim } from './claims.ts'

/** Lists in one string (RFC 8693, section 4.2). Any other claim may have spaces in its value. */
const SCOPE_CLAIMS: ReadonlySet<string> = new Set(['scope', 'scp'])

/** Users enter these themselves, and `NAME_verified` says whether the issuer has checked. Some have a namespace. */
const VERIFIABLE_CLAIM = /(^|[/:._])(email|phone_number)$/

interface FoundClaim {
  readonly value: unknown
  readonly isUnverified: boolean
}

export function matchesBinding(claims: Claims, binding: Binding): boolean {
  return binding.claims.every((rule) => satisfies(claims, rule))
}

export function explainBinding(claims: Claims, binding: Binding): BindingReport {
  const describe = ({ value, isUnverified }: FoundClaim): string =>
    `${quoteClaim(value)}${isUnverified ? ', which is not verified' : ''}`
  return {
    role: binding.role,
    matches: matchesBinding(claims, binding),
    claims: binding.claims.map((rule) => ({
      ...rule,
      matches: satisfies(claims, rule),
      found: claimsAt(claims, rule.name).map(describe).join(' and ') || quoteClaim(undefined),
    })),
  }
}

function satisfies(claims: Claims, rule: ClaimRule): boolean {
  return claimsAt(claims, rule.name)
    .flatMap(({ value, isUnverified }) => (isUnverified ? [] : itemsOf(rule.name, value)))
    .some((item) => (rule.isPrefix ? item.startsWith(rule.value) : item === rule.value))
}

function itemsOf(name: string, value: unknown): string[] {
  if (typeof value === 'string' && SCOPE_CLAIMS.has(name)) return [value, ...value.split(' ').filter(Boolean)]
  return [value]
    .flat()
    .filter((item) => typeof item === 'string' || typeof item === 'number' || typeof item === 'boolean')
    .map(String)
}

/**
 * A name may contain dots itself, as in `kubernetes.io.namespace`, so this tries every reading of the path. It visits
 * each object at most once, so the token's size bounds the work.
 */
function claimsAt(claims: Claims, path: string): FoundClaim[] {
  const found: FoundClaim[] = []
  const queue: [parent: Claims, rest: string][] = [[claims, path]]
  for (const [parent, rest] of queue) {
    if (Object.hasOwn(parent, rest))
      found.push({ value: parent[rest], isUnverified: isUnverifiedIn(parent, rest) })
    if (!rest.includes('.')) continue
    for (const [name, child] of Object.entries(parent)) {
      if (typeof child === 'object' && child !== null && rest.startsWith(`${name}.`))
        queue.push([child as Claims, rest.slice(name.length + 1)])
    }
  }
  return found
}

/** As in Kubernetes, a missing flag counts as verified. Some providers send it as a string. */
function isUnverifiedIn(parent: Claims, name: string): boolean {
  const flag = VERIFIABLE_CLAIM.test(name) ? parent[`${name}_verified`] : undefined
  return typeof flag === 'string' ? flag.toLowerCase() !== 'true' : flag !== undefined && flag !== true
}
