import { listLeases, listLocks } from '../../api/balsa/inspection.ts'
import type { LeaseOwner } from '../../wire/keys/leases.ts'
import { type HeldLock, modeOf, readHeldLocks, withTidyValue } from '../../coordination/lock-holders.ts'
import type { Contender } from '../../wire/admin/locks.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { parseBytes, parseLeaseIds } from '../keys/fields.ts'
import type { ConsoleDeps, Methods } from '../method.ts'
import type { ContenderRow, LockRow, LocksApi, OwnerRow } from './types.ts'

/** The number of locks, and of leases, on a page. */
const PAGE_ROWS = 20

const MAX_WAITERS = 20

/** Returns the API method for the Locks and leases page. The leader filters both lists by the caller's permissions. */
export function lockMethods({ router }: ConsoleDeps): Methods<keyof LocksApi> {
  return {
    async locks(request, caller) {
      const prefix = parseBytes(request, 'prefix')
      const after = parseBytes(request, 'afterLock')
      const [afterLease = 0n] =
        request.afterLease === '' ? [] : parseLeaseIds({ leases: [request.afterLease] })
      const expiringKeys = request.expiringKeys === true
      const query = { prefix, after, limit: PAGE_ROWS, waiters: MAX_WAITERS }
      const [locks, leases] = await Promise.all([
        readHeldLocks((each) => listLocks(router, each, caller), query),
        listLeases(router, { after: afterLease, limit: PAGE_ROWS, expiringKeys }, caller),
      ])
      return {
        locks: locks.locks.map(lockRow),
        moreLocks: locks.more,
        leases: leases.leases.map(({ id, keys, owner, ...rest }) => ({
          ...rest,
          id: String(id),
          keys: keys.map(keyString),
          owner: owner && ownerRow(owner),
        })),
        moreLeases: leases.more,
        granted: leases.granted,
        expiringKeys: leases.expiringKeys,
      }
    },
  }
}

function lockRow({ name, permits, holders, waiters, waiterCount }: HeldLock): LockRow {
  const [first, ...queue] = [...holders, ...waiters].map((each) => contenderRow(each, permits))
  const holderCount = holders.length
  return {
    name: keyString(name),
    permits,
    holderCount,
    holder: first!,
    queue,
    waiters: holderCount - 1 + waiterCount,
  }
}

function contenderRow(contender: Contender, permits: number): ContenderRow {
  const { lease, value, owner, ...rest } = withTidyValue(contender, permits)
  const mode = modeOf(contender)
  return { ...rest, lease: String(lease), value: keyString(value), mode, owner: owner && ownerRow(owner) }
}

function ownerRow({ sinceMs, ...rest }: LeaseOwner): OwnerRow {
  return { ...rest, ageMs: Math.max(0, Date.now() - sinceMs) }
}
