import { type ErrorDetail, invalid } from '../wire/error-detail.ts'
import { keyString } from '../wire/transaction.ts'
import type { Step } from '../wire/types.ts'
import type { KeySpace } from './key-space.ts'

type PutStep = Extract<Step, { readonly type: 'put' }>

/** The length of -9223372036854775808. */
const MAX_LENGTH = 20

/** Each integer has one spelling, so a counter can be compared by value. */
const INTEGER = /^(?:0|-?[1-9]\d*)$/

/**
 * Returns the put that an increment amounts to, or its refusal. A transaction changes a key at most once, so this is
 * the same before and during it.
 */
export function resolveIncrement(keys: KeySpace, step: PutStep): PutStep | ErrorDetail {
  const { key } = step
  const refuse = (problem: string): ErrorDetail =>
    invalid(`cannot increment ${JSON.stringify(Buffer.from(key).toString())}: ${problem}`)
  const amount = integerIn(step.value)
  if (amount === undefined) return refuse('the amount is not a 64-bit integer')
  const cell = keys.find(key)
  const isShort = cell === 0 || keys.size(cell) - key.length <= MAX_LENGTH
  const current = cell === 0 ? 0n : isShort ? integerIn(keys.value(cell)) : undefined
  if (current === undefined)
    return refuse('its value is not a 64-bit decimal integer, without spaces or a newline')
  const sum = current + amount
  if (BigInt.asIntN(64, sum) !== sum) return refuse(`${current} + ${amount} overflows 64 bits`)
  if (step.increment === 'double' && !Number.isSafeInteger(Number(sum)))
    return refuse(`${sum} is too large for a number: pass the amount as a bigint`)
  const [lease, ttlMs] = cell === 0 ? [0n, step.ttlMs] : [keys.lease(cell), undefined]
  return { type: 'put', key, value: Buffer.from(`${sum}`, 'latin1'), previous: false, lease, ttlMs }
}

function integerIn(bytes: Uint8Array): bigint | undefined {
  const text = bytes.length <= MAX_LENGTH ? keyString(bytes) : ''
  const integer = INTEGER.test(text) ? BigInt(text) : undefined
  return integer === undefined || BigInt.asIntN(64, integer) === integer ? integer : undefined
}
