import { NO_BYTES } from '../wire/protobuf.ts'
import { keyAfter, type KeyRange, prefixEnd } from '../wire/range.ts'
import type { KeyEntry } from '../wire/types.ts'
import { type Bytes, keyBytes, prefixBytes, type SizeLimits, soughtKey } from './arguments.ts'
import { type Change, changeOf, Entry, type OwnBytes } from './results.ts'
import { keyRange, type Range } from './scan.ts'

/**
 * Translates between the caller's keys and the store's: checks a key and adds the prefix on the way in, and removes the prefix on
 * the way out. A client that sees all keys has an empty prefix. The methods that check throw InvalidArgumentError.
 */
export class Namespace {
  readonly limits: SizeLimits
  readonly prefix: Uint8Array

  constructor(limits: SizeLimits, prefix: Uint8Array = NO_BYTES) {
    this.limits = limits
    this.prefix = prefix
  }

  /** A namespace within this one. */
  nested(prefix: Bytes): Namespace {
    return new Namespace(this.limits, this.key(prefixBytes(prefix)))
  }

  // ---- to the store ----

  /** A key that is written. The prefix counts toward its limit. */
  key(key: Bytes): Uint8Array {
    const own = keyBytes(key, this.limits)
    return this.prefix.length === 0 ? own : keyBytes(this.#prefixed(own), this.limits)
  }

  /** A key that is only looked for. */
  soughtKey(key: Bytes): Uint8Array {
    return this.#prefixed(soughtKey(key, this.limits))
  }

  /** A range. Open ends stop at the ends of the namespace. */
  range(range: Range): KeyRange {
    const own = keyRange(range, this.limits)
    if (this.prefix.length === 0) return own
    // A key that equals the prefix is left out: its name here would be empty, which no call accepts.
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

  /** The entries of a read, with undefined for each missing key. */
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
