import type { LogIndex } from '../../src/raft/types.ts'
import type { Expiry } from '../../src/wire/types.ts'

/** No run lasts this many milliseconds. */
const OUTLASTING_TTL_MS = 3_600_000

/** Tracks which keys have leases, derived independently from the committed log. */
export class LeasedKeys {
  /** The keys that were ever deleted by an expiry, as opposed to a client. */
  readonly expiredKeys = new Set<string>()
  readonly #grants = new Map<bigint, { readonly index: LogIndex; readonly ttlMs: number }>()
  readonly #leases = new Map<string, bigint>()

  /** The keys whose leases can expire within a run. */
  get keys(): string[] {
    return [...this.#leases.keys()].filter((key) => this.ttlOf(key) < OUTLASTING_TTL_MS)
  }

  /** In milliseconds; Infinity if the key has no lease. */
  ttlOf(key: string): number {
    return this.#grants.get(this.#leases.get(key) ?? 0n)?.ttlMs ?? Infinity
  }

  /** An entry's result contained a lease. A retried grant does not count again. */
  granted(lease: bigint, index: LogIndex, ttlMs = 0): void {
    if (!this.#grants.has(lease)) this.#grants.set(lease, { index, ttlMs })
  }

  /** A key was put, with or without a lease, or deleted. */
  changed(key: string, lease = 0n): void {
    if (lease === 0n) this.#leases.delete(key)
    else this.#leases.set(key, lease)
  }

  /** The keys that are deleted when these leases expire, in order. */
  deletedBy({ leases, decidedAt }: Expiry): string[] {
    const expired = leases.filter((lease) => (this.#grants.get(lease)?.index ?? Infinity) <= decidedAt)
    const keys = [...this.#leases].filter(([, lease]) => expired.includes(lease)).map(([key]) => key)
    return keys.sort()
  }
}
