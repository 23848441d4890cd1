// The only file that reads Balsa's own messages, for older nodes that send nothing else.
import type { Diagnosis, ErrorCode, ErrorReason } from '../../common/errors.ts'

/**
 * Maps the messages of 0.1.0a, the first release, to reasons, which it does not send. Newer nodes always send a
 * reason where one of these could match.
 *
 * During a rolling upgrade, followers running 0.1.0a match the same phrases in a newer leader's messages to respond
 * to etcd clients. These phrases must therefore stay in the messages as long as upgrading from that release is
 * supported.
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

/**
 * The messages of releases up to 0.3.0, which send no diagnosis, by error code or gRPC status. The first match wins.
 * The command lines of those releases choose their advice by the same phrases, so current messages keep them.
 */
const LEGACY_DIAGNOSES: Readonly<
  Partial<Record<string, readonly (readonly [pattern: RegExp, diagnosis: Diagnosis])[]>>
> = Object.freeze({
  UNAUTHENTICATED: [
    [/^this port has TLS/, 'TLS_REQUIRED'],
    [/^this port (?:requires a client|asks for a) certificate/, 'CLIENT_CERTIFICATE_REQUIRED'],
    [/^the client certificate was rejected: the revocation list/, 'REVOCATION_LIST_INVALID'],
    [/^the certificate that was shown is refused: the list/, 'REVOCATION_LIST_INVALID'],
    [/^the client certificate was rejected/, 'CLIENT_CERTIFICATE_INVALID'],
    [/^the certificate that was shown is refused/, 'CLIENT_CERTIFICATE_INVALID'],
    [/^(?:authentication required|this cluster asks who you are)/, 'LOGIN_REQUIRED'],
    [/^(?:invalid user name or password|the user or the password is wrong)/, 'LOGIN_INVALID'],
    [/^the token (?:is invalid|is wrong|has expired)/, 'TOKEN_INVALID'],
    [/^there is no user/, 'CALLER_UNKNOWN'],
  ],
  PERMISSION_DENIED: [[/^permission denied: no binding gives/, 'CALLER_UNBOUND']],
  INVALID_ARGUMENT: [
    [/^"join" is not a change of members/, 'JOIN_UNSUPPORTED'],
    [
      /(?:an increment|a condition|a transaction|a command) has (?:an|a missing or) unknown /,
      'COMMAND_UNKNOWN',
    ],
  ],
  // Releases up to 0.6.0 send no diagnosis with this.
  RESOURCE_EXHAUSTED: [[/^too many leases/, 'TOO_MANY_LEASES']],
  UNIMPLEMENTED: [[/^(?:Unknown|There is no|The server does not implement the) method /, 'METHOD_UNKNOWN']],
  UNAVAILABLE: [
    [/runs? an older release|running a newer release/, 'OLDER_RELEASE'],
    [/\b(?:S3|token service) at http|S3 credentials/, 'S3_UNAVAILABLE'],
  ],
})

/** Infers the diagnosis for an error that was sent without one. */
export function diagnosisFromMessage(code: string, message: string): Diagnosis | undefined {
  return LEGACY_DIAGNOSES[code]?.find(([pattern]) => pattern.test(message))?.[1]
}
