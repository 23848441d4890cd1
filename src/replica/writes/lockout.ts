import { AccessControl, ROOT } from '../../kv/access/access-control.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import { applyAccessChange } from '../../kv/access/changes.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { AccessChange, User } from '../../wire/access/access-control.ts'
import { type ErrorDetail, invalid, refusal } from '../../wire/errors/error-detail.ts'
import type { CallerIdentity } from '../../kv/access/identity.ts'

// Without client certificates, an administrator can log in only with a password: a token is tied to the password's
// hash, and ends with it. Whether certificates are accepted is a setting of each node, so the state machine cannot
// apply this rule. The leader does, before it appends the change.

/**
 * Returns a refusal if a change would leave access control on, but no administrator with a password.
 *
 * @param user the caller
 * @param pending returns the changes that were admitted but not applied yet. Undefined while they are unknown, because
 *   the log may still hold changes of an earlier leader.
 */
export function lockoutRefusal(
  change: AccessChange,
  user: CallerIdentity,
  { accessControl, featureLevel }: Pick<StateMachine, 'featureLevel' | 'accessControl'>,
  pending: (() => readonly AccessChange[]) | undefined,
): ErrorDetail | undefined {
  const isEnable = change.action === 'enable'
  if (change.force === true || !(isEnable || endsAdminLogin(change))) return undefined
  if (pending === undefined) return undecided()
  if (!isEnable && !isAdminWithPassword(accessControl.user(change.user))) return undefined

  // Pending changes may still fail, so count only the harm that they can do.
  const changes = [...pending(), change]
  const removed = new Set(changes.filter(endsAdminLogin).map(({ user }) => user))
  const staysOff = !accessControl.enabled && !changes.some(({ action }) => action === 'enable')
  if (
    staysOff ||
    accessControl.table.users.some((each) => isAdminWithPassword(each) && !removed.has(each.name))
  )
    return undefined
  if (changes.length > 1) return undecided()

  // Leave other refusals to the state machine, which also audits them. Enabling twice changes nothing.
  if (accessControl.refusalOf(user, ADMIN_ONLY) !== undefined || (isEnable && accessControl.enabled))
    return undefined
  const next = applyAccessChange(accessControl, change, featureLevel)
  // An `enable` that lacks its root user could succeed after all, if an `addUser` overtook it.
  if (!(next instanceof AccessControl)) return isEnable ? next : undefined
  return invalid(
    `no administrator could log in after this change: no user with the ${ROOT} role would have a password, and the ` +
      `leader accepts no client certificates (--tls-ca). First run \`balsa user password ${ROOT}\`, or force the change ` +
      "with balsa's --force (`force: true` in its API)",
  )
}

function endsAdminLogin({ action, role, password }: AccessChange): boolean {
  return (
    action === 'deleteUser' ||
    (action === 'revokeRole' && role === ROOT) ||
    (action === 'setPassword' && password.length === 0)
  )
}

function isAdminWithPassword(user: User | undefined): boolean {
  return user !== undefined && user.password.length > 0 && user.roles.includes(ROOT)
}

/** Clients retry this, and the etcd API does so for them. */
function undecided(): ErrorDetail {
  return refusal('UNAVAILABLE', 'earlier changes of users may still be in progress: try again')
}
