import type { LogIndex } from '../../src/raft/types.ts'
import type { Expiry } from '../../src/wire/types.ts'

/** Which keys have leases, worked out anew from the committed log. */
export class LeasedKeys {
  readonly #grantedBy = new Map<bigint, LogIndex>()
  readonly #leases = new Map<string, bigint>()

  /** The number of keys that have a lease. */
  get size(): number {
    return this.#leases.size
  }

  /** An entry was answered with a lease. A repetition grants nothing. */
  granted(lease: bigint, index: LogIndex): void {
    if (!this.#grantedBy.has(lease)) this.#grantedBy.set(lease, index)
  }

  /** A key was put, with a lease or without, or deleted. */
  changed(key: string, lease = 0n): void {
    if (lease === 0n) this.#leases.delete(key)
    else this.#leases.set(key, lease)
  }

  /** The keys that go when leases end, in order. */
  endedBy({ leases, decidedAt }: Expiry): string[] {
    const ended = leases.filter((lease) => (this.#grantedBy.get(lease) ?? Infinity) <= decidedAt)
    const keys = [...this.#leases].filter(([, lease]) => ended.includes(lease)).map(([key]) => key)
    return keys.sort()
  }
}
