import type { Bytes } from '../../keys/types.ts'
import { href } from '../route.ts'
import { unescapeKey, escapeKey } from './bytes.ts'

/** The page state that is kept in the URL, so that links and the back button work. An empty field is unset. */
export interface UrlState {
  readonly prefix: Bytes
  /** The text that keys must contain. */
  readonly part: Bytes
  /** The key at which the current page of results starts. */
  readonly from: Bytes
  /** The open key. */
  readonly key: Bytes
  /** `history` shows the history; anything else shows the value. */
  readonly view: string
  /** A time as the user typed it. Shows the changes under the prefix since then, instead of its keys. */
  readonly since: Bytes
}

export function parseUrlState(params: URLSearchParams): UrlState {
  const field = (name: keyof UrlState): Bytes => unescapeKey(params.get(name) ?? '')
  return {
    prefix: field('prefix'),
    part: field('part'),
    from: field('from'),
    key: field('key'),
    view: field('view'),
    since: field('since'),
  }
}

/** Builds the URL for a page state. */
export function linkTo(place: Partial<UrlState>): string {
  const fields = Object.entries(place).filter(([, bytes]) => bytes !== '')
  return href('keys', Object.fromEntries(fields.map(([name, bytes]) => [name, escapeKey(bytes)])))
}

/** The part of a key up to and including its last slash or colon. */
export function folderOf(key: Bytes): Bytes {
  return key.slice(0, Math.max(key.lastIndexOf('/'), key.lastIndexOf(':')) + 1)
}
