import type { ErrorCode, ErrorReason } from '../errors.ts'

/**
 * Maps the messages of 6a6adbf, the first release, to reasons, which it does not send. This is the only place where
 * the text of a message affects anything but advice, and only for that release: newer nodes always send a reason
 * where one of these could match.
 *
 * During a rolling upgrade, followers running 6a6adbf match the same phrases in a newer leader's messages to respond
 * to etcd clients. These phrases must therefore stay in the messages as long as upgrading from that release is
 * supported. All other wording may change.
 */
const LEGACY_PATTERNS: Readonly<
  Partial<Record<ErrorCode, readonly (readonly [pattern: RegExp, reason: ErrorReason])[]>>
> = Object.freeze({
  INVALID_ARGUMENT: [
    [/^revision \d+ is in the future/, 'FUTURE_REVISION'],
    [/^lease \d+ is not known/, 'LEASE_NOT_FOUND'],
    [/^lease \d+ exists already/, 'LEASE_EXISTS'],
    [/^the (?:value|key|range|request|request message) has .* at most \d+ are allowed/, 'REQUEST_TOO_LARGE'],
    [/^there is a user .* already/, 'USER_EXISTS'],
    [/^there is no user /, 'USER_NOT_FOUND'],
    [/^there is a role .* already/, 'ROLE_EXISTS'],
    [/^there is no role /, 'ROLE_NOT_FOUND'],
    [/does not have the role /, 'ROLE_NOT_GRANTED'],
    [/has no permission for exactly these keys/, 'PERMISSION_NOT_GRANTED'],
    [/^add the user root first/, 'NO_ROOT_USER'],
    [/ while rights are checked$/, 'ROOT_IN_USE'],
  ],
  UNAVAILABLE: [
    [
      /^that would endanger the cluster: \S+ (?:has nothing yet|is not connected|still lacks)/,
      'LEARNER_NOT_READY',
    ],
    [/^that would endanger the cluster/, 'CLUSTER_AT_RISK'],
  ],
})

/** Infers the reason for an error that was sent without one. Undefined if the code is sufficient. */
export function reasonFromMessage(code: ErrorCode, message: string): ErrorReason | undefined {
  return LEGACY_PATTERNS[code]?.find(([pattern]) => pattern.test(message))?.[1]
}

const LEGACY_HEALTH = Object.freeze([
  ['two clusters', 'two clusters'],
  ['connected', 'connected'],
  ['no leader', 'no leader'],
  ['low on memory', 'memory low'],
  ['low on disk', 'disk low'],
] as const)

/** Infers the condition of a node that is not serving from its `health`. Nodes before 0.3.0 list no conditions. */
export function conditionFromHealth(health: string): (typeof LEGACY_HEALTH)[number][1] | 'alarm' {
  return LEGACY_HEALTH.find(([prefix]) => health.startsWith(prefix))?.[1] ?? 'alarm'
}
