import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { keyAfter, type KeyRange, prefixEnd } from '../../wire/keys/range.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { type Bytes, keyBytes, prefixBytes, type SizeLimits, lookupKey } from './arguments.ts'
import { type Change, changeOf, Entry, type OwnBytes, ownKey } from './results.ts'
import { keyRange, type Range } from '../keys/scan.ts'
import { unpooled } from '../../common/unpooled.ts'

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
    return new Namespace(this.limits, unpooled(this.key(prefixBytes(prefix))))
  }

  // ---- to the store ----

  /** Converts a key to be written. The prefix counts toward the key size limit. */
  key(key: Bytes): Uint8Array {
    const relative = keyBytes(key, this.limits)
    return this.prefix.length === 0 ? relative : keyBytes(this.#prefixed(relative), this.limits)
  }

  /** Converts a key that is only looked up. */
  lookupKey(key: Bytes): Uint8Array {
    return this.#prefixed(lookupKey(key, this.limits))
  }

  /** Converts a range. Open bounds are clamped to the namespace. */
  range(range: Range): KeyRange {
    const relative = keyRange(range, this.limits)
    if (this.prefix.length === 0) return relative
    // Exclude the key that equals the prefix: in this namespace it would be the empty key, which no call accepts.
    const bound = (key: Uint8Array): Uint8Array =>
      key.length === 0 ? keyAfter(this.prefix) : this.#prefixed(key)
    return {
      from: bound(relative.from),
      to: relative.to === undefined ? prefixEnd(this.prefix) : bound(relative.to),
    }
  }

  #prefixed(key: Uint8Array): Uint8Array {
    return this.prefix.length === 0 ? key : Buffer.concat([this.prefix, key])
  }

  // ---- to the caller ----

  keyOf(stored: KeyEntry): OwnBytes {
    return ownKey(this.#stripped(stored).key)
  }

  entry(stored: KeyEntry): Entry {
    return new Entry(this.#stripped(stored))
  }

  /** Converts the entries of a read, keeping undefined for each missing key. */
  entries(stored: readonly (KeyEntry | undefined)[]): (Entry | undefined)[] {
    return stored.map((item) => item && this.entry(item))
  }

  change(stored: KeyEntry): Change {
    return changeOf(this.#stripped(stored))
  }

  #stripped(stored: KeyEntry): KeyEntry {
    return this.prefix.length === 0 ? stored : { ...stored, key: stored.key.subarray(this.prefix.length) }
  }
}
