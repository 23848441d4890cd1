import { isUtf8 } from 'node:buffer'
import { inspect, type InspectOptions } from 'node:util'
import type { KeyEntry } from '../../wire/types.ts'
import { type RevisionTime, type TimedEntry, timeIn } from '../keys/times.ts'

export interface WriteResult {
  /** The store's revision after the call. */
  readonly revision: number
  /** The entry that was replaced or deleted, if there was one and the `previous` option was set. */
  readonly previous?: Entry
}

export interface DeleteResult extends WriteResult {
  /** False if the key did not exist. */
  readonly deleted: boolean
}

export interface CasResult extends WriteResult {
  readonly succeeded: boolean
  /** The current entry, if the condition did not hold. Absent if the key does not exist. */
  readonly current?: Entry
}

/** A change to one key. Testing its `type` tells the compiler whether it has an `entry`. */
export type Change = {
  readonly key: OwnBytes
  /** The key as UTF-8 text. Invalid bytes become U+FFFD. */
  readonly keyText: string
  readonly revision: number
  /** The entry before the change. Present only for a watch with the `previous` option, and if the key existed. */
  readonly previous?: Entry
  /** The time of the change. Present only with the `times` option, and undefined if unknown. */
  readonly time?: RevisionTime | undefined
} & (
  { readonly type: 'put'; readonly entry: Entry } | { readonly type: 'delete'; readonly entry?: undefined }
)

/** Converts an entry to a change. Version 0 means a deletion. */
export function changeOf(stored: KeyEntry): Change {
  const { spans }: TimedEntry = stored
  const change = stored.version === 0 ? deletionOf(stored.key, stored.modRevision) : putOf(new Entry(stored))
  return spans === undefined ? change : Object.assign(change, { time: timeIn(spans, change.revision) })
}

export function putOf(entry: Entry): Change {
  return { type: 'put', key: ownKey(entry.key), keyText: entry.keyText, revision: entry.modRevision, entry }
}

export function deletionOf(key: Uint8Array, revision: number): Change {
  return { type: 'delete', key: ownKey(key), keyText: bytesToString(key, 'utf8'), revision }
}

export function childOf(key: OwnBytes, isFolder: boolean): Child {
  return { key, keyText: bytesToString(key, 'utf8'), isFolder }
}

const KEY_TO_JSON = Object.freeze({
  value(this: Uint8Array): string | { base64: string } {
    return isUtf8(this) ? bytesToString(this, 'utf8') : { base64: bytesToString(this, 'base64') }
  },
})

/** Copies a key for a result. In JSON, it is text, or `{ base64 }` if it is not UTF-8, also after a spread of the result. */
export function ownKey(key: Uint8Array): OwnBytes {
  return Object.defineProperty(new Uint8Array(key), 'toJSON', KEY_TO_JSON)
}

export interface DeletedRange {
  readonly revision: number
  /** The number of keys deleted. */
  readonly deleted: number
  readonly previous?: readonly Entry[]
}

/** A key or directory directly below a prefix, as returned by `list`. */
export interface Child {
  /** The full key or, for a directory, the prefix that all its keys share. */
  readonly key: OwnBytes
  /** The key as UTF-8 text. Invalid bytes become U+FFFD. */
  readonly keyText: string
  readonly isFolder: boolean
}

/** A key with its value and metadata. The bytes are copied, so an entry does not keep the whole response in memory. */
export class Entry {
  readonly key: OwnBytes
  readonly value: OwnBytes
  /** The revision of the put that created the key. */
  readonly createRevision: number
  /** The revision at which the key was last modified. */
  readonly modRevision: number
  /** The number of puts to the key since it was created, starting at 1. */
  readonly version: number
  /** The id of the key's lease, a 64-bit number as a decimal string; undefined if it has none. */
  readonly lease?: string
  /** The time of `createRevision`. Present only with the `times` option, and undefined if unknown. */
  declare readonly created?: RevisionTime | undefined
  /** The time of `modRevision`. Present only with the `times` option, and undefined if unknown. */
  declare readonly modified?: RevisionTime | undefined

  constructor(stored: KeyEntry) {
    // Use plain arrays with their own memory. Buffers have a different prototype and JSON form, and usually share
    // pooled memory.
    this.key = new Uint8Array(stored.key)
    this.value = new Uint8Array(stored.value)
    this.createRevision = stored.createRevision
    this.modRevision = stored.modRevision
    this.version = stored.version
    if (stored.lease !== 0n) this.lease = `${stored.lease}`
    const { spans }: TimedEntry = stored
    if (spans === undefined) return
    this.created = timeIn(spans, stored.createRevision)
    this.modified = timeIn(spans, stored.modRevision)
  }

  /** The key as UTF-8 text. Invalid bytes become U+FFFD. */
  get keyText(): string {
    return bytesToString(this.key, 'utf8')
  }

  /** The value as UTF-8 text. Invalid bytes become U+FFFD. */
  text(): string {
    return bytesToString(this.value, 'utf8')
  }

  /** The same as `text()`, for template strings. */
  toString(): string {
    return this.text()
  }

  /**
   * Parses the value as JSON. The type `T` is not checked.
   *
   * @throws SyntaxError if the value is not valid JSON; the message names the key
   */
  json<T = unknown>(): T {
    try {
      return JSON.parse(this.text()) as T
    } catch (error) {
      const { message } = error as Error
      throw new SyntaxError(`the value of ${JSON.stringify(this.keyText)} is not valid JSON: ${message}`, {
        cause: error,
      })
    }
  }

  /**
   * Used by `JSON.stringify`, with the same format as `balsa export`: text if both key and value are UTF-8, and
   * base64 otherwise.
   */
  toJSON(): EntryJson {
    const encoding = isUtf8(this.key) && isUtf8(this.value) ? 'utf8' : 'base64'
    const { createRevision, modRevision, version } = this
    const [key, value] = [bytesToString(this.key, encoding), bytesToString(this.value, encoding)]
    return { key, value, encoding, createRevision, modRevision, version }
  }

  /**
   * Makes `console.log` show the key and value as text where possible, instead of as byte arrays.
   *
   * @internal
   */
  [inspect.custom](_depth: number, options: InspectOptions): string {
    const display = (bytes: Uint8Array) => (isUtf8(bytes) ? bytesToString(bytes, 'utf8') : bytes)
    return `Entry ${inspect({ ...this, key: display(this.key), value: display(this.value) }, options)}`
  }
}

/**
 * `Uint8Array<ArrayBuffer>`, spelled so that it also works in older TypeScript versions, where the type is not
 * generic.
 */
export type OwnBytes = ReturnType<typeof Uint8Array.of>

/** The JSON form of an entry. `encoding` applies to both the key and the value. */
export interface EntryJson {
  readonly key: string
  readonly value: string
  readonly encoding: 'utf8' | 'base64'
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
}

function bytesToString(bytes: Uint8Array, encoding: 'utf8' | 'base64'): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString(encoding)
}
