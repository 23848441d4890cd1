/** The value of a reader's key. Clients that do not know it see a plain lock, and wait for it as for any holder. */
export const SHARED_VALUE = 'balsa:shared'

export function isSharedValue(value: Uint8Array): boolean {
  return value.length === SHARED_VALUE.length && String.fromCharCode(...value) === SHARED_VALUE
}
