import { isMultipart, type OutgoingMessage, sizeOf } from '../../../rpc/message-framing.ts'
import { sliceParts } from '../../../wire/encoding/vector-writer.ts'
import type { Field, JsonCodec } from './codec.ts'

/** A fragment of JSON text. */
export type Chunk = string | Uint8Array

/** JSON is produced in chunks of about this many characters. */
const CHUNK_LENGTH = 64 * 1024
/** Input bytes per chunk of base64. A multiple of 3, so that there is no padding between chunks. */
const BASE64_BYTES = (CHUNK_LENGTH / 4) * 3
/** Scanning a message's fields yields after this many. */
const FIELDS_PER_STEP = 8192
/** Parts of at least this many bytes are converted once, and shared by all watches or observers of an election. */
const SHARED_BYTES = 256

/** The field of a response that many streams send at the same time. It is the last in its message. */
interface SharedField {
  readonly number: number
  readonly type: string
  /** The JSON around its values. */
  readonly start: string
  readonly end: string
}

const SHARED_FIELDS: Readonly<Record<string, SharedField>> = Object.freeze({
  'etcdserverpb.WatchResponse': { number: 11, type: 'mvccpb.Event', start: '"events":[', end: ']' },
  'v3electionpb.LeaderResponse': { number: 2, type: 'mvccpb.KeyValue', start: '"kv":', end: '' },
})

const LENGTH_DELIMITED = 2
/** Maximum size of a tag plus a varint. */
const MAX_HEAD_BYTES = 15

/** A conversion in steps. After each one, the caller takes the accumulated text. */
type Steps = Generator<void, void, void>

interface Output {
  text: string
  /** True while the conversion is waiting for more input. */
  isWaiting?: boolean
}

/** The fewest consecutive parts of a response that consist of whole fields. */
interface SharedRun {
  readonly parts: readonly Uint8Array[]
  /** All encoded fields except the shared one. */
  readonly others: readonly Uint8Array[]
  /** Its comma-separated values, converted only as far as some stream has needed them. Undefined if there are none. */
  readonly values: { readonly chunks: Chunk[]; readonly rest: Iterator<string, void> } | undefined
}

/**
 * Converts encoded responses to JSON, following protobuf's JSON mapping with the field names from the .proto files.
 * 64-bit numbers are strings, bytes are base64, and empty fields are omitted. Chunks are produced lazily, each in
 * little time, and may be empty.
 */
export class JsonResponses {
  readonly #codec: JsonCodec
  /** By their first part. */
  readonly #sharedRuns = new WeakMap<Uint8Array, SharedRun>()

  constructor(codec: JsonCodec) {
    this.#codec = codec
  }

  /**
   * Yields the JSON for a message, between `before` and `after`.
   *
   * @param type the fully qualified message name, such as `etcdserverpb.RangeResponse`
   */
  chunks(type: string, message: OutgoingMessage, before = '', after = ''): Generator<Chunk, void, void> {
    const parts = isMultipart(message) ? message : [message]
    // Only streams have a wrapper. A unary response has one reader, and is not worth keeping.
    if (before !== '' && type in SHARED_FIELDS && parts.some(({ length }) => length >= SHARED_BYTES))
      return this.#sharedResponse(type, parts, before, after)
    const reader = new PartsReader(parts)
    const out = { text: before }
    return chunksOf(this.#message(type, reader, reader.length, out), out, after)
  }

  /**
   * Converts a message of `length` bytes that arrives in slices. Its fields must be in .proto order, except within a
   * KeyValue. Returns a function that takes the next slice and yields the JSON up to that point. Its output must be
   * fully consumed before the next call.
   */
  inSlices(type: string, length: number): (slice: Uint8Array) => Generator<Chunk, void, void> {
    const reader = new PartsReader([])
    const out: Output = { text: '' }
    const chunks = chunksOf(this.#message(type, reader, length, out), out)
    return function* (slice) {
      reader.append(slice)
      for (out.isWaiting = false; !out.isWaiting;) {
        const { done, value } = chunks.next()
        if (done === true) return
        yield value
      }
    }
  }

  /** Streams that send the same values have the same parts, and share their JSON. */
  *#sharedResponse(
    type: string,
    parts: readonly Uint8Array[],
    before: string,
    after: string,
  ): Generator<Chunk, void, void> {
    const field = SHARED_FIELDS[type]!
    const runs = this.#runsOf(field, parts)
    const otherFields = new PartsReader(runs.flatMap((run) => run.others))
    const out = { text: '' }
    const head = [...chunksOf(this.#message(type, otherFields, otherFields.length, out), out)].join('')
    let pending = before + head.slice(0, -1)
    let hasValues = false
    for (const { values } of runs) {
      if (values === undefined) continue
      pending += hasValues ? ',' : `${head === '{}' ? '' : ','}${field.start}`
      hasValues = true
      for (let at = 0; ; at++) {
        if (at === values.chunks.length) {
          const { done, value } = values.rest.next()
          if (done === true) break
          // Sockets copy strings, but not buffers.
          values.chunks.push(value.length < 4096 ? value : Buffer.from(value))
        }
        const chunk = values.chunks[at]!
        if (typeof chunk === 'string') pending += chunk
        else {
          yield pending
          pending = ''
          yield chunk
        }
      }
    }
    yield `${pending}${hasValues ? field.end : ''}}${after}`
  }

  #runsOf(field: SharedField, parts: readonly Uint8Array[]): SharedRun[] {
    const reader = new PartsReader(parts)
    const runs: SharedRun[] = []
    for (let first = 0; first < parts.length; first += runs.at(-1)!.parts.length) {
      const known = this.#sharedRuns.get(parts[first]!)
      if (known?.parts.every((part, i) => part === parts[first + i]) === true) {
        runs.push(known)
        reader.at += sizeOf(known.parts)
      } else runs.push(this.#readRun(field, reader, parts, first))
    }
    return runs
  }

  /** @param reader reads `message`, and is at the start of the part with the index `first` */
  #readRun(
    field: SharedField,
    reader: PartsReader,
    message: readonly Uint8Array[],
    first: number,
  ): SharedRun {
    const start = reader.at
    const parts = [message[first]!]
    const others: Uint8Array[] = []
    let hasValues = false
    for (let end = start + parts[0]!.length; reader.at < end;) {
      const from = reader.at
      const number = reader.skipField()
      for (; end < reader.at; end += parts.at(-1)!.length) parts.push(message[first + parts.length]!)
      if (number === field.number) hasValues = true
      else others.push(...sliceParts(parts, from - start, reader.at - start))
    }
    const out = { text: '' }
    const values = hasValues
      ? { chunks: [], rest: chunksOf(this.#values(field, new PartsReader(parts), out), out) }
      : undefined
    const run = { parts, others, values }
    if (reader.at - start >= SHARED_BYTES) this.#sharedRuns.set(parts[0]!, run)
    return run
  }

  *#values(field: SharedField, reader: PartsReader, out: Output): Steps {
    let separator = ''
    while (reader.at < reader.length) {
      if (reader.skipField() !== field.number) continue
      out.text += separator
      separator = ','
      const end = reader.at
      reader.at = reader.valueAt
      yield* this.#message(field.type, reader, end, out)
    }
  }

  /** Converts the message from the reader's position to `end`, and leaves the reader at `end`. */
  *#message(type: string, reader: PartsReader, end: number, out: Output): Steps {
    // The JSON lists fields in .proto order, which may differ from their encoded order.
    const first: number[] = []
    const last: number[] = []
    const isComplete = end <= reader.length
    for (let count = 1; isComplete && reader.at < end; count++) {
      const { at } = reader
      const number = reader.skipField()
      first[number] ??= at
      last[number] = at
      if (count % FIELDS_PER_STEP === 0) yield
    }
    let separator = ''
    out.text += '{'
    for (const field of this.#codec.fieldsOf(type)) {
      const lastAt = isComplete ? last[field.number] : end - 1
      if (lastAt === undefined) continue
      const isList = field.label === 'LABEL_REPEATED'
      const name = `${separator}"${field.name}":${isList ? '[' : ''}`
      let count = 0
      if (isComplete) reader.at = isList ? first[field.number]! : lastAt
      while (reader.at <= lastAt) {
        const { at } = reader
        if (!isComplete) yield* waitForInput(reader, Math.min(end, at + MAX_HEAD_BYTES), out)
        if (reader.skipField() !== field.number) {
          if (isComplete) continue
          reader.at = at
          break
        }
        const to = reader.at
        reader.at = reader.valueAt
        // Entries keep the field order of Balsa's own responses, so each one must have arrived in full.
        if (!isComplete && (field.type !== 'TYPE_MESSAGE' || field.typeName.endsWith('KeyValue')))
          yield* waitForInput(reader, to, out)
        if (field.type === 'TYPE_MESSAGE') {
          out.text += count++ === 0 ? name : ','
          yield* this.#message(this.#codec.nameOf(type, field.typeName), reader, to, out)
        } else if (field.type === 'TYPE_BYTES') {
          if (!isList && reader.at === to) continue
          out.text += `${count++ === 0 ? name : ','}"`
          for (; to - reader.at > BASE64_BYTES; yield) out.text += reader.text(BASE64_BYTES, 'base64')
          out.text += `${reader.text(to - reader.at, 'base64')}"`
        } else {
          // Repeated numeric fields may be packed.
          while (reader.at < to || field.type === 'TYPE_STRING') {
            const value = this.#scalar(type, field, reader, to, isList)
            if (value !== undefined) out.text += (count++ === 0 ? name : ',') + value
            if (field.type === 'TYPE_STRING') break
          }
        }
        if (out.text.length >= CHUNK_LENGTH) yield
      }
      if (count === 0) continue
      if (isList) out.text += ']'
      separator = ','
    }
    if (!isComplete && reader.at < end) throw new Error(`the fields of a ${type} are out of order`)
    out.text += '}'
    reader.at = end
  }

  /** Returns undefined for a default value outside a list. */
  #scalar(type: string, field: Field, reader: PartsReader, to: number, isList: boolean): string | undefined {
    if (field.type === 'TYPE_STRING') {
      const text = reader.text(to - reader.at, 'utf8')
      return isList || (text !== '' && text !== '0') ? JSON.stringify(text) : undefined
    }
    // Up to seven bytes hold 49 bits, which a `number` represents exactly.
    const number = to - reader.at <= 7 ? reader.varint() : reader.longVarint(field.type.startsWith('TYPE_U'))
    if (!isList && Number(number) === 0) return undefined
    if (field.type === 'TYPE_BOOL') return String(Number(number) !== 0)
    if (field.type.endsWith('64')) return `"${number}"`
    if (field.type !== 'TYPE_ENUM') return String(number)
    const name = this.#codec
      .enumOf(type, field)
      .find((candidate) => candidate.number === Number(number))?.name
    return name === undefined ? String(number) : `"${name}"`
  }
}

function* waitForInput(reader: PartsReader, end: number, out: Output): Steps {
  while (reader.length < end) {
    out.isWaiting = true
    yield
  }
}

function* chunksOf(steps: Steps, out: Output, after = ''): Generator<string, void, void> {
  while (steps.next().done !== true) {
    const { text } = out
    out.text = ''
    yield text
  }
  yield out.text + after
}

/** Reads protobuf encoded by this process, without concatenating its parts. */
class PartsReader {
  /** The position after the last byte received. */
  length: number
  /** The position of the next byte. */
  at = 0
  /** The position of the last skipped field's value, after its tag and length. */
  valueAt = 0
  #parts: readonly Uint8Array[]
  #index = 0
  #part: Buffer = Buffer.alloc(0)
  /** The position at which the current part starts. */
  #start = 0

  constructor(parts: readonly Uint8Array[]) {
    this.#parts = parts
    this.length = parts.reduce((sum, { length }) => sum + length, 0)
  }

  /** Appends a part, and discards the parts before the current position. */
  append(part: Uint8Array): void {
    this.#parts = [...this.#parts, part]
    this.length += part.length
    if (this.at < this.length) this.#offset()
    this.#parts = this.#parts.slice(this.#index)
    this.#index = 0
  }

  /** Returns the field number. etcd's API has no fixed-width fields. */
  skipField(): number {
    const tag = this.varint()
    this.valueAt = this.at
    const length = this.varint()
    if ((tag & 7) === LENGTH_DELIMITED) {
      this.valueAt = this.at
      this.at += length
    }
    return tag >>> 3
  }

  varint(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.#byte()
      value += (byte & 127) * scale
      if (byte < 128) return value
    }
  }

  longVarint(isUnsigned: boolean): bigint {
    for (let value = 0n, shift = 0n; ; shift += 7n) {
      const byte = this.#byte()
      value |= BigInt(byte & 127) << shift
      if (byte < 128) return isUnsigned ? value : BigInt.asIntN(64, value)
    }
  }

  text(length: number, encoding: 'base64' | 'utf8'): string {
    const end = this.at + length
    const slices: Buffer[] = []
    while (this.at < end) {
      const from = this.#offset()
      const to = Math.min(end - this.#start, this.#part.length)
      this.at += to - from
      if (to - from === length) return this.#part.toString(encoding, from, to)
      slices.push(this.#part.subarray(from, to))
    }
    return Buffer.concat(slices).toString(encoding)
  }

  #byte(): number {
    const offset = this.#offset()
    this.at++
    return this.#part[offset]!
  }

  /** Seeks to the part that contains the next byte, and returns the byte's offset in it. */
  #offset(): number {
    const offset = this.at - this.#start
    if (offset >= 0 && offset < this.#part.length) return offset
    const parts = this.#parts
    while (this.at < this.#start) this.#start -= parts[--this.#index]!.length
    while (this.at >= this.#start + parts[this.#index]!.length) this.#start += parts[this.#index++]!.length
    const { buffer, byteOffset, length } = parts[this.#index]!
    this.#part = Buffer.from(buffer, byteOffset, length)
    return this.at - this.#start
  }
}
