/**
 * A hash of a set that does not depend on the order of its elements and follows each change at a constant
 * cost: every element is mixed into 64 bits, in two lanes of 32, and the lanes of all elements are added up,
 * modulo 2^32 each. An element that goes is subtracted. Replicas that applied the same entries have the same
 * sum, and a full scan gives it anew (`state-hash.ts`).
 *
 * An element is its kind, the CRC32 of its bytes (computed anyway: it is the record's checksum) and four
 * numbers of up to 53 bits. Its mixing is one-to-one in the CRC when the rest is equal.
 *
 * Its strength: this finds accidents, not attacks; whoever chooses keys and values can make two sets that
 * collide. Two states that differ in the bytes of one key or value only, differ in hash whenever the CRCs do:
 * always for a burst of up to 32 bits, and else but for one case in 2^32. A difference in revisions, versions,
 * sequence numbers or in the elements that are there goes unnoticed once in 2^64.
 */
export class SetHash {
  #low: number
  #high: number
  /** The element that is being mixed. Kept to avoid an allocation for each one. */
  readonly #words = new Int32Array(10)

  constructor(value = 0n) {
    this.#low = Number(value & 0xffff_ffffn) | 0
    this.#high = Number(value >> 32n) | 0
  }

  /** The sum, 64 bits. */
  get value(): bigint {
    return (BigInt(this.#high >>> 0) << 32n) | BigInt(this.#low >>> 0)
  }

  /** Adds an element. Numbers that its kind has no use for are 0. */
  add(kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    this.#change(1, kind, checksum, a, b, c, d)
  }

  /** Takes an element out that was added with the same arguments. */
  subtract(kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    this.#change(-1, kind, checksum, a, b, c, d)
  }

  /** MurmurHash3 with a seed for each lane. A round is one-to-one in the hash as well as in the word. */
  #change(sign: 1 | -1, kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    const words = this.#words
    // The array keeps the lower 32 bits of what it is given.
    words[0] = kind
    words[1] = a
    words[2] = a / 2 ** 32
    words[3] = b
    words[4] = b / 2 ** 32
    words[5] = c
    words[6] = c / 2 ** 32
    words[7] = d
    words[8] = d / 2 ** 32
    words[9] = checksum
    let low = LOW_SEED
    let high = HIGH_SEED
    for (let i = 0; i < words.length; i++) {
      let word = Math.imul(words[i]!, 0xcc9e_2d51)
      word = Math.imul((word << 15) | (word >>> 17), 0x1b87_3593)
      low ^= word
      high ^= word
      low = (Math.imul((low << 13) | (low >>> 19), 5) + 0xe654_6b64) | 0
      high = (Math.imul((high << 13) | (high >>> 19), 5) + 0xe654_6b64) | 0
    }
    this.#low = (this.#low + sign * finalized(low)) | 0
    this.#high = (this.#high + sign * finalized(high)) | 0
  }
}

/** Kinds of elements. */
export const ElementKind = {
  Key: 1,
  Session: 2,
  Response: 3,
  Store: 4,
  Lease: 5,
  Lineage: 6,
  Mirroring: 7,
} as const

const LOW_SEED = 0x9e37_79b9
const HIGH_SEED = 0x7f4a_7c15

/** The finalizer of MurmurHash3: every bit of the input changes about half of the output's. */
function finalized(mixed: number): number {
  let hash = Math.imul(mixed ^ (mixed >>> 16), 0x85eb_ca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35)
  return hash ^ (hash >>> 16)
}
