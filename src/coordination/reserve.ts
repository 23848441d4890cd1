// When data has used up the leases or the memory budget, locks, elections and jobs go on from a reserve beyond it.
import type { ReserveUse } from '../wire/commands/grant-lease.ts'
import type { Operation } from '../wire/commands/table.ts'
import { keyString } from '../wire/keys/transaction.ts'
import type { Step, Transaction } from '../wire/types.ts'
import { isRecordKey } from './job-record.ts'
import { waiterKey } from './lock-transactions.ts'

/** The use for which an operation may take from the reserve, or undefined if it adds data. */
export function reserveUseOf(
  operation: Operation,
  isNewKey: (key: Uint8Array) => boolean,
): ReserveUse | undefined {
  if (operation.type === 'grantLease') return operation.reserve
  if (operation.type !== 'transaction' || operation.etcdRules) return undefined
  const steps = stepsOf(operation)
  const newPuts = steps.filter((step) => step.type === 'put' && isNewKey(step.key))
  if (steps.some((step) => 'ttlMs' in step && step.ttlMs)) return undefined
  // A record takes the place of its job's lock.
  const releases = steps.some(({ type }) => type === 'delete')
  const others = newPuts.filter((step) => !isJoin(step))
  return others.length === 0 || (others.length === 1 && releases && isRecord(others[0]!)) ? 'lock' : undefined
}

function stepsOf({ then, otherwise }: Transaction): Step[] {
  return [...then, ...otherwise].flatMap((step) => (step.type === 'transaction' ? stepsOf(step) : step))
}

function isJoin(step: Step): boolean {
  return (
    step.type === 'put' && Boolean(step.lease) && keyString(step.key).endsWith(waiterKey('', step.lease!))
  )
}

function isRecord(step: Step): boolean {
  return step.type === 'put' && isRecordKey(keyString(step.key))
}
