import type { Bytes } from '../../keys/types.ts'
import { href } from '../route.ts'
import { unescapeKey, escapeKey } from './bytes.ts'

/** The state of the page that is in its address, so that links and the back button work. An empty field is not set. */
export interface Place {
  readonly prefix: Bytes
  /** The text that keys must contain. */
  readonly part: Bytes
  /** The beginning of the page. */
  readonly from: Bytes
  /** The key that is open. */
  readonly key: Bytes
  /** `history`, or else the value is shown. */
  readonly view: string
}

/** Reads an address. */
export function placeOf(params: URLSearchParams): Place {
  const field = (name: keyof Place): Bytes => unescapeKey(params.get(name) ?? '')
  return {
    prefix: field('prefix'),
    part: field('part'),
    from: field('from'),
    key: field('key'),
    view: field('view'),
  }
}

/** Writes an address. */
export function linkTo(place: Partial<Place>): string {
  const fields = Object.entries(place).filter(([, bytes]) => bytes !== '')
  return href('keys', Object.fromEntries(fields.map(([name, bytes]) => [name, escapeKey(bytes)])))
}

/** The part of a key up to and including its last slash. */
export function folderOf(key: Bytes): Bytes {
  return key.slice(0, key.lastIndexOf('/') + 1)
}
