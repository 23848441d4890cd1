import { ConnectionError, ErrorCode } from './frames.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'

/** A header field. */
export type Field = readonly [name: string, value: string]

/** The static table (RFC 7541, appendix A), starting at index 1. */
const STATIC_TABLE: readonly Field[] = Object.freeze([
  [':authority', ''],
  [':method', 'GET'],
  [':method', 'POST'],
  [':path', '/'],
  [':path', '/index.html'],
  [':scheme', 'http'],
  [':scheme', 'https'],
  [':status', '200'],
  [':status', '204'],
  [':status', '206'],
  [':status', '304'],
  [':status', '400'],
  [':status', '404'],
  [':status', '500'],
  ['accept-charset', ''],
  ['accept-encoding', 'gzip, deflate'],
  ['accept-language', ''],
  ['accept-ranges', ''],
  ['accept', ''],
  ['access-control-allow-origin', ''],
  ['age', ''],
  ['allow', ''],
  ['authorization', ''],
  ['cache-control', ''],
  ['content-disposition', ''],
  ['content-encoding', ''],
  ['content-language', ''],
  ['content-length', ''],
  ['content-location', ''],
  ['content-range', ''],
  ['content-type', ''],
  ['cookie', ''],
  ['date', ''],
  ['etag', ''],
  ['expect', ''],
  ['expires', ''],
  ['from', ''],
  ['host', ''],
  ['if-match', ''],
  ['if-modified-since', ''],
  ['if-none-match', ''],
  ['if-range', ''],
  ['if-unmodified-since', ''],
  ['last-modified', ''],
  ['link', ''],
  ['location', ''],
  ['max-forwards', ''],
  ['proxy-authenticate', ''],
  ['proxy-authorization', ''],
  ['range', ''],
  ['referer', ''],
  ['refresh', ''],
  ['retry-after', ''],
  ['server', ''],
  ['set-cookie', ''],
  ['strict-transport-security', ''],
  ['transfer-encoding', ''],
  ['user-agent', ''],
  ['vary', ''],
  ['via', ''],
  ['www-authenticate', ''],
])

/** Static table indexes by name, and by name and value. */
const INDEX_BY_NAME = new Map(STATIC_TABLE.map(([name], at): [string, number] => [name, at + 1]).reverse())
const INDEX_BY_FIELD = new Map(
  STATIC_TABLE.map(([name, value], at): [string, number] => [`${name}\0${value}`, at + 1]),
)

/** Per-field overhead counted in the dynamic table, in bytes (section 4.1). */
const FIELD_OVERHEAD = 32

/** Maximum size of the dynamic table, in bytes. This is the HTTP/2 default, which Balsa does not change. */
export const TABLE_BYTES = 4096

/**
 * A header block prefix that sets the encoder's dynamic table size to zero (section 6.3). Even an encoder that uses
 * no table must send it once the peer allows less than the default (section 4.2).
 */
export const NO_TABLE: Uint8Array = Uint8Array.of(0x20)

/** The fields of a header block. */
export interface DecodedBlock {
  readonly fields: readonly Field[]
  /** True if fields were dropped because they exceeded the size limit. */
  readonly isTruncated: boolean
}

/** Decodes one connection's header blocks, in order. Each block may change the meaning of later ones. */
export class HeaderDecoder {
  /** The dynamic table, newest field last. */
  #fields: Field[] = []
  #tableBytes = 0
  #maxTableBytes = TABLE_BYTES
  #block: Buffer = NO_BYTES
  #at = 0
  #end = 0
  /** Incremented on every change to the dynamic table. While it is unchanged, identical blocks decode identically. */
  changes = 0

  /**
   * Decodes `block` between `from` and `to`. Fields that would exceed the size limit are dropped.
   *
   * @param maxBytes maximum total size of the fields, in bytes, counted as in the table
   * @throws ConnectionError if the block is malformed, after which no later block can be decoded
   */
  decode(block: Buffer, from: number, to: number, maxBytes: number): DecodedBlock {
    this.#block = block
    this.#at = from
    this.#end = to
    const fields: Field[] = []
    let bytes = 0
    let isTruncated = false
    while (this.#at < to) {
      const byte = block[this.#at]!
      if ((byte & 0xe0) === 0x20) {
        if (fields.length > 0 || isTruncated) throw compressionError('table size update after a field')
        this.#resize(this.#integer(0x1f))
        continue
      }
      const field = this.#field(byte)
      const size = sizeOf(field)
      if (bytes + size > maxBytes) isTruncated = true
      else {
        bytes += size
        fields.push(field)
      }
    }
    // The block is a whole chunk from the socket, which an idle connection must not keep.
    this.#block = NO_BYTES
    return { fields, isTruncated }
  }

  #field(byte: number): Field {
    if (byte >= 0x80) return this.#lookUp(this.#integer(0x7f))
    const isIndexed = byte >= 0x40
    const index = this.#integer(isIndexed ? 0x3f : 0x0f)
    const name = index === 0 ? this.#string() : this.#lookUp(index)[0]
    const field: Field = [name, this.#string()]
    if (isIndexed) this.#insert(field)
    return field
  }

  #lookUp(index: number): Field {
    const field =
      index <= STATIC_TABLE.length
        ? STATIC_TABLE[index - 1]
        : this.#fields[this.#fields.length - (index - STATIC_TABLE.length)]
    if (field === undefined) throw compressionError(`invalid field index ${index}`)
    return field
  }

  #insert(field: Field): void {
    this.changes++
    this.#fields.push(field)
    this.#tableBytes += sizeOf(field)
    this.#evict()
  }

  #resize(bytes: number): void {
    if (bytes > TABLE_BYTES) throw compressionError(`table size of ${bytes} bytes exceeds the limit`)
    this.changes++
    this.#maxTableBytes = bytes
    this.#evict()
  }

  #evict(): void {
    let evicted = 0
    while (this.#tableBytes > this.#maxTableBytes) this.#tableBytes -= sizeOf(this.#fields[evicted++]!)
    if (evicted > 0) this.#fields = this.#fields.slice(evicted)
  }

  /** Reads an integer whose prefix is the bits of the next byte selected by `mask` (section 5.1). */
  #integer(mask: number): number {
    let value = this.#byte() & mask
    if (value < mask) return value
    for (let factor = 1; ; factor *= 128) {
      const byte = this.#byte()
      value += (byte & 0x7f) * factor
      // Limit zero digits too, or the factor would become Infinity and the value NaN.
      if (value > 2 ** 31 || factor > 2 ** 31) throw compressionError('integer overflow')
      if (byte < 0x80) return value
    }
  }

  #string(): string {
    const isHuffman = (this.#block[this.#at] ?? 0) >= 0x80
    const length = this.#integer(0x7f)
    const from = this.#at
    this.#at += length
    if (this.#at > this.#end) throw compressionError('unexpected end of block')
    if (!isHuffman) return this.#block.toString('latin1', from, this.#at)
    const text = decodeHuffman(this.#block, from, this.#at)
    if (text === undefined) throw compressionError('invalid Huffman encoding')
    return text
  }

  #byte(): number {
    if (this.#at >= this.#end) throw compressionError('unexpected end of block')
    return this.#block[this.#at++]!
  }
}

function sizeOf([name, value]: Field): number {
  return name.length + value.length + FIELD_OVERHEAD
}

function compressionError(detail: string): ConnectionError {
  return new ConnectionError(ErrorCode.CompressionError, `invalid header block: ${detail}`)
}

/**
 * Encodes fields without changing the dynamic table, so the result can be sent any number of times, on any
 * connection.
 */
export function encodeHeaders(fields: readonly Field[]): Buffer {
  // One character per byte.
  let block = ''
  for (const [name, value] of fields) {
    const index = INDEX_BY_NAME.get(name) ?? 0
    const fieldIndex = index === 0 ? undefined : INDEX_BY_FIELD.get(`${name}\0${value}`)
    if (fieldIndex !== undefined) block += encodeInteger(0x80, 0x7f, fieldIndex)
    else
      block += encodeInteger(0, 0x0f, index) + (index === 0 ? encodeString(name) : '') + encodeString(value)
  }
  return Buffer.from(block, 'latin1')
}

function encodeString(value: string): string {
  return encodeInteger(0, 0x7f, value.length) + value
}

/**
 * @param pattern the high bits of the first byte
 * @param mask the bits of the first byte that hold the integer's prefix
 */
function encodeInteger(pattern: number, mask: number, value: number): string {
  if (value < mask) return String.fromCharCode(pattern | value)
  const bytes = [pattern | mask]
  let rest = value - mask
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128)
  return String.fromCharCode(...bytes, rest)
}

/**
 * The length of each byte's Huffman code, in bits (RFC 7541, appendix B). The code is canonical, so the lengths
 * determine it: codes of equal length are assigned in byte order.
 */
const CODE_LENGTHS = Uint8Array.of(
  ...[13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28],
  ...[28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6],
  ...[
    6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7,
  ],
  ...[
    8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7,
    15,
  ],
  ...[11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23],
  ...[23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23],
  ...[21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26],
  ...[26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21],
  ...[22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27],
  ...[27, 26],
)

const MAX_CODE_BITS = 30

/** For each code length: the first code, and the index of its byte in `SYMBOLS`. */
const FIRST_CODE = new Uint32Array(MAX_CODE_BITS + 2)
const SYMBOL_OFFSET = new Uint16Array(MAX_CODE_BITS + 2)
/** All byte values, ordered by code. */
const SYMBOLS = Uint8Array.from(CODE_LENGTHS.keys()).sort(
  (a, b) => CODE_LENGTHS[a]! - CODE_LENGTHS[b]! || a - b,
)

for (let length = 1; length <= MAX_CODE_BITS; length++) {
  const count = CODE_LENGTHS.reduce((sum, bits) => sum + (bits === length ? 1 : 0), 0)
  FIRST_CODE[length + 1] = (FIRST_CODE[length]! + count) * 2
  SYMBOL_OFFSET[length + 1] = SYMBOL_OFFSET[length]! + count
}

/**
 * Lookup table for codes of up to eight bits, indexed by the next eight bits of input. An entry has the code length
 * in its high byte and the decoded byte in its low byte, or is 0 if the code is longer. Nearly all header characters
 * have short codes.
 */
const SHORT_CODES = new Uint16Array(256)

for (const [symbolIndex, byte] of SYMBOLS.entries()) {
  const length = CODE_LENGTHS[byte]!
  if (length > 8) break
  const first = (FIRST_CODE[length]! + symbolIndex - SYMBOL_OFFSET[length]!) << (8 - length)
  SHORT_CODES.fill((length << 8) | byte, first, first + 2 ** (8 - length))
}

const MIN_CODE_BITS = 5

/** Decodes a string. Returns undefined if it is malformed. */
export function decodeHuffman(bytes: Uint8Array, from: number, to: number): string | undefined {
  const text = Buffer.allocUnsafe(Math.floor(((to - from) * 8) / MIN_CODE_BITS))
  let size = 0
  let at = from
  /** The bit buffer, which holds `count` bits, at most 15. */
  let bits = 0
  let count = 0
  while (at < to || count > 0) {
    if (count < 8 && at < to) {
      bits = (bits << 8) | bytes[at++]!
      count += 8
    }
    // If fewer than eight bits remain, pad with ones.
    const next = count >= 8 ? bits >> (count - 8) : (bits << (8 - count)) | (0xff >> count)
    const short = SHORT_CODES[next]!
    if (short !== 0 && short >> 8 <= count) {
      text[size++] = short
      count -= short >> 8
      bits &= (1 << count) - 1
      continue
    }
    // Padding must be shorter than a byte and consist only of ones.
    if (count < 8) return next === 0xff ? text.toString('latin1', 0, size) : undefined
    let code = next
    let length = 8
    count -= 8
    while (code - FIRST_CODE[length]! >= SYMBOL_OFFSET[length + 1]! - SYMBOL_OFFSET[length]!) {
      if (count === 0) {
        if (at === to) return undefined
        bits = bytes[at++]!
        count = 8
      }
      count--
      code = code * 2 + ((bits >> count) & 1)
      length++
      if (length > MAX_CODE_BITS) return undefined
    }
    text[size++] = SYMBOLS[SYMBOL_OFFSET[length]! + code - FIRST_CODE[length]!]!
    bits &= (1 << count) - 1
  }
  return text.toString('latin1', 0, size)
}
