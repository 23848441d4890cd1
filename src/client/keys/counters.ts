import { inspect } from 'node:util'
import { InvalidArgumentError, OutOfBoundsError } from '../../common/errors.ts'
import type { IncrementOperation } from '../../wire/keys/operations.ts'
import { outOfBoundsIn } from '../../wire/keys/transaction.ts'
import type { CommandResult } from '../../wire/types.ts'
import { type IncrementOptions, leaseOf } from '../calls/arguments.ts'
import type { Namespace } from '../calls/namespace.ts'
import { nameError } from '../calls/promise.ts'

/** Throws InvalidArgumentError. */
export function incrementOf(
  key: Uint8Array,
  by: number | bigint,
  options: IncrementOptions | undefined,
): IncrementOperation {
  const { ttlMs } = leaseOf(options)
  const { min, max } = options ?? {}
  const value = integerBytes('the amount', by)
  const isBig = typeof by === 'bigint'
  if (min === undefined && max === undefined)
    return { type: 'increment', key, value, ttlMs, increment: isBig ? 'int64' : 'double' }
  const bounds = {
    min: min === undefined ? undefined : integerBytes('min', min),
    max: max === undefined ? undefined : integerBytes('max', max),
  }
  if (min !== undefined && max !== undefined && min > max)
    throw new InvalidArgumentError(`min (${min}) must not be greater than max (${max})`)
  const increment = isBig ? 'boundedInt64' : 'boundedDouble'
  return { type: 'increment', key, value, ttlMs, increment, ...bounds }
}

/** Encodes an integer in decimal. Throws InvalidArgumentError. */
export function integerBytes(label: string, integer: number | bigint): Uint8Array {
  if (typeof integer === 'bigint' ? BigInt.asIntN(64, integer) !== integer : !Number.isSafeInteger(integer))
    throw new InvalidArgumentError(
      `${label} must be a safe integer or a 64-bit bigint, not ${inspect(integer)}`,
    )
  return Buffer.from(`${integer}`, 'latin1')
}

/** Throws OutOfBoundsError if a bound stopped the write. */
export function assertWithinBounds(method: string, result: CommandResult, namespace: Namespace): void {
  const crossed = outOfBoundsIn(result)
  if (crossed === undefined) return
  const keyText = Buffer.from(crossed.key.subarray(namespace.prefix.length)).toString()
  const value = Number.isSafeInteger(Number(crossed.value)) ? Number(crossed.value) : BigInt(crossed.value)
  const bound = crossed.aboveMax ? 'max' : 'min'
  const effect = crossed.aboveMax ? 'exceed its maximum' : 'fall below its minimum'
  const message = `the counter is ${value}, and would ${effect}; nothing was changed`
  const error = nameError(new OutOfBoundsError(message, { keyText, value, bound }), method, keyText)
  Error.captureStackTrace(error, assertWithinBounds)
  throw error
}
