import type { HeldLease } from '../../kv/types.ts'

/**
 * A binary heap of leases, ordered by expiry time. A new queue ignores the positions that an earlier one stored in
 * the leases.
 */
export class ExpiryQueue {
  readonly #heap: HeldLease[] = []

  /** The lease that expires next. */
  get first(): HeldLease | undefined {
    return this.#heap[0]
  }

  has(lease: HeldLease): boolean {
    return this.#heap[lease.queuePosition] === lease
  }

  /** Adds a lease or updates its expiry time. */
  set(lease: HeldLease, expiresAt: number): void {
    lease.endsAt = expiresAt
    this.#sift(lease, this.has(lease) ? lease.queuePosition : this.#heap.push(lease) - 1)
  }

  delete(lease: HeldLease): void {
    if (!this.has(lease)) return
    const last = this.#heap.pop()!
    if (last !== lease) this.#sift(last, lease.queuePosition)
  }

  /** Sifts a lease up or down from `from` to its correct position. */
  #sift(lease: HeldLease, from: number): void {
    const heap = this.#heap
    let at = from
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (heap[parent]!.endsAt <= lease.endsAt) break
      this.#place(heap[parent]!, at)
      at = parent
    }
    for (let child = 2 * at + 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.endsAt < heap[child]!.endsAt) child++
      if (heap[child]!.endsAt >= lease.endsAt) break
      this.#place(heap[child]!, at)
      at = child
    }
    this.#place(lease, at)
  }

  #place(lease: HeldLease, at: number): void {
    this.#heap[at] = lease
    lease.queuePosition = at
  }
}
