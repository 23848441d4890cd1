/** A set of small non-negative integers, which grows as needed. */
export class BitSet {
  #bytes = new Uint8Array(1)
  size = 0

  has(bit: number): boolean {
    return ((this.#bytes[bit >>> 3] ?? 0) & (1 << (bit & 7))) !== 0
  }

  set(bit: number, isSet: boolean): void {
    if (this.has(bit) === isSet) return
    const at = bit >>> 3
    if (at >= this.#bytes.length) {
      const bytes = new Uint8Array(2 * at)
      bytes.set(this.#bytes)
      this.#bytes = bytes
    }
    this.#bytes[at]! ^= 1 << (bit & 7)
    this.size += isSet ? 1 : -1
  }
}
