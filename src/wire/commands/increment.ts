import { type Codec, converted, message, optional, string, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type IncrementOperation, incrementOperation } from '../keys/operations.ts'
import type { CommandResult } from '../keys/results.ts'
import {
  type OutOfBounds,
  StepResults,
  outOfBounds,
  outOfBoundsIn,
  sumIn,
  sumResults,
} from '../keys/transaction.ts'
import { type CommandOf, commandOf, commandRequest } from '../unary/header.ts'
import { UNARY_INCREMENT, int64, loggedIncrement } from '../unary/integers.ts'
import { type CommandDefinition, ITEM_OVERHEAD, type ResponseWith } from './definition.ts'

export const incrementRequest: Codec<CommandOf<IncrementOperation>> = converted(
  commandRequest<IncrementOperation>(UNARY_INCREMENT, 5),
  (command: CommandOf<IncrementOperation>) => command,
  (command) => commandOf(command, loggedIncrement(command.operation)),
)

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

export const incrementCommand: CommandDefinition<IncrementOperation, 'Increment'> = {
  field: 13,
  level: Level.First,
  encoding: incrementOperation,
  method: 'Increment',
  request: incrementRequest,
  response: incrementResponse,
  hookName: 'increment',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: ({ key, value, min, max }) => key.length + value.length + boundBytes(min) + boundBytes(max),
  visit({ key, value }, visitor) {
    visitor.read(key)
    visitor.put(key, value.length)
  },
}

function boundBytes(bound: Uint8Array | undefined): number {
  return bound === undefined ? 0 : bound.length + ITEM_OVERHEAD
}
