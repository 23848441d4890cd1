import { NO_BYTES } from '../wire/protobuf.ts'
import { keyAfter, type KeyRange, prefixEnd } from '../wire/range.ts'
import type { KeyEntry } from '../wire/types.ts'
import { type Bytes, keyBytes, prefixBytes, type SizeLimits, soughtKey } from './arguments.ts'
import { type Change, changeOf, Entry, type OwnBytes } from './results.ts'
import { keyRange, type Range } from './scan.ts'

/**
 * Translates between the caller's keys and the store's: validates keys and adds the prefix on the way in, and strips
 * it on the way out. A client without a namespace has an empty prefix. Validation throws InvalidArgumentError.
 */
export class Namespace {
  readonly limits: SizeLimits
  readonly prefix: Uint8Array

  constructor(limits: SizeLimits, prefix: Uint8Array = NO_BYTES) {
    this.limits = limits
    this.prefix = prefix
  }

  /** Returns a namespace nested in this one. */
  nested(prefix: Bytes): Namespace {
    return new Namespace(this.limits, this.key(prefixBytes(prefix)))
  }

  // ---- to the store ----

  /** Converts a key to be written. The prefix counts toward the key size limit. */
  key(key: Bytes): Uint8Array {
    const own = keyBytes(key, this.limits)
    return this.prefix.length === 0 ? own : keyBytes(this.#prefixed(own), this.limits)
  }

  /** Converts a key that is only looked up. */
  soughtKey(key: Bytes): Uint8Array {
    return this.#prefixed(soughtKey(key, this.limits))
  }

  /** Converts a range. Open bounds are clamped to the namespace. */
  range(range: Range): KeyRange {
    const own = keyRange(range, this.limits)
    if (this.prefix.length === 0) return own
    // Exclude the key that equals the prefix: in this namespace it would be the empty key, which no call accepts.
    const bound = (key: Uint8Array): Uint8Array =>
      key.length === 0 ? keyAfter(this.prefix) : this.#prefixed(key)
    return { from: bound(own.from), to: own.to === undefined ? prefixEnd(this.prefix) : bound(own.to) }
  }

  #prefixed(key: Uint8Array): Uint8Array {
    return this.prefix.length === 0 ? key : Buffer.concat([this.prefix, key])
  }

  // ---- to the caller ----

  keyOf(found: KeyEntry): OwnBytes {
    return new Uint8Array(this.#stripped(found).key)
  }

  entry(found: KeyEntry): Entry {
    return new Entry(this.#stripped(found))
  }

  /** Converts the entries of a read, keeping undefined for each missing key. */
  entries(found: readonly (KeyEntry | undefined)[]): (Entry | undefined)[] {
    return found.map((each) => each && this.entry(each))
  }

  change(found: KeyEntry): Change {
    return changeOf(this.#stripped(found))
  }

  #stripped(found: KeyEntry): KeyEntry {
    return this.prefix.length === 0 ? found : { ...found, key: found.key.subarray(this.prefix.length) }
  }
}
