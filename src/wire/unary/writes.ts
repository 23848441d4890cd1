import { bool, type Codec, converted, list, message, optional, uint, string } from '../codec.ts'
import { Level } from '../feature-level.ts'
import { leveled } from '../leveled.ts'
import {
  CAS,
  COMPACT,
  DELETE,
  ENCODED_TRANSACTION,
  encodedTransaction,
  type EncodedTransaction,
  pair,
  PUT,
  PUT_MANY,
  transactionOperation,
} from '../operations.ts'
import { assertRequestRoom, keyEntry } from '../reads.ts'
import {
  encodable,
  outOfBounds,
  type OutOfBounds,
  outOfBoundsIn,
  StepResults,
  sumIn,
  sumResults,
} from '../transaction.ts'
import type { CommandResult } from '../types.ts'
import { commandOf, type CommandOf, commandRequest, header, type Header } from './header.ts'
import { int64, loggedIncrement, UNARY_INCREMENT, unaryTransaction } from './integers.ts'

/**
 * The maximum response size of a transaction that sets no limit: what gRPC clients accept by default, minus some
 * headroom.
 */
export const DEFAULT_MAX_RESPONSE_BYTES = 4 * 1024 * 1024 - 64 * 1024

export const putRequest = commandRequest<'put'>(PUT, 3)
export const deleteRequest = commandRequest<'delete'>(DELETE, 2)
export const compareAndSwapRequest = commandRequest<'cas'>(CAS, 6)
export const compactRequest = commandRequest<'compact'>(COMPACT, 2)

export const incrementRequest: Codec<CommandOf<'increment'>> = converted(
  commandRequest<'increment'>(UNARY_INCREMENT, 5),
  (command: CommandOf<'increment'>) => command,
  (command) => commandOf(command, loggedIncrement(command.operation)),
)

/** A request has a lower limit on pairs than an entry that is already in the log. */
export const putManyRequest = commandRequest<'putMany'>(
  { ...PUT_MANY, puts: [1, list(pair, 'pairs', assertRequestRoom), Level.First] },
  2,
)

export const transactionRequest: Codec<CommandOf<'transaction'>> = converted(
  leveled<EncodedTransaction & { readonly header: Header }>({
    ...ENCODED_TRANSACTION,
    transaction: [1, optional(unaryTransaction, 'a transaction'), Level.First],
    header: [3, header, Level.First],
  }),
  (command: CommandOf<'transaction'>) => ({ header: command, ...encodedTransaction(command.operation) }),
  (request) =>
    commandOf(
      request.header,
      transactionOperation({
        ...request,
        maxAnswerBytes: request.maxAnswerBytes || DEFAULT_MAX_RESPONSE_BYTES,
      }),
    ),
)

/** Each response carries only the fields of a CommandResult that it needs. */
type ResponseWith<Field extends keyof CommandResult> = Codec<Pick<CommandResult, Field>>

export const putResponse: ResponseWith<'revision' | 'current'> = message({
  revision: [1, uint],
  current: [2, optional(keyEntry)],
})

export const putManyResponse: ResponseWith<'revision'> = message({ revision: [1, uint] })

export const deleteResponse: ResponseWith<'revision' | 'succeeded' | 'current'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  current: [3, optional(keyEntry)],
})

export const compareAndSwapResponse: ResponseWith<'revision' | 'succeeded' | 'current'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  current: [3, optional(keyEntry)],
})

export const transactionResponse: ResponseWith<'revision' | 'succeeded' | 'results'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  results: [3, optional(encodable)],
})

export const incrementResponse: ResponseWith<'revision' | 'succeeded' | 'results'> = converted(
  message<{
    readonly revision: number
    readonly sum: string
    readonly crossed: OutOfBounds | undefined
    readonly counter: bigint | undefined
  }>({
    revision: [1, uint],
    sum: [2, string],
    crossed: [3, optional(outOfBounds)],
    counter: [4, optional(int64)],
  }),
  (result) => {
    const sum = sumIn(result.results) ?? ''
    const crossed = outOfBoundsIn(result)
    return { revision: result.revision, sum, crossed, counter: BigInt(crossed?.value ?? sum) }
  },
  ({ revision, sum, crossed }): Pick<CommandResult, 'revision' | 'succeeded' | 'results'> => ({
    revision,
    succeeded: crossed === undefined,
    results: crossed === undefined ? sumResults(Buffer.from(sum)) : new StepResults([crossed]),
  }),
)

export const compactResponse: ResponseWith<'revision'> = message({ revision: [1, uint] })
