import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'

// Decodes text files as commonly saved: UTF-8 with or without a byte order mark, or UTF-16, as written by PowerShell
// and old editors. Anything else is rejected: decoded as UTF-8, it would look plausible but be garbled, and distinct
// keys could become equal.

/** Text that cannot be decoded. The message starts with the line number. */
export class TextError extends Error {
  override readonly name = 'TextError'
}

type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be' | 'utf-32'

/**
 * Detects the encoding from the first bytes: from a byte order mark or, because no text starts with U+0000, from the
 * positions of zero bytes.
 */
export function encodingOf(bytes: Uint8Array): Encoding {
  const [a, b, c, d] = bytes
  if ((a === 0 && b === 0) || (c === 0 && d === 0)) return 'utf-32'
  if ((a === 0xff && b === 0xfe) || b === 0) return 'utf-16le'
  return (a === 0xfe && b === 0xff) || (a === 0 && b !== undefined) ? 'utf-16be' : 'utf-8'
}

/** Decodes text that arrives in chunks. */
export class TextReader {
  /** Bytes read but not decoded yet: either the first bytes, until the encoding is known, or a partial character. */
  #rest: Uint8Array = new Uint8Array(0)
  #encoding: Encoding | undefined
  #utf16Decoder: TextDecoder | undefined
  #hasStarted = false
  /** The line on which the next chunk starts. */
  #line = 1

  /** Decodes the next chunk, up to the last complete character. Throws TextError. */
  read(bytes: Uint8Array): string {
    const input = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes])
    if (this.#encoding !== undefined || determinesEncoding(input)) return this.#decode(input, false)
    this.#rest = input
    return ''
  }

  /** Returns the remaining text. Throws TextError if the input ends in the middle of a character. */
  end(): string {
    return this.#decode(this.#rest, true)
  }

  #decode(bytes: Uint8Array, isLast: boolean): string {
    this.#encoding ??= encodingOf(bytes)
    if (this.#encoding === 'utf-32')
      throw new TextError('line 1 is UTF-32, which is not supported: convert the input to UTF-8')
    const text =
      this.#encoding === 'utf-8' ? this.#decodeUtf8(bytes, isLast) : this.#decodeUtf16(bytes, isLast)
    for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) this.#line++
    const isFirst = !this.#hasStarted
    this.#hasStarted ||= text !== ''
    return isFirst && text.startsWith('\ufeff') ? text.slice(1) : text
  }

  #decodeUtf8(bytes: Uint8Array, isLast: boolean): string {
    const end = bytes.length - (isLast ? 0 : incompleteBytes(bytes))
    const whole = Buffer.from(bytes.buffer, bytes.byteOffset, end)
    this.#rest = bytes.slice(end)
    if (isUtf8(whole)) return whole.toString()
    for (let from = 0, line = this.#line; ; line++) {
      const next = whole.indexOf('\n', from) + 1 || whole.length
      if (!isUtf8(whole.subarray(from, next)))
        throw new TextError(`line ${line} is not UTF-8 (possibly Windows-1252): convert the input to UTF-8`)
      from = next
    }
  }

  #decodeUtf16(bytes: Uint8Array, isLast: boolean): string {
    this.#utf16Decoder ??= new TextDecoder(this.#encoding, { fatal: true, ignoreBOM: true })
    this.#rest = new Uint8Array(0)
    try {
      return this.#utf16Decoder.decode(bytes, { stream: !isLast })
    } catch {
      throw new TextError(`line ${this.#line} or later contains invalid UTF-16: convert the input to UTF-8`)
    }
  }
}

/** Decodes a complete input. Throws TextError. */
export function decodeText(bytes: Uint8Array): string {
  const reader = new TextReader()
  return reader.read(bytes) + reader.end()
}

/**
 * True if these first bytes determine the encoding. Two are enough for UTF-8, so that a short line is not held back.
 */
function determinesEncoding([a = 0, b = 0, , d]: Uint8Array): boolean {
  return d !== undefined || (a !== 0 && a < 0xfe && b !== 0)
}

/** The number of trailing bytes that form an incomplete UTF-8 character. */
function incompleteBytes(bytes: Uint8Array): number {
  for (let count = 1; count <= Math.min(3, bytes.length); count++) {
    const byte = bytes[bytes.length - count]!
    const isFirst = byte >= 0xc0
    if (isFirst) return count < (byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2) ? count : 0
    if (byte < 0x80) return 0
  }
  return 0
}
