// Unary calls accept integers where the log has decimal text. They are converted when the request is decoded, so they
// never reach the log, and need no feature level.
import { converted, type FieldType, mapped, type MessageType, optional } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leveled, type LeveledFields } from '../encoding/leveled.ts'
import {
  conditionWith,
  type CounterRange,
  INCREMENT,
  type IncrementOperation,
  type Operand,
  type Transaction,
  transactionWith,
} from '../keys/operations.ts'
import { type Reader, WireError, WireType, type Writer } from '../encoding/protobuf.ts'

/** A signed integer, for use in `optional` or a oneof. The field number must be below 16. */
export const int64: FieldType<bigint> = Object.freeze({
  wireType: WireType.Varint,
  missing: () => 0n,
  size: (_: number, value: bigint) => 1 + varintOf(value).length,
  write(writer: Writer, field: number, value: bigint) {
    writer.tag(field, WireType.Varint)
    writer.raw(varintOf(value))
  },
  read(reader: Reader) {
    let value = 0n
    for (let shift = 0n; shift < 64n && reader.position < reader.end; shift += 7n) {
      const byte = reader.buffer[reader.position++]!
      value |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80 && value >> 64n === 0n) return BigInt.asIntN(64, value)
    }
    throw new WireError('an int64 is truncated or too large')
  },
})

function varintOf(value: bigint): Uint8Array {
  const bytes: number[] = []
  let rest = BigInt.asUintN(64, value)
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80)
  return Uint8Array.of(...bytes, Number(rest))
}

/** An int64 on the wire, and decimal text in memory. */
const decimal = mapped<bigint, Uint8Array>(
  int64,
  (text) => BigInt(Buffer.from(text).toString()),
  (value) => Buffer.from(`${value}`),
)

interface UnaryIncrement extends IncrementOperation {
  readonly amount?: Uint8Array | undefined
  readonly minSum?: Uint8Array | undefined
  readonly maxSum?: Uint8Array | undefined
}

export const UNARY_INCREMENT: LeveledFields<UnaryIncrement> = {
  ...INCREMENT,
  amount: [7, optional(decimal), Level.First],
  minSum: [8, optional(decimal), Level.First],
  maxSum: [9, optional(decimal), Level.First],
}

const BOUNDED: Readonly<Record<CounterRange, CounterRange>> = {
  int64: 'boundedInt64',
  double: 'boundedDouble',
  boundedInt64: 'boundedInt64',
  boundedDouble: 'boundedDouble',
}

/** Returns the form for the log. A mix of both forms is refused. */
export function loggedIncrement({
  amount,
  minSum,
  maxSum,
  ...operation
}: UnaryIncrement): IncrementOperation {
  const isBounded = minSum !== undefined || maxSum !== undefined
  if (amount === undefined) {
    if (isBounded) throw new WireError('an increment with min_sum or max_sum requires amount')
    return operation
  }
  if (operation.value.length > 0 || operation.min !== undefined || operation.max !== undefined)
    throw new WireError(
      'an increment with amount cannot have value, min or max: use min_sum and max_sum for bounds',
    )
  const increment = isBounded ? BOUNDED[operation.increment] : operation.increment
  return { ...operation, value: amount, increment, min: minSum, max: maxSum }
}

const counter = mapped<Uint8Array, Operand>(
  decimal,
  (operand) => operand.with as Uint8Array,
  (text) => ({ type: 'integer', with: text }),
)

export const unaryTransaction: MessageType<Transaction> = transactionWith(
  conditionWith({ counter: [10, counter, Level.First] }),
  converted<UnaryIncrement, IncrementOperation>(
    leveled<UnaryIncrement>(UNARY_INCREMENT),
    (step) => step,
    loggedIncrement,
  ),
)
