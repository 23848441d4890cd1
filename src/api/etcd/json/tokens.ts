/** The request's JSON is invalid. Messages match those of grpc-gateway, which etcd clients expect. */
export class JsonError extends Error {}

/** A bracket, a string or another literal, after any separators. */
const TOKEN = /[\s,:]*([{}[\]]|"[^"\\]*(?:\\.[^"\\]*)*"|[^\s,\]}]+)/y

/**
 * The tokens of a JSON value, as they were written. The result of `JSON.parse` would not do: it hides repeated fields,
 * and rounds large numbers, turning one lease ID into another.
 */
export class JsonTokens {
  current = ''
  readonly #text: string
  #end = 0

  /** Starts at the first token. Throws JsonError if the text is not JSON. */
  constructor(text: string) {
    this.#text = text.replace(/^[ \t\r\n]+/, '')
    checkSyntax(this.#text)
    this.next()
  }

  next(): string {
    TOKEN.lastIndex = this.#end
    this.current = TOKEN.exec(this.#text)![1]!
    this.#end = TOKEN.lastIndex
    // Half of a surrogate pair has no UTF-8, and would be stored as another character.
    if (this.current.includes('\\u') && /\p{Surrogate}/u.test(this.string!))
      throw this.error('invalid escape code in string', 'syntax error ')
    return this.current
  }

  /** The value of the current token. Undefined if it is not a string. */
  get string(): string | undefined {
    const { current } = this
    if (!current.startsWith('"')) return undefined
    return current.includes('\\') ? (JSON.parse(current) as string) : current.slice(1, -1)
  }

  expect(bracket: '{' | '['): void {
    if (this.current !== bracket) throw this.error(`unexpected token ${this.current}`, 'syntax error ')
  }

  /** Moves to the last token of the next value. */
  skipValue(): void {
    let depth = 0
    do {
      const token = this.next()
      if (token === '{' || token === '[') depth++
      else if (token === '}' || token === ']') depth--
    } while (depth > 0)
  }

  /** Where the current token starts. */
  get offset(): number {
    return this.#end - this.current.length
  }

  error(detail: string, prefix = '', offset = this.offset): JsonError {
    const lines = this.#text.slice(0, offset).split('\n')
    return new JsonError(`proto: ${prefix}(line ${lines.length}:${lines.at(-1)!.length + 1}): ${detail}`)
  }
}

/** Maps Node's JSON parser errors to their Go equivalents. */
const GO_PARSE_ERRORS: readonly (readonly [node: RegExp, go: string])[] = [
  [/property name or '}'/, 'looking for beginning of object key string'],
  [/double-quoted property name/, 'looking for beginning of object key string'],
  [/':' after property name/, 'after object key'],
  [/',' or '}'/, 'after object key:value pair'],
  [/',' or ']'/, 'after array element'],
  [/Unexpected number/, 'after object key:value pair'],
  [/fractional number/, 'after decimal point in numeric literal'],
  [/Exponent part/, 'in exponent of numeric literal'],
  [/after minus sign/, 'in numeric literal'],
  [/escaped character/, 'in string escape code'],
  [/Unicode escape/, 'in \\u hexadecimal character escape'],
  [/control character/, 'in string literal'],
  [/after JSON/, 'after top-level value'],
]

/** Requests are parsed recursively. The deepest transaction that a node accepts has about 25 levels of JSON. */
const MAX_DEPTH = 100

/** Splits text into consecutive JSON values. Malformed input is passed on for the parser to reject. */
export function* splitValues(text: string): Generator<string> {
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

function checkSyntax(text: string): void {
  try {
    JSON.parse(text)
  } catch (error) {
    const { message } = error as Error
    const at = /position (\d+)/.exec(message)?.[1]
    const character = at === undefined ? /^Unexpected token '(.)'/.exec(message)?.[1] : text[Number(at)]
    if (character === undefined) throw new JsonError('unexpected EOF', { cause: error })
    const expected =
      GO_PARSE_ERRORS.find(([pattern]) => pattern.test(message))?.[1] ?? 'looking for beginning of value'
    throw new JsonError(`invalid character '${character}' ${expected}`, { cause: error })
  }
}
