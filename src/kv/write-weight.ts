import { isSingleKey, type KeyRange } from '../wire/range.ts'
import type { Operation, Step } from '../wire/types.ts'
import { MIB } from '../units.ts'
import type { KeySpace } from './key-space.ts'
import type { Leases } from './leases.ts'

/** Estimating stops at this many ranges, because that has a cost too. */
const MAX_RANGES = 16

/** The entries of a range with a higher limit, or none, count as a response of the maximum size. */
const MAX_SMALL_LIMIT = 16

/** What a write would do to the present state. */
export interface WriteWeight {
  /** The number of keys that it deletes in ranges or with a lease. */
  deletions: number
  /** The size of the entries in its response, which its session keeps. */
  responseBytes: number
}

/**
 * Estimates from the index how much more a write costs than its size suggests. Returns undefined for the operations
 * that never do. Both branches of a transaction count.
 */
export function weightOf(operation: Operation, keys: KeySpace, leases: Leases): WriteWeight | undefined {
  switch (operation.type) {
    case 'put':
    case 'delete':
      return operation.previous ? { deletions: 0, responseBytes: sizeOf(keys, operation.key) } : undefined
    case 'cas':
      return { deletions: 0, responseBytes: sizeOf(keys, operation.key) }
    case 'revokeLease':
      return { deletions: leases.maxKeysOf(operation.lease), responseBytes: 0 }
    case 'transaction':
      return transactionWeight(operation, keys)
    case 'putMany':
    case 'increment':
    case 'compact':
    case 'grantLease':
    case 'rights':
      return undefined
    default:
      return operation satisfies never
  }
}

function transactionWeight(transaction: Extract<Step, { type: 'transaction' }>, keys: KeySpace): WriteWeight {
  const weight = { deletions: 0, responseBytes: 0 }
  let ranges = 0
  const addEntries = (range: KeyRange, limit: number): void => {
    if (isSingleKey(range)) weight.responseBytes += sizeOf(keys, range.from)
    else if (limit === 0 || limit > MAX_SMALL_LIMIT || ++ranges > MAX_RANGES) weight.responseBytes += MIB
    else for (const cell of keys.firstOf(range, limit)) weight.responseBytes += keys.size(cell)
  }
  const add = (step: Step): void => {
    switch (step.type) {
      case 'transaction':
        step.then.forEach(add)
        step.otherwise.forEach(add)
        break
      case 'put':
        if (step.previous) weight.responseBytes += sizeOf(keys, step.key)
        break
      case 'range':
        if (!step.countOnly) addEntries(step, step.limit)
        break
      case 'delete':
        if (step.previous) addEntries(step, 0)
        if (isSingleKey(step)) weight.deletions++
        else weight.deletions += ++ranges > MAX_RANGES ? Infinity : keys.count(step.from, step.to)
        break
      default:
        return step satisfies never
    }
  }
  add(transaction)
  return weight
}

function sizeOf(keys: KeySpace, key: Uint8Array): number {
  const cell = keys.find(key)
  return cell === 0 ? 0 : keys.size(cell)
}
