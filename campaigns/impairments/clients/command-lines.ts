// `{dir}` is a temporary directory, `{lease}` a lease, and `{healthy}` and `{victim}` are node ids.

/** The sequences are independent of each other, and run once the node is impaired. */
export const SEQUENCES: readonly (readonly string[])[] = [
  ['put cli/a 1', 'cas cli/a 1 2', 'incr cli/a', 'history cli/a', 'delete cli/a'],
  ['get tick', 'ls seed/', 'count seed/', 'du seed/', 'transaction {"then":[{"put":"cli/b","value":"1"}]}'],
  ['copy seed/ copied/', 'move copied/ moved/', 'export moved/ {dir}/keys.jsonl', 'import {dir}/keys.jsonl'],
  ['changes seed/ --from-revision 1', 'compact 1', 'shell', 'backup {dir}/backup.balsa'],
  ['lock cli/free -- true', 'once cli/job --remember 1d -- true', 'job ls cli/', 'job forget cli/job'],
  ['lock ls', 'lease ls', 'lease show {lease}', 'lease revoke {lease}'],
  ['members', 'top --once', 'clients', 'clients slow', 'log-level info --node {healthy}'],
  ['quota set limited/ --keys 10', 'quota ls', 'quota rm limited/', 'follow --promote'],
  ['rate-limit set ann --requests 10', 'rate-limit ls', 'rate-limit rm ann', 'health'],
  ['archive start {dir}/archive', 'archive stop', 'issuer ls', 'auth status', 'auth keys'],
  ['user add ann --no-password', 'role add web', 'user grant ann web', 'user delete ann'],
]

/** Their result depends on the node that a balancer picks. */
export const DIRECT_ONLY: readonly string[] = ['health', 'log-level info --node {healthy}']

/** These change the roles, so they come after all others. */
export const LAST_SEQUENCE: readonly string[] = ['transfer-leader {healthy}', 'members remove {victim}']

/** Each has a holder and a waiter from before the impairment. */
export const WAITING_COMMANDS: readonly string[] = ['lock', 'once', 'elect']

/** The exit codes other than 0. */
export const EXIT_CODES: Readonly<Record<string, number>> = {
  // The cluster is no standby, and the leader's refusal shows that the call has reached it.
  'follow --promote': 2,
  // One node is not serving.
  health: 3,
}
