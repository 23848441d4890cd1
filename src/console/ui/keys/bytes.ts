import type { Bytes } from '../../keys/types.ts'

/** Characters that are invisible or reorder the surrounding text. */
export const INVISIBLE = /[\p{Cc}\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu

/** Whitespace at either end of a key or folder name, where it is easy to miss. */
const OUTER_SPACE = /(?<=^|\/)\s|\s(?=$|\/)/g

/** Converts bytes to an array. */
export function arrayOf(bytes: Bytes): Uint8Array<ArrayBuffer> {
  return new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at))
}

/** Encodes text as UTF-8. */
export function bytesOf(text: string): Bytes {
  return text.replace(/[^\0-\x7f]{1,1000}/gu, (run) => String.fromCharCode(...new TextEncoder().encode(run)))
}

/** Decodes UTF-8. Returns undefined for invalid input. */
export function utf8Of(bytes: Bytes): string | undefined {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(arrayOf(bytes))
  } catch {
    return undefined
  }
}

/** Returns a value as text, or undefined if it is binary. */
export function textOf(value: Bytes): string | undefined {
  return /[\0-\x08\x0b\x0c\x0e-\x1f]/.test(value) ? undefined : utf8Of(value)
}

/** Formats each byte as two hex digits, preceded by `prefix`. */
export function hexOf(bytes: Bytes, prefix = ''): string {
  return bytes.replace(/[^]/g, (byte) => prefix + byte.charCodeAt(0).toString(16).padStart(2, '0'))
}

/** Parses pairs of hex digits, ignoring whitespace. Returns undefined for invalid input. */
export function fromHex(text: string): Bytes | undefined {
  const digits = text.replace(/\s/g, '')
  if (digits.length % 2 === 1 || /[^\da-f]/i.test(digits)) return undefined
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))
}

/**
 * Formats a key for display, escaping nonprintable bytes as in `\xff`. Distinct keys always produce distinct strings.
 */
export function escapeKey(key: Bytes): string {
  const escaped = (bytes: Bytes): string => hexOf(bytes, '\\x')
  return key
    .replace(/\\(?=x[\da-fA-F]{2})/g, escaped)
    .replace(/[\x80-\xff]+/g, (run) => utf8Of(run) ?? escaped(run))
    .replace(INVISIBLE, (character) => escaped(bytesOf(character)))
    .replace(OUTER_SPACE, (character) => escaped(bytesOf(character)))
}

/** The inverse of `escapeKey`. */
export function unescapeKey(name: string): Bytes {
  return bytesOf(name).replace(/\\x([\da-fA-F]{2})/g, (_, pair: string) => fromHex(pair)!)
}
