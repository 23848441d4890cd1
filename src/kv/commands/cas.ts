import type { CasOperation, Expectation } from '../../wire/commands/cas.ts'
import type { KeyReader } from '../key-space.ts'
import { entryWeight } from '../write-weight.ts'
import { addBytes, addFlag, addLease, addNumber, addText } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const casRules: CommandRules<CasOperation> = {
  isLong: false,
  validate: () => undefined,
  checksum(sum, { key, expected, newValue, lease, previous }) {
    sum = addExpectation(addBytes(sum, key), expected)
    return addFlag(addLease(addBytes(sum, newValue), lease), previous)
  },
  weight: ({ key }, { keys }) => entryWeight(keys, key),
  apply({ key, expected, newValue, lease, previous }, writes, revision, context) {
    const put = { key, value: newValue, lease, previous }
    // A lease that cannot be used is an error even if the condition does not hold.
    const refusal = lease && writes.leaseRefusal([put], context.featureLevel)
    if (refusal) return refusal
    const { keys } = writes
    const cell = keys.find(key)
    if (holds(keys, expected, cell)) return writes.put(put, revision, context)
    return { revision, succeeded: false, current: cell === 0 ? undefined : keys.entry(cell, 'key') }
  },
}

function holds(keys: KeyReader, expected: Expectation, cell: number): boolean {
  switch (expected.type) {
    case 'value':
      return cell !== 0 && Buffer.compare(keys.value(cell), expected.value) === 0
    case 'modRevision':
      return cell !== 0 && keys.revision(cell) === expected.modRevision
    case 'absent':
      return cell === 0
  }
}

function addExpectation(sum: number, expected: Expectation): number {
  sum = addText(sum, expected.type)
  if (expected.type === 'absent') return sum
  return expected.type === 'value' ? addBytes(sum, expected.value) : addNumber(sum, expected.modRevision)
}
