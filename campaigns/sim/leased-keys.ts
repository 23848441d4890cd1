import type { LogIndex } from '../../src/raft/types.ts'
import type { Expiry } from '../../src/wire/types.ts'

/** Tracks which keys have leases, derived independently from the committed log. */
export class LeasedKeys {
  readonly #grantedBy = new Map<bigint, LogIndex>()
  readonly #leases = new Map<string, bigint>()

  /** The number of keys that have a lease. */
  get size(): number {
    return this.#leases.size
  }

  /** An entry's result contained a lease. A retried grant does not count again. */
  granted(lease: bigint, index: LogIndex): void {
    if (!this.#grantedBy.has(lease)) this.#grantedBy.set(lease, index)
  }

  /** A key was put, with or without a lease, or deleted. */
  changed(key: string, lease = 0n): void {
    if (lease === 0n) this.#leases.delete(key)
    else this.#leases.set(key, lease)
  }

  /** The keys that are deleted when these leases expire, in order. */
  deletedBy({ leases, decidedAt }: Expiry): string[] {
    const expired = leases.filter((lease) => (this.#grantedBy.get(lease) ?? Infinity) <= decidedAt)
    const keys = [...this.#leases].filter(([, lease]) => expired.includes(lease)).map(([key]) => key)
    return keys.sort()
  }
}
