import type { PackageDefinition } from '@grpc/proto-loader'
import { JsonTokens, splitValues } from './tokens.ts'

/** A protobuf field descriptor. */
export interface Field {
  readonly name: string
  readonly number: number
  readonly label: string
  readonly type: string
  readonly typeName: string
}

/** A protobuf enum descriptor. */
export interface EnumType {
  readonly name: string
  readonly value: readonly { readonly name: string; readonly number: number }[]
}

interface MessageType {
  readonly field: readonly Field[]
  readonly enumType: readonly EnumType[]
}

/** The fields of which a request may have only one. The loader's descriptors do not tell them from the others. */
const ONEOFS: Readonly<Record<string, { readonly name: string; readonly numbers: readonly number[] }>> = {
  'etcdserverpb.Compare': { name: 'target_union', numbers: [4, 5, 6, 7, 8] },
  'etcdserverpb.RequestOp': { name: 'request', numbers: [1, 2, 3, 4] },
  'etcdserverpb.WatchRequest': { name: 'request_union', numbers: [1, 2, 3] },
}

/**
 * Converts JSON to objects for the generic encoder, following protobuf's JSON mapping. It is lenient: numbers may be
 * quoted, names may be in camel case, and unknown fields and enum names are ignored.
 */
export class JsonCodec {
  readonly #protos: PackageDefinition
  readonly #fields = new Map<string, Map<string, Field>>()

  constructor(protos: PackageDefinition) {
    this.#protos = protos
  }

  /**
   * Parses a request. As in etcd, anything after the first JSON value is ignored, and an empty body is an empty
   * request. Throws JsonError.
   *
   * @param type the fully qualified message name, such as `etcdserverpb.RangeRequest`
   */
  read(type: string, text: string): object {
    const [first = '{}'] = splitValues(text)
    return this.#readMessage(type, new JsonTokens(first))
  }

  /** Lazily parses a sequence of requests. Throws JsonError at the first invalid one. */
  *readAll(type: string, text: string): Generator<object, void, void> {
    for (const value of splitValues(text)) yield this.#readMessage(type, new JsonTokens(value))
  }

  #readMessage(type: string, tokens: JsonTokens): object {
    tokens.expect('{')
    const fields = this.#fieldsByName(type)
    const message: Record<string, unknown> = {}
    const seen: (Field | string)[] = []
    while (tokens.next() !== '}') {
      const { current: name, offset } = tokens
      const field = fields.get(tokens.string!)
      if (field === undefined) {
        tokens.skipValue()
        continue
      }
      if (seen.includes(field)) throw tokens.error(`duplicate field ${name}`)
      seen.push(field)
      if (tokens.next() === 'null') continue
      const oneof = ONEOFS[type]
      if (oneof?.numbers.includes(field.number)) {
        if (seen.includes(oneof.name))
          throw tokens.error(`error parsing ${name}, oneof ${type}.${oneof.name} is already set`, '', offset)
        seen.push(oneof.name)
      }
      message[field.name] =
        field.label === 'LABEL_REPEATED'
          ? this.#readList(type, field, tokens)
          : this.#readValue(type, field, tokens)
    }
    return message
  }

  #readList(type: string, field: Field, tokens: JsonTokens): unknown[] {
    tokens.expect('[')
    const items: unknown[] = []
    while (tokens.next() !== ']') items.push(this.#readValue(type, field, tokens))
    return items.filter((item) => item !== undefined)
  }

  /** Returns undefined for an unknown enum name. */
  #readValue(type: string, field: Field, tokens: JsonTokens): unknown {
    if (field.type === 'TYPE_MESSAGE') return this.#readMessage(this.nameOf(type, field.typeName), tokens)
    const { current, string } = tokens
    if (field.type === 'TYPE_ENUM' && string !== undefined)
      return this.enumOf(type, field).find(({ name }) => name === string)?.number
    const value = parseScalar(field.type, current, string)
    if (value !== undefined) return value
    const kind = field.type.slice('TYPE_'.length).toLowerCase()
    throw tokens.error(`invalid value for ${kind} field ${toCamelCase(field.name)}: ${current}`)
  }

  #fieldsByName(type: string): ReadonlyMap<string, Field> {
    let fields = this.#fields.get(type)
    if (fields === undefined) {
      this.#fields.set(type, (fields = new Map<string, Field>()))
      for (const field of this.fieldsOf(type))
        fields.set(field.name, field).set(toCamelCase(field.name), field)
    }
    return fields
  }

  fieldsOf(type: string): readonly Field[] {
    return this.#messageOf(type).field
  }

  #messageOf(type: string): MessageType {
    return this.#protos[type]!.type as MessageType
  }

  enumOf(type: string, { typeName }: Field): EnumType['value'] {
    const inner = this.#messageOf(type).enumType.find(({ name }) => name === typeName)
    return (inner ?? (this.#protos[this.nameOf(type, typeName)]!.type as EnumType)).value
  }

  /** Resolves a type name used in the message `type` to its fully qualified name. */
  nameOf(type: string, name: string): string {
    if (name.includes('.') && this.#protos[name] !== undefined) return name
    const inPackage = `${type.split('.')[0]}.${name}`
    return this.#protos[inPackage] === undefined ? name : inPackage
  }
}

/**
 * Returns undefined if the token is not a value of this type.
 *
 * @param string the token's value, if it is a string
 */
function parseScalar(type: string, token: string, string: string | undefined): unknown {
  switch (type) {
    case 'TYPE_BYTES':
      return string === undefined ? undefined : parseBytes(string)
    case 'TYPE_STRING':
      return string
    case 'TYPE_BOOL':
      return token === 'true' || token === 'false' ? token === 'true' : undefined
    case 'TYPE_ENUM': {
      const number = parseInteger(token)
      return number !== undefined && fits(number, 'TYPE_INT32') ? Number(number) : undefined
    }
    default: {
      const number = parseInteger(string ?? token)
      return number !== undefined && fits(number, type) ? String(number) : undefined
    }
  }
}

const BASE64 = /^(?:[A-Za-z0-9+/]*|[\w-]*)={0,2}$/

/** Like Go, accepts the standard or the URL-safe alphabet, with full padding or none. Undefined if it is invalid. */
function parseBytes(text: string): Buffer | undefined {
  // Go skips line breaks, but counts them when it decides whether to expect padding.
  const compact = text.replaceAll(/[\r\n]/g, '')
  const hasValidPadding = text.length % 4 === 0 ? compact.length % 4 === 0 : !compact.endsWith('=')
  // Node would silently drop a single character at the end.
  const isValid = hasValidPadding && compact.length % 4 !== 1 && BASE64.test(compact)
  return isValid ? Buffer.from(compact, 'base64') : undefined
}

/** A JSON number. */
const NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/
/** Long enough for any reasonable spelling of a 64-bit number. */
const MAX_NUMBER_LENGTH = 100
const MAX_DIGITS = 20

/**
 * Parses a number or string as an integer: 100 for `1e2` and `"100.0"`. Returns undefined if it is not an integer or
 * is far too large.
 */
function parseInteger(text: string): bigint | undefined {
  if (text.length > MAX_NUMBER_LENGTH) return undefined
  const [, sign, whole, fraction = '', exponent = '0'] = NUMBER.exec(text) ?? []
  if (whole === undefined) return undefined
  const digits = (whole + fraction).replace(/0+$/, '')
  if (digits === '') return 0n
  const zeros = whole.length + Number(exponent) - digits.length
  if (zeros < 0 || zeros > MAX_DIGITS) return undefined
  return BigInt(`${sign}${digits}${'0'.repeat(zeros)}`)
}

/** True if a field of this type can hold the number. */
function fits(number: bigint, type: string): boolean {
  const bits = type.endsWith('32') ? 32 : 64
  return (type.startsWith('TYPE_U') ? BigInt.asUintN(bits, number) : BigInt.asIntN(bits, number)) === number
}

function toCamelCase(name: string): string {
  return name.replaceAll(/_([a-z])/g, (_match, letter: string) => letter.toUpperCase())
}
