import type { AccessChange } from '../../wire/access/access-control.ts'
import type { AccessControlOperation } from '../../wire/commands/rights.ts'
import { invalid } from '../../wire/errors/error-detail.ts'
import { bindingProblem } from '../../wire/access/issuers.ts'
import { addBytes, addFlag, addText } from './checksum.ts'
import type { CommandRules } from './rules.ts'

/** `Commands` applies it, because it changes the users and roles instead of the keys. */
export const rightsRules: Omit<CommandRules<AccessControlOperation, true>, 'apply'> = {
  isLong: true,
  validate({ action, issuer }) {
    // The state machine validates the rest against the existing users and roles.
    const binding = action === 'bind' ? issuer?.bindings[0] : undefined
    const problem = binding && bindingProblem(binding)
    return problem === undefined ? undefined : invalid(problem)
  },
  checksum: addAccessChange,
  weight: () => undefined,
}

/** Only the action and its subject: a password may get a new salt, and the leader rewrites each attempt at a token change. */
function addAccessChange(sum: number, change: AccessChange): number {
  const { action, user, role, permission, issuer, tokens } = change
  sum = addText(addText(addText(sum, action), user), role)
  sum = addText(addText(sum, issuer?.name), tokens?.revocation?.id)
  sum = addBytes(addBytes(sum, permission?.from), permission?.to)
  return addFlag(addFlag(sum, permission?.read), permission?.write)
}
