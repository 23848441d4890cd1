// The parts of `operationChecksum`. Their results are replicated state, and must not change.
import { crc32 } from 'node:zlib'
import type { Put, Step } from '../../wire/keys/operations.ts'

/** Up to this length, a loop avoids the fixed cost of a call into zlib. */
const SHORT_BYTES = 32

export function addPut(sum: number, { key, value, lease }: Put): number {
  return addLease(addBytes(addBytes(sum, key), value), lease)
}

export function addIncrement(
  sum: number,
  put: Omit<Extract<Step, { type: 'put' }>, 'type' | 'previous'>,
): number {
  sum = addText(addNumber(addPut(sum, put), put.ttlMs), put.increment)
  return addBytes(addBytes(sum, put.min), put.max)
}

export function addList<Item>(
  sum: number,
  items: readonly Item[],
  add: (sum: number, item: Item) => number,
): number {
  return items.reduce(add, mix(sum, items.length))
}

export function addBytes(sum: number, bytes: Uint8Array | undefined): number {
  if (bytes === undefined) return mix(sum, -1)
  const { length } = bytes
  sum = mix(sum, length)
  if (length > SHORT_BYTES) return mix(sum, crc32(bytes) | 0)
  for (let i = 0; i < length; i++) sum = mix(sum, bytes[i]!)
  return sum
}

export function addText(sum: number, text = ''): number {
  sum = mix(sum, text.length)
  for (let i = 0; i < text.length; i++) sum = mix(sum, text.charCodeAt(i))
  return sum
}

export function addLease(sum: number, lease: bigint | undefined): number {
  if (!lease) return addNumber(sum, 0)
  return mix(mix(sum, Number(lease & 0xffff_ffffn)), Number(lease >> 32n))
}

export function addNumber(sum: number, number = 0): number {
  return mix(mix(sum, number | 0), (number / 2 ** 32) | 0)
}

export function addFlag(sum: number, flag: boolean | undefined): number {
  return mix(sum, flag ? 1 : 0)
}

/** One-to-one in both the sum and the 32-bit word. */
function mix(sum: number, word: number): number {
  const product = Math.imul(sum ^ word, 0x2c1b_3c6d)
  return product ^ (product >>> 15)
}
