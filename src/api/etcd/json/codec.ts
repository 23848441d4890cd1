import type { PackageDefinition } from '@grpc/proto-loader'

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

type Fields = Record<string, unknown>

/** The request's JSON is invalid. Messages match those of grpc-gateway, which etcd clients expect. */
export class JsonError extends Error {}

/**
 * Converts JSON to objects for the generic encoder, following protobuf's JSON mapping. It is lenient: numbers may be
 * quoted, names may be in camel case, and unknown fields and enum names are ignored.
 */
export class JsonCodec {
  readonly #protos: PackageDefinition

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
    return this.#readOne(type, first)
  }

  /** Lazily parses a sequence of requests. Throws JsonError at the first invalid one. */
  *readAll(type: string, text: string): Generator<object, void, void> {
    for (const value of splitValues(text)) yield this.#readOne(type, value)
  }

  #readOne(type: string, text: string): object {
    const json = parseJson(text)
    if (!isObject(json))
      throw new JsonError(`proto: syntax error (line 1:1): unexpected token ${formatToken(json)}`)
    return this.#readMessage(type, json, text)
  }

  #readMessage(type: string, json: Fields, text: string): object {
    const message: Fields = {}
    for (const field of this.fieldsOf(type)) {
      const value = json[field.name] ?? json[toCamelCase(field.name)]
      if (value === null || value === undefined) continue
      const readOne = (item: unknown): unknown => this.#readValue(type, field, item, text)
      if (field.label !== 'LABEL_REPEATED') message[field.name] = readOne(value)
      else if (Array.isArray(value))
        message[field.name] = value.map(readOne).filter((item) => item !== undefined)
      else throw unexpectedToken(text, field, value)
    }
    return message
  }

  #readValue(type: string, field: Field, value: unknown, text: string): unknown {
    const invalid = (): JsonError => {
      const kind = field.type.slice('TYPE_'.length).toLowerCase()
      const detail = `invalid value for ${kind} field ${toCamelCase(field.name)}: ${formatToken(value)}`
      return errorAt(text, '', field, value, detail)
    }
    switch (field.type) {
      case 'TYPE_MESSAGE':
        if (!isObject(value)) throw unexpectedToken(text, field, value)
        return this.#readMessage(this.nameOf(type, field.typeName), value, text)
      case 'TYPE_BYTES':
        if (typeof value !== 'string' || !BASE64.test(value)) throw invalid()
        return Buffer.from(value, 'base64')
      case 'TYPE_STRING':
        if (typeof value !== 'string') throw invalid()
        return value
      case 'TYPE_BOOL':
        if (typeof value !== 'boolean') throw invalid()
        return value
      case 'TYPE_ENUM': {
        if (typeof value === 'string')
          return this.enumOf(type, field).find(({ name }) => name === value)?.number
        const number = parseInteger(value)
        if (number === undefined || BigInt.asIntN(32, number) !== number) throw invalid()
        return Number(number)
      }
      default: {
        const number = parseInteger(value)
        if (number === undefined || !fits(number, field.type)) throw invalid()
        return String(number)
      }
    }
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

/** Standard or URL-safe alphabet, with optional padding. */
const BASE64 = /^[A-Za-z0-9+/_-]*={0,2}$/

/** A JSON number. */
const NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/
/** Long enough for any reasonable spelling of a 64-bit number. */
const MAX_NUMBER_LENGTH = 100
const MAX_DIGITS = 20

/** A number literal that JavaScript might not represent exactly, or as it was written. */
class NumberLiteral {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

/**
 * Parses a number or string as an integer: 100 for `1e2` and `"100.0"`. Returns undefined if it is not an integer or
 * is far too large.
 */
function parseInteger(value: unknown): bigint | undefined {
  if (typeof value !== 'number' && typeof value !== 'string' && !(value instanceof NumberLiteral))
    return undefined
  const text = value instanceof NumberLiteral ? value.text : String(value)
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

/** Formats a value as it appeared in the request. For an object or array, returns only the opening token. */
function formatToken(value: unknown): string {
  if (value instanceof NumberLiteral) return value.text
  return Array.isArray(value) ? '[' : isObject(value) ? '{' : JSON.stringify(value)
}

function isObject(value: unknown): value is Fields {
  return (
    typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof NumberLiteral)
  )
}

function toCamelCase(name: string): string {
  return name.replaceAll(/_([a-z])/g, (_match, letter: string) => letter.toUpperCase())
}

function unexpectedToken(text: string, field: Field, value: unknown): JsonError {
  return errorAt(text, 'syntax error', field, value, `unexpected token ${formatToken(value)}`)
}

/**
 * Creates an error with the position of an invalid value. The position is only computed here, since errors are rare.
 */
function errorAt(text: string, prefix: string, { name }: Field, value: unknown, detail: string): JsonError {
  const fieldPattern = `"(?:${name}|${toCamelCase(name)})"\\s*:\\s*${Array.isArray(value) ? '' : '\\[?\\s*'}`
  const matches = [...text.matchAll(new RegExp(fieldPattern, 'g'))]
  const token = matches.length === 0 ? '' : formatToken(value)
  const location =
    matches.find((match) => text.startsWith(token, match.index + match[0].length)) ?? matches[0]
  const lines = text.slice(0, location === undefined ? 0 : location.index + location[0].length).split('\n')
  const position = `(line ${lines.length}:${lines.at(-1)!.length + 1})`
  return new JsonError(`proto: ${prefix === '' ? '' : `${prefix} `}${position}: ${detail}`)
}

/** Maps Node's JSON parser errors to their Go equivalents. */
const GO_PARSE_ERRORS: readonly (readonly [node: RegExp, go: string])[] = [
  [/property name or '}'/, 'looking for beginning of object key string'],
  [/double-quoted property name/, 'looking for beginning of object key string'],
  [/':' after property name/, 'after object key'],
  [/',' or '}'/, 'after object key:value pair'],
  [/',' or ']'/, 'after array element'],
  [/after JSON/, 'after top-level value'],
]

/** Requests are parsed recursively. The deepest transaction that a node accepts has about 25 levels of JSON. */
const MAX_DEPTH = 100

/** Splits text into consecutive JSON values. Malformed input is passed on for the parser to reject. */
function* splitValues(text: string): Generator<string> {
  let from = 0
  let depth = 0
  let isQuoted = false
  for (const { 0: token, index } of text.matchAll(/\\.|["{}[\]]/gs)) {
    if (token === '"') isQuoted = !isQuoted
    else if (isQuoted || token.length > 1) continue
    else if (token === '{' || token === '[') {
      if (++depth > MAX_DEPTH) throw new JsonError(`the request is nested more than ${MAX_DEPTH} levels deep`)
    } else if (--depth === 0) {
      yield text.slice(from, index + 1)
      from = index + 1
    }
  }
  const rest = text.slice(from)
  if (/\S/.test(rest)) yield rest
}

/**
 * A number with 16 or more digits, a fraction or an exponent. It must start a value, so it never matches inside
 * base64.
 */
const INEXACT_NUMBER = /([:,[\s])(-?(?:\d{16}|\d+(?=[.eE]))[\d.eE+-]*)/

/**
 * Parses JSON, preserving such numbers as written. `JSON.parse` would round them, turning one lease ID into another.
 */
function parseWithExactNumbers(text: string): unknown {
  // No message has a field with an empty name, so this marker can only stand for a number.
  const marked = text
    .split(/("[^"\\]*(?:\\.[^"\\]*)*")/)
    .map((part, i) => (i % 2 === 1 ? part : part.replaceAll(new RegExp(INEXACT_NUMBER, 'g'), '$1{"":"$2"}')))
    .join('')
  return JSON.parse(marked, (_name, value: unknown) =>
    isObject(value) && typeof value[''] === 'string' ? new NumberLiteral(value['']) : value,
  )
}

function parseJson(text: string): unknown {
  try {
    const result: unknown = JSON.parse(text)
    return INEXACT_NUMBER.test(text) ? parseWithExactNumbers(text) : result
  } catch (error) {
    const { message } = error as Error
    const at = /position (\d+)/.exec(message)?.[1]
    const character = at === undefined ? /^Unexpected token '(.)'/.exec(message)?.[1] : text[Number(at)]
    if (character === undefined) throw new JsonError('unexpected end of JSON input', { cause: error })
    const expected =
      GO_PARSE_ERRORS.find(([pattern]) => pattern.test(message))?.[1] ?? 'looking for beginning of value'
    throw new JsonError(`invalid character '${character}' ${expected}`, { cause: error })
  }
}
