import { display } from '../input/values.ts'

const MAX_NAMED_KEYS = 5

export function countKeys(count: number): string {
  return `${count} ${count === 1 ? 'key' : 'keys'}`
}

/** Quotes the first few keys for a message. */
export function nameKeys(keys: readonly Uint8Array[]): string {
  const names = keys.slice(0, MAX_NAMED_KEYS).map((key) => JSON.stringify(display(key, 'utf8')))
  return names.join(', ') + (keys.length > names.length ? ` and ${keys.length - names.length} more` : '')
}
