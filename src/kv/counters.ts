import { type ErrorDetail, invalid } from '../wire/errors/error-detail.ts'
import type { IncrementOperation } from '../wire/keys/operations.ts'
import type { OutOfBounds } from '../wire/keys/transaction.ts'
import type { Step } from '../wire/types.ts'
import type { KeyReader } from './key-space.ts'

type PutStep = Extract<Step, { readonly type: 'put' }>
type Integer = number | bigint

/**
 * The put that an increment amounts to, or why there is none. Crossing a bound is an outcome and not a refusal, so that
 * the session keeps it: a delayed copy of the command must not take effect once there is room again.
 */
export type ResolvedIncrement = PutStep | OutOfBounds | ErrorDetail

/** The length of -9223372036854775808. */
const MAX_LENGTH = 20

/** Integers of up to this many characters, and the sum of two, are exact as numbers, which are faster. */
const MAX_NUMBER_LENGTH = 15

/** Each integer has one spelling, so a counter can be compared by value. */
const INTEGER = /^(?:0|-?[1-9]\d*)$/

/** A transaction changes a key at most once, so its increments can be resolved before it runs. */
export function resolveIncrement(keys: KeyReader, step: PutStep | IncrementOperation): ResolvedIncrement {
  const { key } = step
  const refuse = (problem: string): ErrorDetail =>
    invalid(`cannot add to ${JSON.stringify(Buffer.from(key).toString())}: ${problem}`)
  const amount = integerIn(step.value)
  if (amount === undefined) return refuse('the amount is not a 64-bit integer')
  const cell = keys.find(key)
  const isShort = cell === 0 || keys.size(cell) - key.length <= MAX_LENGTH
  const current = cell === 0 ? 0 : isShort ? integerIn(keys.value(cell)) : undefined
  if (current === undefined)
    return refuse('its value is not a 64-bit decimal integer, without spaces or a newline')
  const sum =
    typeof current === 'number' && typeof amount === 'number'
      ? current + amount
      : BigInt(current) + BigInt(amount)
  // Only the bound ahead counts, so that a counter that is outside its bounds can move back toward them.
  const isAbove = step.max !== undefined && amount > 0 && sum > integerIn(step.max)!
  const isBelow = step.min !== undefined && amount < 0 && sum < integerIn(step.min)!
  if (isAbove || isBelow) return { type: 'outOfBounds', key, value: `${current}`, aboveMax: isAbove }
  if (typeof sum === 'bigint' && BigInt.asIntN(64, sum) !== sum)
    return refuse(`${current} + ${amount} overflows 64 bits`)
  const isDouble = step.increment === 'double' || step.increment === 'boundedDouble'
  if (isDouble && !Number.isSafeInteger(Number(sum)))
    return refuse(`${sum} is too large for a number: pass the amount as a bigint`)
  const [lease, ttlMs] = cell === 0 ? [0n, step.ttlMs] : [keys.lease(cell), undefined]
  return { type: 'put', key, value: Buffer.from(`${sum}`, 'latin1'), previous: false, lease, ttlMs }
}

/** Validates an increment's bounds before it enters the log. Returns the error, if any. */
export function boundsProblem({
  increment,
  min,
  max,
}: PutStep | IncrementOperation): ErrorDetail | undefined {
  if (min === undefined && max === undefined) return undefined
  if (increment !== 'boundedInt64' && increment !== 'boundedDouble')
    return invalid('an increment with min or max requires the range BOUNDED_INT64 or BOUNDED_DOUBLE')
  const lowest = min === undefined ? -Infinity : integerIn(min)
  const highest = max === undefined ? Infinity : integerIn(max)
  if (lowest === undefined || highest === undefined)
    return invalid('min and max must be 64-bit decimal integers')
  return lowest > highest ? invalid(`min (${lowest}) must not be greater than max (${highest})`) : undefined
}

/** Parses a 64-bit decimal integer. Returns undefined for anything else. */
export function integerIn(bytes: Uint8Array): Integer | undefined {
  let text = ''
  if (bytes.length <= MAX_LENGTH) for (const byte of bytes) text += String.fromCharCode(byte)
  if (!INTEGER.test(text)) return undefined
  if (text.length <= MAX_NUMBER_LENGTH) return Number(text)
  const integer = BigInt(text)
  return BigInt.asIntN(64, integer) === integer ? integer : undefined
}
