import { type Members, leveledOneOf } from '../encoding/leveled.ts'
import type { IncrementOperation } from '../keys/operations.ts'
import { type CasOperation, casCommand } from './cas.ts'
import { type CompactOperation, compactCommand } from './compact.ts'
import type { CommandDefinition } from './definition.ts'
import { type DeleteOperation, deleteCommand } from './delete.ts'
import { type GrantLeaseOperation, grantLeaseCommand } from './grant-lease.ts'
import { incrementCommand } from './increment.ts'
import { type PutManyOperation, putManyCommand } from './put-many.ts'
import { type PutOperation, putCommand } from './put.ts'
import { type RevokeLeaseOperation, revokeLeaseCommand } from './revoke-lease.ts'
import { type AccessControlOperation, rightsCommand } from './rights.ts'
import { type TransactionOperation, transactionCommand } from './transaction.ts'

export type Operation =
  | PutOperation
  | DeleteOperation
  | CasOperation
  | IncrementOperation
  | PutManyOperation
  | CompactOperation
  | TransactionOperation
  | GrantLeaseOperation
  | RevokeLeaseOperation
  | AccessControlOperation

export type OperationOf<Type extends Operation['type']> = Extract<Operation, { readonly type: Type }>

/** Every command, by the type of its operation. kv/README.md explains how to add one. */
export const COMMANDS = Object.freeze({
  put: putCommand,
  putMany: putManyCommand,
  delete: deleteCommand,
  cas: casCommand,
  increment: incrementCommand,
  transaction: transactionCommand,
  compact: compactCommand,
  grantLease: grantLeaseCommand,
  revokeLease: revokeLeaseCommand,
  rights: rightsCommand,
} satisfies { [Type in Operation['type']]: CommandDefinition<OperationOf<Type>, string> })

export type CommandMethod = (typeof COMMANDS)[Operation['type']]['method']

export type AnyCommand = CommandDefinition<Operation, CommandMethod>

/** Returns an operation's definition. Puts skip the lookup by name, which V8 cannot optimize once it has seen several. */
export function definitionOf({ type }: Operation): AnyCommand {
  return (type === 'put' ? putCommand : COMMANDS[type]) as AnyCommand
}

/** Builds a table with an entry for each command's method. */
export function byMethod<T>(entryOf: (command: AnyCommand) => T): Record<CommandMethod, T> {
  const entries = Object.values(COMMANDS).map((command) => [command.method, entryOf(command as AnyCommand)])
  return Object.fromEntries(entries) as Record<CommandMethod, T>
}

const members = Object.entries(COMMANDS).map(([type, { field, encoding, level }]) => [
  type,
  [field, encoding, level],
])

/** The operation of a command in the log. */
export const OPERATION = leveledOneOf<Operation>(Object.fromEntries(members) as Members<Operation>, {
  once: 'an operation',
  needed: 'a command has a missing or unknown operation',
})

/** Returns the feature level that a cluster needs for an operation. Check the nesting of a transaction first. */
export const featureLevelOf: (operation: Operation) => number = OPERATION.levelOf
