import {
  assertOnce,
  assertRoom,
  bytesFieldSize,
  NO_BYTES,
  Reader,
  varintSize,
  UnknownChoiceError,
  WireType,
  Writer,
} from './protobuf.ts'

/**
 * Each message is described once, by a table of its fields with the numbers from the .proto files:
 *
 *      const leaderHint = message<LeaderHint>({
 *        id: [1, string],
 *        clientAddress: [2, string],
 *        term: [3, uint],
 *      })
 *
 * This provides `leaderHint.encode` and `decode`, and can be used as a field type in other messages. Encoding
 * calculates the exact size first, so a large value is copied only once.
 *
 * Missing fields get their proto3 defaults, and defaults are not written, unless the type specifies otherwise
 * (`optional`, `unlessZero`).
 */
export interface Codec<T, Input = T> {
  readonly encode: (value: Input) => Buffer
  /**
   * Throws a WireError for invalid input, including a reserved field that is set or a number above 2^53 − 1. Keys and
   * values are views of `bytes`.
   */
  readonly decode: (bytes: Uint8Array) => T
}

/** The type of a field. Sizes cover the whole field, including its tag. */
export interface FieldType<V> {
  readonly wireType: number
  /** Returns the value of a missing field. That value is not written unless `always` is set. */
  readonly missing: () => V
  /** @param always include the field even if it has the default value */
  size(field: number, value: V, always: boolean): number
  write(writer: Writer, field: number, value: V, always: boolean): void
  /** @param before the value so far, if the field occurs more than once */
  readonly read: (reader: Reader, before?: unknown) => V
  /** An alternative wire type for the field, with its `read`. */
  readonly other?: Pick<FieldType<V>, 'wireType' | 'read'>
  /** The feature level required by the parts of a value, if they have levels: see leveled.ts. */
  levelOf?(value: V): number
}

/** One of several fields, selected by the value's `type`. */
export interface OneOf<V> {
  /**
   * For each type: the field number, the field type, and the name of the property it maps to. Without a name, the
   * field is a message whose description includes the `type`.
   */
  readonly fields: {
    readonly [Type in Extract<V, { readonly type: string }>['type']]: MemberOf<
      Extract<V, { readonly type: Type }>
    >
  }
  /** Names the field in the error for a duplicate. If undefined, the last one wins. */
  readonly once?: string
  /** The error message if no field is set. */
  readonly needed?: string
  /** The value if no field is set. */
  readonly missing?: V
}

type MemberOf<M> =
  | readonly [number, FieldType<M>]
  | { [Name in Exclude<keyof M, 'type'>]: readonly [number, FieldType<M[Name]>, Name] }[Exclude<
      keyof M,
      'type'
    >]

/** The fields of a message by name. `type` is not encoded: it discriminates the members of a union. */
export type Fields<T> = {
  readonly [Name in keyof T]-?: Name extends 'type'
    ? T[Name]
    : readonly [number, FieldType<T[Name]>] | OneOf<T[Name]>
}

/** A message, which can also be used as a field type. */
export interface MessageType<T> extends Codec<T>, FieldType<T> {
  /** The size of its fields, without a tag and a length. */
  readonly sizeOf: (value: T) => number
  /** Writes its fields, without a tag and a length. */
  readonly writeTo: (writer: Writer, value: T) => void
  /** Reads its fields up to the reader's end. */
  readonly readFrom: (reader: Reader) => T
}

// ---- messages ----

/** Creates a message type from its fields. For a recursive message, pass a function that returns them. */
export function message<T>(fields: Fields<NoInfer<T>> | (() => Fields<NoInfer<T>>)): MessageType<T> {
  let table: Body<T> | undefined
  let uses = 0
  const use = (): Body<T> => {
    if (uses < CODEGEN_THRESHOLD && ++uses === CODEGEN_THRESHOLD && canGenerateCode())
      Object.assign(body, generated(resolveFields(fields)))
    return (table ??= interpreted(resolveFields(fields)))
  }
  // Generated code replaces these functions, so that a frequent message no longer pays for counting its uses.
  const body: Body<T> = {
    sizeOf: (value) => use().sizeOf(value),
    writeTo: (writer, value) => use().writeTo(writer, value),
    readFrom: (reader) => use().readFrom(reader),
  }
  return messageOf(body)
}

/**
 * After this many uses, a message gets generated code. That is as fast as handwritten code, because V8 knows the
 * object shapes, and two to three times as fast as interpreting the table. But generating it costs as much as
 * hundreds of messages.
 */
const CODEGEN_THRESHOLD = 500

/** False if generating code from strings is disabled: see Node's `--disallow-code-generation-from-strings`. */
function canGenerateCode(): boolean {
  try {
    // oxlint-disable-next-line typescript/no-implied-eval, typescript/no-unsafe-call
    return new Function('return true')() as boolean
  } catch {
    return false
  }
}

type Body<T> = Pick<MessageType<T>, 'sizeOf' | 'writeTo' | 'readFrom'>

/** Creates a message type from handwritten functions. */
export function messageOf<T>(body: Body<T>): MessageType<T> {
  return Object.freeze({
    sizeOf: (value: T) => body.sizeOf(value),
    writeTo: (writer: Writer, value: T) => body.writeTo(writer, value),
    readFrom: (reader: Reader) => body.readFrom(reader),
    encode: (value: T) => {
      const writer = new Writer(body.sizeOf(value))
      body.writeTo(writer, value)
      return writer.finish()
    },
    decode: (bytes: Uint8Array) => body.readFrom(new Reader(bytes)),
    wireType: WireType.Bytes,
    missing: () => Object.freeze(body.readFrom(new Reader(NO_BYTES))),
    size(field: number, value: T, always: boolean) {
      const size = body.sizeOf(value)
      return size > 0 || always ? tagSize(field) + varintSize(size) + size : 0
    },
    write(writer: Writer, field: number, value: T, always: boolean) {
      const size = body.sizeOf(value)
      if (size === 0 && !always) return
      writer.head(field, size)
      body.writeTo(writer, value)
    },
    read: (reader: Reader) => body.readFrom(reader.nested()),
  })
}

/** The same message with a different in-memory representation. */
export function converted<Plain, T>(
  plain: MessageType<Plain>,
  toPlain: (value: T) => Plain,
  fromPlain: (value: Plain) => T,
): MessageType<T> {
  return Object.freeze({
    ...mapped(plain, toPlain, fromPlain),
    encode: (value: T) => plain.encode(toPlain(value)),
    decode: (bytes: Uint8Array) => fromPlain(plain.decode(bytes)),
    sizeOf: (value: T) => plain.sizeOf(toPlain(value)),
    writeTo: (writer: Writer, value: T) => plain.writeTo(writer, toPlain(value)),
    readFrom: (reader: Reader) => fromPlain(plain.readFrom(reader)),
  })
}

/** Creates a message type that consists of a single oneof. */
export function union<T>(fields: OneOf<T> | (() => OneOf<T>)): MessageType<T> {
  return converted(
    message<{ readonly it: T }>(() => ({ it: typeof fields === 'function' ? fields() : fields })),
    (it: T) => ({ it }),
    ({ it }) => it,
  )
}

/** A message whose only field is a number, with field number 1. */
export const onlyNumber: MessageType<number> = messageOf({
  sizeOf: (value) => uint.size(1, value, false),
  writeTo: (writer, value) => uint.write(writer, 1, value, false),
  readFrom(reader) {
    let value = 0
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x08) value = reader.uint()
      else reader.skip(tag)
    }
    return value
  },
})

// ---- the compiler ----

type AnyType = FieldType<unknown>
type AnyOneOf = Omit<OneOf<unknown>, 'fields'> & {
  readonly fields: Readonly<Record<string, readonly [number, AnyType, string?]>>
}
type Table = Readonly<Record<string, string | readonly [number, AnyType] | AnyOneOf>>

/** A field, as resolved for the compiler. */
interface ResolvedField {
  readonly name: string
  readonly missing: unknown
  /** The error message if it is missing. */
  readonly needed?: string
  readonly members: readonly Member[]
}

/** A field on the wire. */
interface Member {
  readonly number: number
  readonly field: AnyType
  /** Its readers, by tag. */
  readonly readers: readonly (readonly [tag: number, read: AnyType['read']])[]
  /** Only in a oneof: the value's type and, unless the field is the whole value, the name of its only property. */
  readonly type?: string
  readonly property?: string | undefined
}

function resolveFields(description: object): ResolvedField[] {
  const fields = (typeof description === 'function' ? (description as () => object)() : description) as Table
  return Object.entries(fields).map(([name, entry]): ResolvedField => {
    if (typeof entry === 'string') return { name, missing: entry, members: [] }
    if (!('fields' in entry)) {
      const [number, field] = entry
      return {
        name,
        missing: field.missing(),
        members: [{ number, field, readers: readersOf(number, field) }],
      }
    }
    const { once, needed, missing } = entry
    const members = Object.entries(entry.fields).map(([type, [number, field, property]]): Member => {
      const readers = readersOf(number, once === undefined ? field : single(field, once))
      return { number, field, readers, type, property }
    })
    return { name, missing, members, ...(needed !== undefined && { needed }) }
  })
}

function readersOf(number: number, type: AnyType): Member['readers'] {
  const { other } = type
  const readers = [[tagOf(number, type.wireType), type.read]] as const
  return other === undefined ? readers : [...readers, [tagOf(number, other.wireType), other.read]]
}

function tagOf(field: number, wireType: number): number {
  return (field << 3) | wireType
}

function single(type: AnyType, what: string): AnyType {
  return {
    ...type,
    read(reader, before) {
      assertOnce(before, what)
      return type.read(reader)
    },
  }
}

/** The generated code contains no external input, only numbers and names from the tables. */
function generated<T>(fields: readonly ResolvedField[]): Body<T> {
  const known: unknown[] = []
  const ref = (value: unknown): string => `known${known.push(value) - 1}`
  const each = (lines: (field: ResolvedField, i: number) => string): string => fields.map(lines).join('\n')
  /** Emits code for each field that is set. Defaults are skipped without a call. */
  const eachPresent = (
    line: (field: AnyType, number: number, value: string, always: boolean) => string,
  ): string =>
    each(({ name, missing, members }) => {
      const cases = members.map(({ number, field, type, property }) =>
        type === undefined
          ? `if (${field === bytes ? 'field.length > 0' : `field !== ${ref(missing)}`}) ${line(field, number, 'field', false)}`
          : `if (field.type === '${type}') ${line(field, number, property ? `field.${property}` : 'field', true)}`,
      )
      return `field = value.${name}; if (field !== undefined && field !== null) { ${cases.join('\nelse ')} }`
    })
  const sizeCode = (field: AnyType, number: number, value: string, always: boolean): string => {
    const scalar = SCALARS.find(({ type }) => type === field)
    return scalar?.size
      ? `size += ${tagSize(number)} + ${scalar.size(value)}`
      : `size += ${ref(field)}.size(${number}, ${value}, ${always})`
  }
  const writeCode = (field: AnyType, number: number, value: string, always: boolean): string => {
    const scalar = SCALARS.find(({ type }) => type === field)
    return scalar
      ? `writer.${scalar.method}(${number}, ${value})`
      : `${ref(field)}.write(writer, ${number}, ${value}, ${always})`
  }
  const readCode = ({ members }: ResolvedField, i: number): string =>
    members
      .flatMap(({ readers, type, property }) =>
        readers.map(([tag, read]) => {
          const scalar = SCALARS.find(({ type }) => type.read === read)
          const value = scalar ? `reader.${scalar.method}()` : `${ref(read)}(reader, f${i})`
          return `case ${tag}: f${i} = ${property ? `{ type: '${type}', ${property}: ${value} }` : value}; break`
        }),
      )
      .join('\n')
  const code = `
    sizeOf(value) {
      let size = 0, field
      ${eachPresent(sizeCode)}
      return size
    },
    writeTo(writer, value) {
      let field
      ${eachPresent(writeCode)}
    },
    readFrom(reader) {
      ${each(({ missing }, i) => `let f${i} = ${ref(missing)}`)}
      for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) switch (tag) {
        ${each(readCode)}
        default: reader.skip(tag)
      }
      ${each(({ needed }, i) => (needed === undefined ? '' : `if (f${i} === undefined) fail(${ref(needed)})`))}
      return { ${each(({ name }, i) => `${name}: f${i},`)} }
    }`
  const parameters = `[${known.map((_, i) => `known${i}`).join()}], fail, varintSize`
  // oxlint-disable-next-line typescript/no-implied-eval, typescript/no-unsafe-call
  return new Function(parameters, `return {${code}}`)(known, fail, varintSize) as Body<T>
}

type Values = Record<string, unknown>

function interpreted<T>(fields: readonly ResolvedField[]): Body<T> {
  const byTag = new Map(
    fields.flatMap(({ name, members }) =>
      members.flatMap(({ readers, type, property }) =>
        readers.map(([tag, read]) => [tag, { name, read, type, property }]),
      ),
    ),
  )
  /** Calls `use` with each field that is set. */
  const forEachPresent = (
    message: Values,
    use: (field: AnyType, number: number, value: unknown, always: boolean) => void,
  ): void => {
    for (const { name, missing, members } of fields) {
      const value = message[name] as Values | undefined | null
      if (value === undefined || value === null) continue
      for (const { number, field, type, property } of members) {
        if (type === undefined) {
          if (value !== missing) use(field, number, value, false)
        } else if (type === value.type) use(field, number, property ? value[property] : value, true)
      }
    }
  }
  return {
    sizeOf(message) {
      let size = 0
      forEachPresent(
        message as Values,
        (field, number, value, always) => (size += field.size(number, value, always)),
      )
      return size
    },
    writeTo(writer, message) {
      forEachPresent(message as Values, (field, number, value, always) =>
        field.write(writer, number, value, always),
      )
    },
    readFrom(reader) {
      const message: Values = {}
      for (const { name, missing } of fields) message[name] = missing
      for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
        const found = byTag.get(tag)
        if (found === undefined) {
          reader.skip(tag)
          continue
        }
        const { name, read, type, property } = found
        const value = read(reader, message[name])
        message[name] = property ? { type, [property]: value } : value
      }
      for (const { name, needed } of fields)
        if (needed !== undefined && message[name] === undefined) fail(needed)
      return message as T
    },
  }
}

function fail(message: string): never {
  throw new UnknownChoiceError(message)
}

// ---- field types ----

function tagSize(field: number): number {
  return field < 16 ? 1 : 2
}

export const uint: FieldType<number> = Object.freeze({
  wireType: WireType.Varint,
  missing: () => 0,
  size: (field: number, value: number, always: boolean) =>
    value !== 0 || always ? tagSize(field) + varintSize(value) : 0,
  write(writer: Writer, field: number, value: number, always: boolean) {
    if (value !== 0 || always) writer.uint(field, value)
  },
  read: (reader: Reader) => reader.uint(),
})

export const uint32: FieldType<number> = Object.freeze({ ...uint, read: (reader: Reader) => reader.uint32() })

export const bool: FieldType<boolean> = Object.freeze({
  wireType: WireType.Varint,
  missing: () => false,
  size: (field: number, value: boolean, always: boolean) => (value || always ? tagSize(field) + 1 : 0),
  write(writer: Writer, field: number, value: boolean, always: boolean) {
    if (value || always) writer.bool(field, value)
  },
  read: (reader: Reader) => reader.bool(),
})

export const fixed32: FieldType<number> = Object.freeze({
  wireType: WireType.Fixed32,
  missing: () => 0,
  size: (field: number, value: number, always: boolean) => (value !== 0 || always ? tagSize(field) + 4 : 0),
  write(writer: Writer, field: number, value: number, always: boolean) {
    if (value !== 0 || always) writer.fixed32(field, value)
  },
  read: (reader: Reader) => reader.fixed32(),
})

/** Bytes that are read as a view of the message. */
export const bytes: FieldType<Uint8Array> = Object.freeze({
  wireType: WireType.Bytes,
  missing: () => NO_BYTES,
  size: (field: number, { length }: Uint8Array, always: boolean) =>
    length > 0 || always ? tagSize(field) + varintSize(length) + length : 0,
  write(writer: Writer, field: number, value: Uint8Array, always: boolean) {
    if (value.length > 0 || always) writer.bytes(field, value)
  },
  read: (reader: Reader) => reader.bytes(),
})

/** Bytes that are copied when read, because they outlive the message. */
export const ownBytes: FieldType<Uint8Array> = Object.freeze({
  ...bytes,
  read: (reader: Reader) => Uint8Array.from(reader.bytes()),
})

export const string: FieldType<string> = Object.freeze({
  wireType: WireType.Bytes,
  missing: () => '',
  size(field: number, value: string, always: boolean) {
    if (value === '' && !always) return 0
    const length = Buffer.byteLength(value)
    return tagSize(field) + varintSize(length) + length
  },
  write(writer: Writer, field: number, value: string, always: boolean) {
    if (value !== '' || always) writer.string(field, value)
  },
  read: (reader: Reader) => reader.string(),
})

/** Most numbers take one byte, and a call is slow until V8 inlines it. */
function varintSizeCode(value: string): string {
  return `(${value} < 0x80 ? 1 : varintSize(${value}))`
}

/** The types for which generated code calls `Reader` and `Writer` directly. `size` is code for the size without the tag. */
const SCALARS: readonly { type: AnyType; method: string; size?: (value: string) => string }[] = [
  { type: uint, method: 'uint', size: varintSizeCode },
  { type: bool, method: 'bool', size: () => '1' },
  { type: bytes, method: 'bytes', size: (value) => `${varintSizeCode(`${value}.length`)} + ${value}.length` },
  { type: string, method: 'string' },
]

/** An enum of strings, encoded by position in the list. */
export function stringEnum<Name extends string>(
  names: readonly Name[],
  unknown: (number: number) => Name,
): FieldType<Name> {
  return Object.freeze({
    wireType: WireType.Varint,
    missing: () => names[0]!,
    size: (field: number, value: Name, always: boolean) => uint.size(field, names.indexOf(value), always),
    write: (writer: Writer, field: number, value: Name, always: boolean) =>
      uint.write(writer, field, names.indexOf(value), always),
    read(reader: Reader) {
      const number = reader.uint()
      return names[number] ?? unknown(number)
    },
  })
}

/**
 * A field that can be absent (undefined), such as a nested message. Any other value is written, even the default.
 *
 * @param once names the field in the error for a duplicate; without it, the last one wins
 */
export function optional<V>(type: FieldType<V>, once?: string): FieldType<V | undefined> {
  return absentAs(undefined, type, once)
}

/** Like `optional`, but an absent field is null. */
export function nullable<V>(type: FieldType<V>, once?: string): FieldType<V | null> {
  return absentAs(null, type, once)
}

function absentAs<V, Absent extends undefined | null>(
  absent: Absent,
  type: FieldType<V>,
  once: string | undefined,
): FieldType<V | Absent> {
  return Object.freeze({
    wireType: type.wireType,
    missing: () => absent,
    size: (field: number, value: V) => type.size(field, value, true),
    write: (writer: Writer, field: number, value: V) => type.write(writer, field, value, true),
    ...(type.levelOf && { levelOf: (value: V) => type.levelOf!(value) }),
    read(reader: Reader, before: unknown) {
      if (once !== undefined) assertOnce(before, once)
      return type.read(reader)
    },
  })
}

/** A field whose default value means "none", and is read as undefined. */
export function unlessZero<V>(type: FieldType<V>): FieldType<V | undefined> {
  const zero = type.missing()
  return Object.freeze({
    ...type,
    missing: () => undefined,
    read(reader: Reader) {
      const value = type.read(reader)
      return value === zero ? undefined : value
    },
  })
}

/**
 * A repeated field. `what` names the items in the error for too many.
 *
 * @param assertCanAdd throws if a list with this many items is full
 */
export function list<V>(
  type: FieldType<V>,
  what: string,
  assertCanAdd = assertRoom,
): FieldType<readonly V[]> {
  return Object.freeze({
    wireType: type.wireType,
    missing: () => NO_ITEMS,
    size(field: number, items: readonly V[]) {
      let size = 0
      for (const item of items) size += type.size(field, item, true)
      return size
    },
    write(writer: Writer, field: number, items: readonly V[]) {
      for (const item of items) type.write(writer, field, item, true)
    },
    read(reader: Reader, before: unknown) {
      const items = before === NO_ITEMS ? [] : (before as V[])
      assertCanAdd(items.length, what)
      items.push(type.read(reader))
      return items
    },
    ...(type.levelOf && {
      levelOf: (items: readonly V[]) =>
        items.reduce((level, item) => Math.max(level, type.levelOf!(item)), 0),
    }),
  })
}

const NO_ITEMS: readonly never[] = Object.freeze([])

/** The encoding of one number of a packed field, without a tag. */
interface Item<V> {
  size(item: V): number
  write(writer: Writer, item: V): void
  read(reader: Reader): V
}

export const uintItem: Item<number> = Object.freeze({
  size: varintSize,
  write: (writer: Writer, item: number) => writer.varint(item),
  read: (reader: Reader) => reader.uint(),
})

/**
 * A packed repeated field of numbers, without individual tags. Some implementations write them unpacked, which is
 * accepted too.
 */
export function packed<V>(type: Item<V>, what: string): FieldType<readonly V[]> {
  const sizeOf = (items: readonly V[]): number => items.reduce((size, item) => size + type.size(item), 0)
  const readTo = (end: number, reader: Reader, before: unknown): readonly V[] => {
    const items = before === NO_ITEMS ? [] : (before as V[])
    while (reader.position < end) {
      assertRoom(items.length, what)
      items.push(type.read(reader))
    }
    return items
  }
  return Object.freeze({
    wireType: WireType.Bytes,
    missing: () => NO_ITEMS,
    size: (field: number, items: readonly V[]) =>
      items.length === 0 ? 0 : tagSize(field) + bytesFieldSize(sizeOf(items)) - 1,
    write(writer: Writer, field: number, items: readonly V[]) {
      if (items.length === 0) return
      writer.head(field, sizeOf(items))
      for (const item of items) type.write(writer, item)
    },
    read(reader: Reader, before: unknown) {
      const nested = reader.nested()
      return readTo(nested.end, nested, before)
    },
    other: {
      wireType: WireType.Varint,
      read: (reader: Reader, before: unknown) => readTo(reader.position + 1, reader, before),
    },
  })
}

/** The same field with a different in-memory representation. */
export function mapped<Plain, V>(
  type: FieldType<Plain>,
  toPlain: (value: V) => Plain,
  fromPlain: (value: Plain) => V,
): FieldType<V> {
  return Object.freeze({
    wireType: type.wireType,
    missing: () => fromPlain(type.missing()),
    size: (field: number, value: V, always: boolean) => type.size(field, toPlain(value), always),
    write: (writer: Writer, field: number, value: V, always: boolean) =>
      type.write(writer, field, toPlain(value), always),
    read: (reader: Reader) => fromPlain(type.read(reader)),
    ...(type.levelOf && { levelOf: (value: V) => type.levelOf!(toPlain(value)) }),
  })
}
