import * as fc from 'fast-check'
import { Reader, WireError, WireType, Writer } from '../../src/wire/encoding/protobuf.ts'

/** A field of an encoded message. Content that could be a nested message has its own fields. */
interface Field {
  readonly tag: number
  /** Excludes the length prefix, if there is one. */
  content: Uint8Array | Field[]
}

/** A mutation of an encoded message. The numbers select the positions. */
interface Change {
  readonly kind: (typeof KINDS)[number]
  readonly at: number
  readonly other: number
  readonly bytes: Uint8Array
}

const KINDS = [
  ...(['flip', 'cut', 'insert', 'overwrite', 'splice'] as const),
  ...(['drop', 'repeat', 'number', 'empty', 'replace', 'nest'] as const),
] as const

/** Boundary values, as varints. The last ones exceed 2^53 and 2^64. */
const NUMBERS = ['00', '01', '7f', '8001', 'ffff03', 'ffffffff07', 'ffffffff0f', '8080808010']
  .concat(['ffffffffffffff0f', '8080808080808010', 'ffffffffffffffffff01', 'ffffffffffffffffffff01'])
  .map((hex) => Buffer.from(hex, 'hex'))

const changes: fc.Arbitrary<readonly Change[]> = fc.array(
  fc.record({
    kind: fc.constantFrom(...KINDS),
    at: fc.nat(),
    other: fc.nat(),
    bytes: fc.uint8Array({ minLength: 1, maxLength: 8 }),
  }),
  { minLength: 1, maxLength: 4 },
)

/** Valid messages mutated in one to four places, possibly with parts of other messages spliced in. */
export function mutated(valid: readonly Uint8Array[]): fc.Arbitrary<Uint8Array> {
  const message = fc.constantFrom(...valid)
  return fc
    .tuple(message, message, changes)
    .map(([start, donor, all]) => all.reduce((bytes, change) => changed(bytes, change, donor), start))
}

function changed(bytes: Uint8Array, change: Change, donor: Uint8Array): Uint8Array {
  const { kind, at, other } = change
  const place = at % (bytes.length + 1)
  const [before, after] = [bytes.subarray(0, place), bytes.subarray(place)]
  switch (kind) {
    case 'flip': {
      const copy = Uint8Array.from(bytes)
      if (place < copy.length) copy[place]! ^= 1 << (other % 8)
      return copy
    }
    case 'cut':
      return Buffer.concat([before, after.subarray(other % (after.length + 1))])
    case 'insert':
      return Buffer.concat([before, change.bytes, after])
    case 'overwrite':
      return Buffer.concat([before, change.bytes, after.subarray(change.bytes.length)])
    case 'splice':
      return Buffer.concat([before, donor.subarray(other % (donor.length + 1))])
    default:
      return withField(bytes, change, donor) ?? Buffer.concat([before, change.bytes, after])
  }
}

/** Mutates a whole field, keeping the enclosing lengths correct. Undefined if the bytes are not a message. */
function withField(
  bytes: Uint8Array,
  { kind, at, other }: Change,
  donor: Uint8Array,
): Uint8Array | undefined {
  const message = fieldsOf(bytes)
  const places = message && placesOf(message)
  if (message === undefined || places === undefined || places.length === 0) return undefined
  const { among, index } = places[at % places.length]!
  const field = among[index]!
  if (kind === 'drop') among.splice(index, 1)
  else if (kind === 'repeat') among.splice(index, 0, ...Array<Field>(other % 50).fill(field))
  else if (kind === 'empty') field.content = []
  else if (kind === 'replace') field.content = donor
  // Nest the message inside itself.
  else if (kind === 'nest') field.content = bytes
  else field.content = NUMBERS[other % NUMBERS.length]!
  return encode(message)
}

/** A field's location: its parent message and its index there. */
interface Place {
  readonly among: Field[]
  readonly index: number
  /** The path of tags to the field, including its own. */
  readonly tags: readonly number[]
}

function placesOf(among: Field[], above: readonly number[] = []): Place[] {
  return among.flatMap(({ tag, content }, index) => {
    const tags = [...above, tag]
    return [{ among, index, tags }, ...(Array.isArray(content) ? placesOf(content, tags) : [])]
  })
}

/** Reads the fields of a message; undefined if the bytes cannot be one. */
function fieldsOf(bytes: Uint8Array): Field[] | undefined {
  const reader = new Reader(bytes)
  const fields: Field[] = []
  try {
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if ((tag & 7) === WireType.Bytes) {
        const content = reader.bytes()
        fields.push({ tag, content: (content.length > 0 && fieldsOf(content)) || content })
      } else {
        const start = reader.position
        reader.skip(tag)
        fields.push({ tag, content: reader.buffer.subarray(start, reader.position) })
      }
    }
    return fields
  } catch (error) {
    if (error instanceof WireError) return undefined
    throw error
  }
}

function encode(fields: readonly Field[]): Uint8Array {
  const writer = new Writer()
  for (const { tag, content } of fields) {
    const bytes = Array.isArray(content) ? encode(content) : content
    writer.varint(tag)
    if ((tag & 7) === WireType.Bytes) writer.varint(bytes.length)
    writer.raw(bytes)
  }
  return writer.finish()
}

/**
 * Yields messages that repeat one empty field of this message `times` times, which may cost far more than their size
 * suggests.
 */
export function* withRepeatedFields(bytes: Uint8Array, times: number): Generator<Uint8Array> {
  for (const { tags } of placesOf(fieldsOf(bytes) ?? [])) {
    const field = encode([{ tag: tags.at(-1)!, content: EMPTY[tags.at(-1)! & 7]! }])
    const crowd: Uint8Array = Buffer.alloc(field.length * times, field)
    yield tags.slice(0, -1).reduceRight((content, tag) => encode([{ tag, content }]), crowd)
  }
}

/** The shortest content for each wire type. */
const EMPTY = [Buffer.alloc(1), Buffer.alloc(8), Buffer.alloc(0), , , Buffer.alloc(4)]

/** Yields messages in which some fields of this message are nested `depth` times. */
export function* withNestedFields(bytes: Uint8Array, depth: number): Generator<Uint8Array> {
  for (const { tags } of placesOf(fieldsOf(bytes) ?? [])) {
    if ((tags.at(-1)! & 7) !== WireType.Bytes) continue
    for (let from = 0; from < tags.length; from++) {
      const circle = tags.slice(from)
      yield encodeNested([...tags.slice(0, from), ...Array.from({ length: depth }, () => circle).flat()])
    }
  }
}

/** Encodes nested empty fields, outermost first. */
function encodeNested(tags: readonly number[]): Uint8Array {
  // Build from the inside out, that is, from the end to the start.
  const heads: Buffer[] = []
  let length = 0
  for (let i = tags.length - 1; i >= 0; i--) {
    const writer = new Writer(12)
    writer.varint(tags[i]!)
    writer.varint(length)
    heads.push(writer.finish())
    length += writer.length
  }
  return Buffer.concat(heads.reverse())
}
