import { quotePrefix } from '../../kv/limit-changes.ts'
import { quotaRefusal } from '../../kv/quota-guard.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { optionalDetailsIn } from '../../coordination/job-transactions.ts'
import type { Quota, QuotaUsage } from '../../wire/access/limits.ts'
import { only } from '../../coordination/lock-transactions.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { Transaction } from '../../wire/types.ts'
import type { PendingWrite } from '../pending.ts'

type Size = Pick<QuotaUsage, 'keys' | 'bytes'>

const NO_SIZE: Size = Object.freeze({ keys: 0, bytes: 0 })

/** Details that were admitted, but are not yet part of the usage of their quotas. */
interface Reservation extends Size {
  readonly request: PendingWrite['request']
  readonly quotas: readonly Quota[]
}

/**
 * Keeps the details of jobs out of the second half of a quota, which is for records and the application's data. Callers
 * go on without details after a refusal. It is decided ahead of the log, so replicas need not agree on the rule.
 */
export class DetailsGuard {
  /** Oldest first. Without them, a whole burst of jobs would see the same usage. */
  readonly #reservations: Reservation[] = []
  readonly #reserved = new WeakMap<Quota, Size>()

  /** @param waiting the number of writes that are admitted, but not yet applied */
  admit(
    transaction: Transaction,
    request: PendingWrite['request'],
    machine: StateMachine,
    waiting: number,
  ): ErrorDetail | undefined {
    const put = optionalDetailsIn(transaction)
    if (put === undefined || !machine.hasQuota([keyString(put.key)])) return undefined
    const { key, value } = put
    // The write will be denied, and must not reveal a quota.
    if (machine.accessControl.refusalOf(request?.user, { read: [], write: [only(key)] })) return undefined
    const replacedBytes = machine.sizeOf(key)
    const keys = replacedBytes === 0 ? 1 : 0
    const bytes = key.length + value.length - replacedBytes
    if (bytes <= 0) return undefined
    this.#releaseEnded(machine.applied.index, waiting)
    const usages = machine.quotas.filter(({ quota }) => isEnforcedOn(key, quota))
    const tight = usages.find((usage) => this.#exceedsHalf(usage, { keys, bytes }))
    if (tight !== undefined)
      return quotaRefusal(
        `no room for a job's details: they would take prefix ${quotePrefix(tight.quota.prefix)} over half of its quota`,
      )
    const reservation = { request, quotas: usages.map(({ quota }) => quota), keys, bytes }
    this.#reservations.push(reservation)
    this.#count(reservation, 1)
    return undefined
  }

  #exceedsHalf(usage: QuotaUsage, growth: Size): boolean {
    const reserved = this.#reserved.get(usage.quota) ?? NO_SIZE
    // New details come with the key of a lock, which becomes the record.
    const keys = usage.keys + 2 * (reserved.keys + growth.keys)
    const bytes = usage.bytes + reserved.bytes + growth.bytes
    const { maxKeys, maxBytes } = usage.quota
    return (maxKeys > 0 && growth.keys > 0 && keys > maxKeys / 2) || (maxBytes > 0 && bytes > maxBytes / 2)
  }

  #releaseEnded(appliedIndex: number, waiting: number): void {
    const all = this.#reservations
    // A write that fails in the queue never gets an index.
    while (all.length > waiting || (all[0]?.request?.index || Infinity) <= appliedIndex)
      this.#count(all.shift()!, -1)
  }

  #count({ quotas, keys, bytes }: Reservation, sign: 1 | -1): void {
    for (const quota of quotas) {
      const before = this.#reserved.get(quota) ?? NO_SIZE
      this.#reserved.set(quota, { keys: before.keys + sign * keys, bytes: before.bytes + sign * bytes })
    }
  }
}

function isEnforcedOn(key: Uint8Array, { mode, prefix }: Quota): boolean {
  return mode === 'enforce' && Buffer.compare(prefix, key.subarray(0, prefix.length)) === 0
}
