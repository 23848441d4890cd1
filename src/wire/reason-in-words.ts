import type { ErrorCode, ErrorReason } from '../errors.ts'

/**
 * The reasons behind the messages of 6a6adbf, the first release, which sends none. This is the only place where the words of
 * a message decide anything but advice, and only for that release: a newer node always sends the reason where one of these could fit.
 *
 * During a rolling upgrade, followers of 6a6adbf look for the same words in what a newer leader says, to answer clients of etcd. So
 * these words stay in the messages for as long as one can upgrade from there. All others may change.
 */
const WORDS: Readonly<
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

/** The reason for an error that was sent without one. Undefined if the code says it all. */
export function reasonInWords(code: ErrorCode, message: string): ErrorReason | undefined {
  return WORDS[code]?.find(([words]) => words.test(message))?.[1]
}
