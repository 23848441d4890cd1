import { crc32 } from 'node:zlib'
import type { AccessChange } from '../wire/access-control.ts'
import type { Condition, Expectation, Operation, Put, Step, Transaction } from '../wire/types.ts'

/** Up to this length, a loop avoids the fixed cost of a call into zlib. */
const SHORT_BYTES = 32

/**
 * Returns a nonzero 31-bit number that tells a retry from another write with the same sequence number.
 *
 * It covers the decoded fields, because an operation has many valid encodings. It omits those that may differ between
 * attempts: a transaction's response limit, which a node fills in, and a lease's owner, which is only for display.
 * The result is part of the replicated state, so changing it for any existing operation requires a feature level.
 */
export function operationChecksum(operation: Operation): number {
  return addOperation(addText(0, operation.type), operation) >>> 1 || 1
}

function addOperation(sum: number, operation: Operation): number {
  switch (operation.type) {
    case 'put':
      return addFlag(addNumber(addPut(sum, operation), operation.ttlMs), operation.previous)
    case 'putMany':
      return addList(sum, operation.puts, addPut)
    case 'delete':
      return addFlag(addBytes(sum, operation.key), operation.previous)
    case 'cas':
      sum = addExpectation(addBytes(sum, operation.key), operation.expected)
      return addFlag(addLease(addBytes(sum, operation.newValue), operation.lease), operation.previous)
    case 'increment':
      return addIncrement(sum, operation)
    case 'compact':
      return addNumber(sum, operation.revision)
    case 'grantLease':
      return addNumber(addLease(sum, operation.lease), operation.ttlMs)
    case 'revokeLease':
      return addLease(sum, operation.lease)
    case 'transaction':
      return addFlag(addTransaction(sum, operation), operation.etcdRules)
    case 'rights':
      return addAccessChange(sum, operation)
  }
}

function addPut(sum: number, { key, value, lease }: Put): number {
  return addLease(addBytes(addBytes(sum, key), value), lease)
}

function addIncrement(sum: number, put: Omit<Extract<Step, { type: 'put' }>, 'type' | 'previous'>): number {
  sum = addText(addNumber(addPut(sum, put), put.ttlMs), put.increment)
  return addBytes(addBytes(sum, put.min), put.max)
}

function addExpectation(sum: number, expected: Expectation): number {
  sum = addText(sum, expected.type)
  if (expected.type === 'absent') return sum
  return expected.type === 'value' ? addBytes(sum, expected.value) : addNumber(sum, expected.modRevision)
}

function addTransaction(sum: number, { conditions, then, otherwise }: Transaction): number {
  return addList(addList(addList(sum, conditions, addCondition), then, addStep), otherwise, addStep)
}

function addCondition(sum: number, { from, to, subject, comparison, with: operand }: Condition): number {
  sum = addText(addText(addBytes(addBytes(sum, from), to), subject), comparison)
  if (typeof operand === 'number') return addNumber(sum, operand)
  return typeof operand === 'bigint' ? addLease(sum, operand) : addBytes(sum, operand)
}

function addStep(sum: number, step: Step): number {
  sum = addText(sum, step.type)
  switch (step.type) {
    case 'put':
      sum = addFlag(addIncrement(sum, step), step.previous)
      return addFlag(addFlag(sum, step.keepsValue), step.keepsLease)
    case 'delete':
      return addFlag(addBytes(addBytes(sum, step.from), step.to), step.previous)
    case 'range':
      return addRange(sum, step)
    case 'transaction':
      return addTransaction(sum, step)
  }
}

function addRange(sum: number, range: Extract<Step, { type: 'range' }>): number {
  sum = addBytes(addBytes(addBytes(sum, range.from), range.to), range.delimiter)
  sum = addNumber(addNumber(addNumber(sum, range.limit), range.revision), range.foldAfter)
  sum = addNumber(addNumber(sum, range.minModRevision), range.maxModRevision)
  sum = addNumber(addNumber(sum, range.minCreateRevision), range.maxCreateRevision)
  sum = addFlag(addFlag(addFlag(sum, range.reverse), range.keysOnly), range.countOnly)
  return addFlag(addFlag(sum, range.total), range.changes)
}

/** Only the action and its subject: a password may get a new salt, and the leader rewrites each attempt at a token change. */
function addAccessChange(sum: number, change: AccessChange): number {
  const { action, user, role, permission, issuer, tokens } = change
  sum = addText(addText(addText(sum, action), user), role)
  sum = addText(addText(sum, issuer?.name), tokens?.revocation?.id)
  sum = addBytes(addBytes(sum, permission?.from), permission?.to)
  return addFlag(addFlag(sum, permission?.read), permission?.write)
}

function addList<Item>(
  sum: number,
  items: readonly Item[],
  add: (sum: number, item: Item) => number,
): number {
  return items.reduce(add, mix(sum, items.length))
}

function addBytes(sum: number, bytes: Uint8Array | undefined): number {
  if (bytes === undefined) return mix(sum, -1)
  const { length } = bytes
  sum = mix(sum, length)
  if (length > SHORT_BYTES) return mix(sum, crc32(bytes) | 0)
  for (let i = 0; i < length; i++) sum = mix(sum, bytes[i]!)
  return sum
}

function addText(sum: number, text = ''): number {
  sum = mix(sum, text.length)
  for (let i = 0; i < text.length; i++) sum = mix(sum, text.charCodeAt(i))
  return sum
}

function addLease(sum: number, lease: bigint | undefined): number {
  if (!lease) return addNumber(sum, 0)
  return mix(mix(sum, Number(lease & 0xffff_ffffn)), Number(lease >> 32n))
}

function addNumber(sum: number, number = 0): number {
  return mix(mix(sum, number | 0), (number / 2 ** 32) | 0)
}

function addFlag(sum: number, flag: boolean | undefined): number {
  return mix(sum, flag ? 1 : 0)
}

/** One-to-one in both the sum and the 32-bit word. */
function mix(sum: number, word: number): number {
  const product = Math.imul(sum ^ word, 0x2c1b_3c6d)
  return product ^ (product >>> 15)
}
