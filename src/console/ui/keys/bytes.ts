import type { Bytes } from '../../keys/types.ts'

/** Characters that cannot be seen, or that reorder the text around them. */
export const INVISIBLE = /[\p{Cc}\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu

/** A space at either end of a key or folder, where nobody would notice it. */
const OUTER_SPACE = /(?<=^|\/)\s|\s(?=$|\/)/g

/** The same bytes as an array. */
export function arrayOf(bytes: Bytes): Uint8Array<ArrayBuffer> {
  return new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at))
}

/** Encodes a text in UTF-8. */
export function bytesOf(text: string): Bytes {
  return text.replace(/[^\0-\x7f]{1,1000}/gu, (run) => String.fromCharCode(...new TextEncoder().encode(run)))
}

/** Decodes UTF-8. Returns undefined for anything else. */
export function utf8Of(bytes: Bytes): string | undefined {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(arrayOf(bytes))
  } catch {
    return undefined
  }
}

/** The text in a value; undefined if it is binary. */
export function textOf(value: Bytes): string | undefined {
  return /[\0-\x08\x0b\x0c\x0e-\x1f]/.test(value) ? undefined : utf8Of(value)
}

/** Writes two hexadecimal digits for each byte, each pair after `before`. */
export function hexOf(bytes: Bytes, before = ''): string {
  return bytes.replace(/[^]/g, (byte) => before + byte.charCodeAt(0).toString(16).padStart(2, '0'))
}

/** Reads pairs of hexadecimal digits, with or without spaces. Returns undefined for anything else. */
export function fromHex(text: string): Bytes | undefined {
  const digits = text.replace(/\s/g, '')
  if (digits.length % 2 === 1 || /[^\da-f]/i.test(digits)) return undefined
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))
}

/** Writes a key for people, with `\xff` for bytes that are no visible text. No two keys have the same name. */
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
