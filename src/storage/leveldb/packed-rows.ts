import type { Row, Rows } from '../disk.ts'

/** Records are copied into buffers of this size. A row that stays in use keeps only its own buffer alive. */
const CHUNK_BYTES = 64 * 1024

/** A larger record gets a buffer to itself. */
const MAX_SHARED_BYTES = CHUNK_BYTES / 8

/** The fields of a version, as offsets into `#fields`. The value follows the key. */
const CHUNK = 0
const KEY_START = 1
const KEY_END = 2
const VALUE_END = 3
const SEQUENCE = 4

/** The `VALUE_END` of a deletion. */
const DELETED = -1

/**
 * The newest version of each key of a database, in order. A segment of single writes has tens of thousands of records.
 * As objects, they would outlive the young generation, and collecting them would cost more than reading them.
 */
export class PackedRows implements Rows {
  readonly #chunks: Buffer[] = []
  readonly #fields: number[] = []
  /** The offset in `#fields` of each key's version, in key order. */
  #versions: number[] = []
  #sharedChunk = -1
  #sharedBytes = CHUNK_BYTES

  get length(): number {
    return this.#versions.length
  }

  at(index: number): Row | undefined {
    const version = this.#versions.at(index)
    return version === undefined ? undefined : this.#rowOf(version)
  }

  slice(start?: number, end?: number): Row[] {
    return this.#versions.slice(start, end).map((version) => this.#rowOf(version))
  }

  /** Copies a change, unless its key has a newer one. */
  add(key: Uint8Array, value: Uint8Array | undefined, sequence: number): void {
    const versions = this.#versions
    const index = this.#indexOf(key)
    const known = versions[index]
    if (known === undefined) versions.push(this.#store(key, value, sequence))
    else if (this.#compare(known, key) !== 0) versions.splice(index, 0, this.#store(key, value, sequence))
    else if (sequence > this.#fields[known + SEQUENCE]!)
      versions[index] = this.#replace(known, key, value, sequence)
  }

  /** Call after the last change. */
  dropDeleted(): void {
    this.#versions = this.#versions.filter((version) => this.#fields[version + VALUE_END] !== DELETED)
  }

  /** The index of the first key that is not less. A log's batch has a new last key, and the first key again. */
  #indexOf(key: Uint8Array): number {
    const versions = this.#versions
    let [low, high] = [0, versions.length]
    if (high === 0 || this.#compare(versions[0]!, key) >= 0) return 0
    if (this.#compare(versions[high - 1]!, key) < 0) return high
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#compare(versions[middle]!, key) < 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /** For keys of a few bytes, this is faster than a call to `Buffer.compare`. */
  #compare(version: number, key: Uint8Array): number {
    const fields = this.#fields
    const chunk = this.#chunks[fields[version + CHUNK]!]!
    const start = fields[version + KEY_START]!
    const length = fields[version + KEY_END]! - start
    for (let i = 0; i < length && i < key.length; i++)
      if (chunk[start + i] !== key[i]) return chunk[start + i]! - key[i]!
    return length - key.length
  }

  /** Each batch of a log rewrites its state record, usually at the same size. */
  #replace(version: number, key: Uint8Array, value: Uint8Array | undefined, sequence: number): number {
    const fields = this.#fields
    const keyEnd = fields[version + KEY_END]!
    if (value?.length !== fields[version + VALUE_END]! - keyEnd) return this.#store(key, value, sequence)
    this.#chunks[fields[version + CHUNK]!]!.set(value, keyEnd)
    fields[version + SEQUENCE] = sequence
    return version
  }

  #store(key: Uint8Array, value: Uint8Array | undefined, sequence: number): number {
    const bytes = key.length + (value?.length ?? 0)
    let [chunk, start] = [this.#chunks.length, 0]
    if (bytes > MAX_SHARED_BYTES) this.#chunks.push(Buffer.allocUnsafeSlow(bytes))
    else {
      if (this.#sharedBytes + bytes >= CHUNK_BYTES) {
        this.#sharedChunk = this.#chunks.push(Buffer.allocUnsafeSlow(CHUNK_BYTES)) - 1
        this.#sharedBytes = 0
      }
      chunk = this.#sharedChunk
      start = this.#sharedBytes
      this.#sharedBytes += bytes
    }
    const keyEnd = start + key.length
    this.#chunks[chunk]!.set(key, start)
    if (value !== undefined) this.#chunks[chunk]!.set(value, keyEnd)
    const version = this.#fields.length
    this.#fields.push(chunk, start, keyEnd, value === undefined ? DELETED : start + bytes, sequence)
    return version
  }

  #rowOf(version: number): Row {
    const fields = this.#fields
    const chunk = this.#chunks[fields[version + CHUNK]!]!
    const keyEnd = fields[version + KEY_END]!
    return [
      chunk.subarray(fields[version + KEY_START], keyEnd),
      chunk.subarray(keyEnd, fields[version + VALUE_END]),
    ]
  }
}
