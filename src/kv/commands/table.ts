import type { Operation, OperationOf } from '../../wire/commands/table.ts'
import { casRules } from './cas.ts'
import { compactRules } from './compact.ts'
import { deleteRules } from './delete.ts'
import { grantLeaseRules } from './grant-lease.ts'
import { incrementRules } from './increment.ts'
import { putManyRules } from './put-many.ts'
import { putRules } from './put.ts'
import { revokeLeaseRules } from './revoke-lease.ts'
import { rightsRules } from './rights.ts'
import type { CommandRules } from './rules.ts'
import { transactionRules } from './transaction.ts'

/** An operation that is applied through `Writes`. */
type KeyOperation = Exclude<Operation, OperationOf<'rights'>>

type Table = { readonly [Type in KeyOperation['type']]: CommandRules<OperationOf<Type>, boolean> } & {
  readonly rights: typeof rightsRules
}

const RULES = Object.freeze({
  put: putRules,
  putMany: putManyRules,
  delete: deleteRules,
  cas: casRules,
  increment: incrementRules,
  transaction: transactionRules,
  compact: compactRules,
  grantLease: grantLeaseRules,
  revokeLease: revokeLeaseRules,
  rights: rightsRules,
} satisfies Table)

/** An operation that completes in a single event loop turn. */
type ImmediateOperation = {
  [Type in Operation['type']]: (typeof RULES)[Type]['isLong'] extends false ? OperationOf<Type> : never
}[Operation['type']]

/** Returns an operation's rules. Puts skip the lookup by name, as in `definitionOf`. */
export function rulesOf(operation: ImmediateOperation): CommandRules<ImmediateOperation>
export function rulesOf(operation: KeyOperation): CommandRules<KeyOperation, boolean>
export function rulesOf(operation: Operation): Omit<CommandRules<Operation, boolean>, 'apply'>
export function rulesOf({ type }: Operation): unknown {
  return type === 'put' ? putRules : RULES[type]
}

export function isImmediate(operation: Operation): operation is ImmediateOperation {
  return operation.type === 'put' || !rulesOf(operation).isLong
}
