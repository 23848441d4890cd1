import type { KeyReader } from './key-space.ts'

/** What a write would do to the present state. */
export interface WriteWeight {
  /** The number of keys that it deletes in ranges or with a lease. */
  deletions: number
  /** The size of the entries in its response, which its session keeps. */
  responseBytes: number
}

/** The weight of a write that returns a key's entry. */
export function entryWeight(keys: KeyReader, key: Uint8Array): WriteWeight {
  return { deletions: 0, responseBytes: entryBytes(keys, key) }
}

export function entryBytes(keys: KeyReader, key: Uint8Array): number {
  const cell = keys.find(key)
  return cell === 0 ? 0 : keys.size(cell)
}
