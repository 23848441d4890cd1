const SMALL_BYTES = 4096

/** A machine's uplink or disk, which moves bytes at a limited rate, first in, first out. */
export class Queue {
  bytesPerMs = Infinity
  /** The longest delay of a small item. Senders of large ones keep the excess to themselves, as with TCP. */
  maxWaitMs = Infinity
  totalBytes = 0
  #freeAt = 0

  /** Returns the number of milliseconds until these bytes have passed. */
  add(now: number, bytes: number): number {
    this.totalBytes += bytes
    this.#freeAt = Math.max(now, this.#freeAt) + bytes / this.bytesPerMs
    return Math.min(this.#freeAt - now, bytes <= SMALL_BYTES ? this.maxWaitMs : Infinity)
  }

  /** Later bytes no longer wait for those added so far. */
  clear(): void {
    this.#freeAt = 0
  }

  /** Takes back bytes that were added, so that later ones do not wait for them. */
  cancel(bytes: number): void {
    this.totalBytes -= bytes
    this.#freeAt -= bytes / this.bytesPerMs
  }
}
