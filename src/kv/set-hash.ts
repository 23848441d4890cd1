/**
 * An order-independent hash of a set that can be updated in constant time. Each element is mixed into 64 bits, as two
 * 32-bit lanes, and the lanes of all elements are summed, each modulo 2^32. Removing an element subtracts it.
 * Replicas that have applied the same entries have the same sum, and a full scan can recompute it (`state-hash.ts`).
 *
 * An element consists of its kind, the CRC32 of its bytes (already computed as the record's checksum) and four
 * numbers of up to 53 bits. With everything else equal, the mixing is one-to-one in the CRC.
 *
 * This detects accidents, not attacks: anyone who chooses keys and values can construct two colliding sets. Two
 * states that differ only in the bytes of one key or value have different hashes whenever the CRCs differ: always for
 * a burst error of up to 32 bits, and otherwise in all but 1 in 2^32 cases. A difference in revisions, versions,
 * sequence numbers or set membership goes undetected in 1 in 2^64 cases.
 */
export class SetHash {
  #low: number
  #high: number
  /** Scratch space for the element being mixed, to avoid an allocation per element. */
  readonly #words = new Int32Array(10)

  constructor(value = 0n) {
    this.#low = Number(value & 0xffff_ffffn) | 0
    this.#high = Number(value >> 32n) | 0
  }

  /** The 64-bit sum. */
  get value(): bigint {
    return (BigInt(this.#high >>> 0) << 32n) | BigInt(this.#low >>> 0)
  }

  /** Adds an element. Pass 0 for any numbers that its kind does not use. */
  add(kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    this.#update(1, kind, checksum, a, b, c, d)
  }

  /** Removes an element that was added with the same arguments. */
  subtract(kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    this.#update(-1, kind, checksum, a, b, c, d)
  }

  /** MurmurHash3 with a separate seed per lane. Each round is one-to-one in both the hash and the word. */
  #update(sign: 1 | -1, kind: number, checksum: number, a: number, b: number, c: number, d: number): void {
    const words = this.#words
    // An Int32Array keeps only the low 32 bits of each value.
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
    this.#low = (this.#low + sign * finalize(low)) | 0
    this.#high = (this.#high + sign * finalize(high)) | 0
  }
}

export const ElementKind = {
  Key: 1,
  Session: 2,
  Response: 3,
  Store: 4,
  Lease: 5,
  Lineage: 6,
  ArchiveAndStandby: 7,
  Times: 8,
} as const

const LOW_SEED = 0x9e37_79b9
const HIGH_SEED = 0x7f4a_7c15

/** The MurmurHash3 finalizer: each input bit flips about half of the output bits. */
function finalize(mixed: number): number {
  let hash = Math.imul(mixed ^ (mixed >>> 16), 0x85eb_ca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35)
  return hash ^ (hash >>> 16)
}
