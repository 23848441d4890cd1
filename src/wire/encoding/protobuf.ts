/** The bytes do not follow the protocol. */
export class WireError extends Error {
  override readonly name = 'WireError'

  /** Captures no stack trace: anyone can send malformed bytes repeatedly, and the trace would be the main cost. */
  constructor(message: string, options?: ErrorOptions) {
    const { stackTraceLimit } = Error
    Error.stackTraceLimit = 0
    super(message, options)
    Error.stackTraceLimit = stackTraceLimit
  }
}

/** A oneof or an enum has no value that this release knows. The sender may run a newer one. */
export class UnknownChoiceError extends WireError {}

/** Wire types of protobuf's encoding, https://protobuf.dev/programming-guides/encoding/ */
export const WireType = { Varint: 0, Fixed64: 1, Bytes: 2, Fixed32: 5 } as const

const HIGH = 0x1_0000_0000

/** The size of `value` as a varint, in bytes. */
export function varintSize(value: number): number {
  if (value < 0x80) return 1
  if (value < 0x4000) return 2
  if (value < 0x20_0000) return 3
  if (value < 0x1000_0000) return 4
  if (value < 0x8_0000_0000) return 5
  if (value < 0x400_0000_0000) return 6
  if (value < 0x2_0000_0000_0000) return 7
  return 8
}

/** The size of a bytes field. The field number must be below 16. */
export function bytesFieldSize(length: number): number {
  return 1 + (length < 0x80 ? 1 : varintSize(length)) + length
}

/** The size of a bytes field that is omitted if empty. The field number must be below 16. */
export function optionalBytesSize(length: number): number {
  return length === 0 ? 0 : bytesFieldSize(length)
}

/** The size of a varint field that is omitted if zero. The field number must be below 16. */
export function optionalUintSize(value: number): number {
  return value === 0 ? 0 : 1 + varintSize(value)
}

/** The value of a missing bytes field. */
export const NO_BYTES: Buffer = Buffer.alloc(0)

/** Strings up to this many bytes are faster to convert here than through Node. */
const MAX_SHORT_TEXT_BYTES = 24

/** The minimum size of a buffer after growing. */
const MIN_BUFFER_BYTES = 256

/**
 * The maximum number of items in one field of a received message, because tiny items take far more memory than their
 * encoding. Requests have a lower limit for keys and pairs (`MAX_REQUEST_ITEMS`), which does not apply to entries
 * that are already in the log.
 */
export const MAX_ITEMS = 100_000

/** Throws a WireError if a message with `count` items is full. `what` names the items. */
export function assertRoom(count: number, what: string): void {
  if (count >= MAX_ITEMS) throw new WireError(`a message has more than ${MAX_ITEMS} ${what}`)
}

/**
 * Throws a WireError if a field has already been read. In protobuf, the last occurrence wins, but reading millions of
 * them from one message would block a node for many seconds, and no encoder writes duplicates.
 */
export function assertOnce(before: unknown, what: string): void {
  if (before !== undefined && before !== null) throw new WireError(`a message has ${what} twice`)
}

/**
 * Writes protobuf into a growing buffer. Zero, empty and false values are written too, unless a method says
 * otherwise.
 */
export class Writer {
  #buffer: Buffer
  #position = 0

  /**
   * @param memory the initial size in bytes, or a buffer to write to. An exact size avoids growing. A new buffer is
   * allocated only if this one is too small.
   */
  constructor(memory: number | Buffer = 256) {
    this.#buffer = typeof memory === 'number' ? Buffer.allocUnsafe(memory) : memory
  }

  get length(): number {
    return this.#position
  }

  /** Returns a view of the bytes written since `start`. Later writes do not change it. */
  finish(start = 0): Buffer {
    return this.#buffer.subarray(start, this.#position)
  }

  reserve(extraBytes: number): void {
    const needed = this.#position + extraBytes
    if (needed <= this.#buffer.length) return
    const grown = Buffer.allocUnsafe(Math.max(needed, this.#buffer.length * 2, MIN_BUFFER_BYTES))
    this.#buffer.copy(grown, 0, 0, this.#position)
    this.#buffer = grown
  }

  /** Writes a varint of up to 53 bits. Throws a WireError if `value` is not an integer from 0 to 2^53 − 1. */
  varint(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0)
      throw new WireError(`${value} cannot be encoded as a number`)
    // Reserve the exact size, so that a correctly sized buffer does not grow.
    if (this.#position + 8 > this.#buffer.length) this.reserve(varintSize(value))
    const buffer = this.#buffer
    let position = this.#position
    let rest = value
    while (rest >= HIGH / 2) {
      buffer[position++] = (rest % 0x80) | 0x80
      rest = Math.floor(rest / 0x80)
    }
    while (rest >= 0x80) {
      buffer[position++] = (rest & 0x7f) | 0x80
      rest >>>= 7
    }
    buffer[position++] = rest
    this.#position = position
  }

  tag(field: number, wireType: number): void {
    this.varint((field << 3) | wireType)
  }

  /** Writes a tag and the varint after it, which is a length if the wire type is `Bytes`. */
  uint(field: number, value: number, wireType: number = WireType.Varint): void {
    const tag = (field << 3) | wireType
    const buffer = this.#buffer
    let position = this.#position
    // Fast path: nearly every field has a one-byte tag and a 31-bit number. Avoids further calls, which are slow
    // until V8 inlines them.
    if (tag < 0x80 && value === (value & 0x7fff_ffff) && position + 6 <= buffer.length) {
      buffer[position++] = tag
      let rest = value
      for (; rest >= 0x80; rest >>>= 7) buffer[position++] = (rest & 0x7f) | 0x80
      buffer[position++] = rest
      this.#position = position
    } else {
      this.varint(tag)
      this.varint(value)
    }
  }

  bool(field: number, value: boolean): void {
    this.uint(field, value ? 1 : 0)
  }

  fixed32(field: number, value: number): void {
    this.varint((field << 3) | WireType.Fixed32)
    if (!(value >= 0 && value <= 0xffff_ffff))
      throw new WireError(`${value} is not an unsigned 32-bit integer`)
    if (this.#position + 4 > this.#buffer.length) this.reserve(4)
    this.#position = this.#buffer.writeUInt32LE(value, this.#position)
  }

  bytes(field: number, value: Uint8Array): void {
    this.uint(field, value.length, WireType.Bytes)
    this.raw(value)
  }

  /** Writes short ASCII strings, such as node ids and addresses, without a copy. */
  string(field: number, value: string): void {
    const { length } = value
    let isShortAscii = length <= MAX_SHORT_TEXT_BYTES
    for (let i = 0; isShortAscii && i < length; i++) isShortAscii = value.charCodeAt(i) < 0x80
    if (!isShortAscii) return this.bytes(field, Buffer.from(value, 'utf8'))
    this.uint(field, length, WireType.Bytes)
    if (this.#position + length > this.#buffer.length) this.reserve(length)
    for (let i = 0; i < length; i++) this.#buffer[this.#position++] = value.charCodeAt(i)
  }

  /** Writes a number unless it is 0. This is how proto3 encodes fields without explicit presence. */
  optionalUint(field: number, value: number): void {
    if (value !== 0) this.uint(field, value)
  }

  /** Writes a four-byte number unless it is 0. */
  optionalFixed32(field: number, value: number): void {
    if (value !== 0) this.fixed32(field, value)
  }

  /** Writes a boolean unless it is false. */
  optionalBool(field: number, value: boolean): void {
    if (value) this.uint(field, 1)
  }

  /** Writes bytes unless they are empty. */
  optionalBytes(field: number, value: Uint8Array): void {
    if (value.length > 0) this.bytes(field, value)
  }

  /** Writes a string unless it is empty. */
  optionalString(field: number, value: string): void {
    if (value !== '') this.string(field, value)
  }

  /** Writes bytes that are already encoded. */
  raw(value: Uint8Array): void {
    if (this.#position + value.length > this.#buffer.length) this.reserve(value.length)
    this.#buffer.set(value, this.#position)
    this.#position += value.length
  }

  /** Writes the tag and length of a nested message whose size is known. */
  head(field: number, length: number): void {
    this.uint(field, length, WireType.Bytes)
  }

  /** Starts a nested message whose size is not known yet. Pass the result to `end`. */
  begin(field: number): number {
    this.uint(field, 0, WireType.Bytes)
    return this.#position
  }

  /** @param sharedBytes the part of the nested message that is not in this buffer */
  end(start: number, sharedBytes = 0): void {
    const length = this.#position - start + sharedBytes
    if (length < 0x80) {
      this.#buffer[start - 1] = length
      return
    }
    const extra = varintSize(length) - 1
    this.reserve(extra)
    this.#buffer.copyWithin(start + extra, start, this.#position)
    const end = this.#position + extra
    this.#position = start - 1
    this.varint(length)
    this.#position = end
  }
}

/** Reads protobuf. Bytes are returned as views of the input, so copy them if they must outlive it. */
export class Reader {
  // `declare` keeps V8 from calling a field initializer for each reader.
  declare readonly buffer: Buffer
  declare position: number
  declare readonly end: number

  constructor(bytes: Uint8Array, start = 0, end = bytes.length) {
    this.buffer = Buffer.isBuffer(bytes)
      ? bytes
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.position = start
    this.end = end
  }

  /** Returns the next field's tag, or 0 at the end. The field number is `tag >>> 3`, the wire type `tag & 7`. */
  tag(): number {
    if (this.position >= this.end) return 0
    let tag = this.buffer[this.position]!
    if (tag < 0x80) this.position++
    else tag = this.#longUint()
    if (tag < 8 || tag > 0xffff_ffff) throw new WireError(`a field has the invalid tag ${tag}`)
    return tag
  }

  /** Skips a one-byte tag that must come next. `what` names the message in the error. */
  expect(tag: number, what: string): void {
    if (this.position >= this.end || this.buffer[this.position] !== tag) {
      throw new WireError(`${what} is not encoded correctly`)
    }
    this.position++
  }

  /** Reads a varint. Throws if it does not fit in 53 bits. */
  uint(): number {
    if (this.position < this.end) {
      const byte = this.buffer[this.position]!
      if (byte < 0x80) {
        this.position++
        return byte
      }
    }
    return this.#longUint()
  }

  /** Reads a varint of type uint32 or of an enum. Throws if it does not fit in 32 bits. */
  uint32(): number {
    const value = this.uint()
    if (value > 0xffff_ffff) throw new WireError('a number does not fit in 32 bits')
    return value
  }

  bool(): boolean {
    return this.uint() !== 0
  }

  fixed32(): number {
    if (this.end - this.position < 4) throw new WireError('truncated fixed32')
    const { buffer, position: at } = this
    this.position += 4
    return (buffer[at]! | (buffer[at + 1]! << 8) | (buffer[at + 2]! << 16) | (buffer[at + 3]! << 24)) >>> 0
  }

  fixed64(): bigint {
    if (this.end - this.position < 8) throw new WireError('truncated fixed64')
    this.position += 8
    return this.buffer.readBigUInt64LE(this.position - 8)
  }

  bytes(): Buffer {
    const length = this.uint()
    const start = this.position
    if (length > this.end - start) throw new WireError('truncated field')
    if (length === 0) return NO_BYTES
    this.position = start + length
    return this.buffer.subarray(start, this.position)
  }

  /** Returns a view of the unread bytes. */
  rest(): Buffer {
    const start = this.position
    this.position = this.end
    return this.buffer.subarray(start, this.end)
  }

  /** @param likely returned as is if the bytes match it, which avoids building and hashing a new string */
  string(likely = ''): string {
    const length = this.uint()
    const start = this.position
    if (length > this.end - start) throw new WireError('truncated string')
    this.position = start + length
    const { buffer } = this
    let isLikely = length === likely.length
    for (let i = 0; isLikely && i < length; i++)
      isLikely = buffer[start + i] === likely.charCodeAt(i) && buffer[start + i]! < 0x80
    if (isLikely) return likely
    const text = length <= MAX_SHORT_TEXT_BYTES ? shortText(buffer, start, this.position) : undefined
    return text ?? buffer.toString('utf8', start, this.position)
  }

  /** Returns a reader for the nested message that starts here. */
  nested(): Reader {
    const length = this.uint()
    const start = this.position
    if (length > this.end - start) throw new WireError('truncated nested message')
    this.position = start + length
    return new Reader(this.buffer, start, this.position)
  }

  /** Skips a field that is unknown or has an unexpected wire type. */
  skip(tag: number): void {
    switch (tag & 7) {
      case WireType.Varint:
        this.#skipVarint()
        return
      case WireType.Bytes:
        this.#advance(this.uint())
        return
      case WireType.Fixed32:
        this.#advance(4)
        return
      case WireType.Fixed64:
        this.#advance(8)
        return
      default:
        throw new WireError(`a field has the unknown wire type ${tag & 7}`)
    }
  }

  #longUint(): number {
    const buffer = this.buffer
    // Up to four bytes fit in integer arithmetic, which is much faster.
    for (let at = this.position, small = 0, shift = 0; shift < 28 && at < this.end; shift += 7) {
      const byte = buffer[at++]!
      small |= (byte & 0x7f) << shift
      if (byte >= 0x80) continue
      this.position = at
      return small
    }
    let value = 0
    let scale = 1
    for (let count = 0; count < 10; count++) {
      if (this.position >= this.end) throw new WireError('truncated number')
      const byte = buffer[this.position++]!
      value += (byte & 0x7f) * scale
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) throw new WireError('a number does not fit in 53 bits')
        return value
      }
      scale *= 0x80
    }
    throw new WireError('a number is longer than ten bytes')
  }

  /** Skips a varint. It belongs to an unknown field, so it need not fit in 53 bits. */
  #skipVarint(): void {
    for (let count = 0; count < 10; count++) {
      if (this.position >= this.end) throw new WireError('truncated number')
      if (this.buffer[this.position++]! < 0x80) return
    }
    throw new WireError('a number is longer than ten bytes')
  }

  #advance(length: number): void {
    if (this.end - this.position < length) throw new WireError('truncated field')
    this.position += length
  }
}

/** Decodes a short string; undefined if it is not ASCII. */
function shortText(buffer: Buffer, start: number, end: number): string | undefined {
  let text = ''
  for (let i = start; i < end; i++) {
    const code = buffer[i]!
    if (code > 0x7f) return undefined
    text += String.fromCharCode(code)
  }
  return text
}
