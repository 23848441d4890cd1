import { type Codec, bool, converted, message, optional, uint, unlessZero } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import { NO_STEPS, type Step, type Transaction, transaction } from '../keys/operations.ts'
import { encodable } from '../keys/transaction.ts'
import { type CommandOf, type Header, commandOf, header } from '../unary/header.ts'
import { unaryTransaction } from '../unary/integers.ts'
import type { CommandDefinition, KeyVisitor, ResponseWith } from './definition.ts'

export interface TransactionOperation extends Transaction {
  readonly type: 'transaction'
  /** The transaction is refused if its response could be larger. */
  readonly maxAnswerBytes: number
  /** See `Transactions`. */
  readonly etcdRules?: boolean | undefined
}

/** The encoded form of the operation, with the transaction as a nested message. */
interface EncodedTransaction extends Omit<TransactionOperation, 'type' | keyof Transaction> {
  readonly transaction: Transaction | undefined
}

/** TransactionRequest has the same field numbers, with its header in field 3. */
const ENCODED_TRANSACTION: LeveledFields<EncodedTransaction> = {
  transaction: [1, optional(transaction, 'a transaction'), Level.First],
  maxAnswerBytes: [2, uint, Level.First],
  etcdRules: [4, unlessZero(bool), Level.First],
}

/** Converts the operation to its encoded form. */
function encodedTransaction(operation: TransactionOperation): EncodedTransaction {
  const { maxAnswerBytes, etcdRules } = operation
  return { transaction: operation, maxAnswerBytes, etcdRules }
}

/** The inverse of `encodedTransaction`. */
function transactionOperation({
  transaction = NO_STEPS,
  maxAnswerBytes,
  etcdRules,
}: EncodedTransaction): TransactionOperation {
  const { conditions, then, otherwise } = transaction
  return etcdRules
    ? { type: 'transaction', conditions, then, otherwise, maxAnswerBytes, etcdRules }
    : { type: 'transaction', conditions, then, otherwise, maxAnswerBytes }
}

/**
 * The maximum response size of a transaction that sets no limit: what gRPC clients accept by default, minus some
 * headroom.
 */
export const DEFAULT_MAX_RESPONSE_BYTES = 4 * 1024 * 1024 - 64 * 1024

export const transactionRequest: Codec<CommandOf<TransactionOperation>> = converted(
  leveled<EncodedTransaction & { readonly header: Header }>({
    ...ENCODED_TRANSACTION,
    transaction: [1, optional(unaryTransaction, 'a transaction'), Level.First],
    header: [3, header, Level.First],
  }),
  (command: CommandOf<TransactionOperation>) => ({
    header: command,
    ...encodedTransaction(command.operation),
  }),
  (request) =>
    commandOf(
      request.header,
      transactionOperation({
        ...request,
        maxAnswerBytes: request.maxAnswerBytes || DEFAULT_MAX_RESPONSE_BYTES,
      }),
    ),
)

export const transactionResponse: ResponseWith<'revision' | 'succeeded' | 'results'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  results: [3, optional(encodable)],
})

export const transactionCommand: CommandDefinition<TransactionOperation, 'Transaction'> = {
  field: 9,
  level: Level.First,
  encoding: converted(
    leveled<EncodedTransaction>(ENCODED_TRANSACTION),
    encodedTransaction,
    transactionOperation,
  ),
  method: 'Transaction',
  request: transactionRequest,
  response: transactionResponse,
  hookName: 'transaction',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: transaction.sizeOf,
  visit: (operation, visitor) => visitStep(operation, visitor, operation.etcdRules === true),
}

/** Both branches count, because the branch taken is not known yet, and reveals what the conditions read. */
function visitStep(step: Step, visitor: KeyVisitor, etcdRules: boolean): void {
  switch (step.type) {
    case 'put':
      if (step.previous || step.increment !== undefined) visitor.read(step.key)
      if (etcdRules && step.lease) visitor.shareLease(step.lease)
      return visitor.put(step.key, step.value.length)
    case 'delete':
      if (step.previous) visitor.readRange(step)
      return visitor.deleteRange(step)
    case 'range':
      return visitor.readRange(step)
    case 'transaction':
      for (const condition of step.conditions) visitor.readRange(condition)
      for (const inner of step.then) visitStep(inner, visitor, etcdRules)
      for (const inner of step.otherwise) visitStep(inner, visitor, etcdRules)
      return
    default:
      return step satisfies never
  }
}
