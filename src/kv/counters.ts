import { type ErrorDetail, invalid } from '../wire/error-detail.ts'
import type { Step } from '../wire/types.ts'
import type { KeySpace } from './key-space.ts'

type PutStep = Extract<Step, { readonly type: 'put' }>

/** The length of -9223372036854775808. */
const MAX_LENGTH = 20

/** Integers of up to this many characters, and the sum of two, are exact as numbers, which are faster. */
const MAX_NUMBER_LENGTH = 15

/** Each integer has one spelling, so a counter can be compared by value. */
const INTEGER = /^(?:0|-?[1-9]\d*)$/

/**
 * Returns the put that an increment amounts to, or its refusal. A transaction changes a key at most once, so this can
 * be decided before it runs.
 */
export function resolveIncrement(
  keys: KeySpace,
  step: Pick<PutStep, 'key' | 'value' | 'ttlMs' | 'increment'>,
): PutStep | ErrorDetail {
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
  if (typeof sum === 'bigint' && BigInt.asIntN(64, sum) !== sum)
    return refuse(`${current} + ${amount} overflows 64 bits`)
  if (step.increment === 'double' && !Number.isSafeInteger(Number(sum)))
    return refuse(`${sum} is too large for a number: pass the amount as a bigint`)
  const [lease, ttlMs] = cell === 0 ? [0n, step.ttlMs] : [keys.lease(cell), undefined]
  return { type: 'put', key, value: Buffer.from(`${sum}`, 'latin1'), previous: false, lease, ttlMs }
}

function integerIn(bytes: Uint8Array): number | bigint | undefined {
  let text = ''
  if (bytes.length <= MAX_LENGTH) for (const byte of bytes) text += String.fromCharCode(byte)
  if (!INTEGER.test(text)) return undefined
  if (text.length <= MAX_NUMBER_LENGTH) return Number(text)
  const integer = BigInt(text)
  return BigInt.asIntN(64, integer) === integer ? integer : undefined
}
