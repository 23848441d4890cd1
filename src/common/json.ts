import { TextError } from './text.ts'

/** Matches an escape in a JSON string. The capture group is an unpaired surrogate. */
const ESCAPE = /\\(?:u[Dd][89ABab]..\\u[Dd][C-Fc-f]..|(u[Dd][89A-Fa-f]..)|.)/gs

/**
 * Parses JSON. Unpaired surrogates such as "\ud83d" are rejected, because UTF-8 encoding would turn them all into the
 * same character.
 *
 * @param line the line number at which the text starts
 * @throws SyntaxError if it is not JSON, TextError if it contains an unpaired surrogate
 */
export function parseJson(text: string, line = 1): unknown {
  const value: unknown = JSON.parse(text)
  for (const { 1: surrogate, index } of text.matchAll(ESCAPE)) {
    if (surrogate === undefined) continue
    const at = line + text.slice(0, index).split('\n').length - 1
    throw new TextError(
      `line ${at} contains \\${surrogate}, an unpaired surrogate, which is not a valid character`,
    )
  }
  return value
}

/** The text of a JSON object, and the line on which it starts. */
export interface JsonPart {
  readonly text: string
  readonly line: number
}

/** The maximum object length, in characters. Far larger than any entry. */
const MAX_OBJECT_LENGTH = 128 * 1024 * 1024

const [LINE_BREAK, RETURN, SPACE, QUOTE, STAR, COMMA, SLASH, COLON] = [10, 13, 32, 34, 42, 44, 47, 58]
const [OPEN_BRACKET, BACKSLASH, CLOSE_BRACKET, OPEN_BRACE, CLOSE_BRACE] = [91, 92, 93, 123, 125]
/** Can also appear between concatenated files. */
const BYTE_ORDER_MARK = 0xfeff

/** The splitter's position within a comment. A chunk can end anywhere, even between a slash and a star. */
type CommentState = 'none' | 'afterSlash' | 'line' | 'block' | 'afterStar'

function nextCommentState(state: CommentState, code: number): CommentState {
  if (state === 'afterSlash') return code === SLASH ? 'line' : code === STAR ? 'block' : 'none'
  if (state === 'line') return code === LINE_BREAK || code === RETURN ? 'none' : 'line'
  if (state === 'afterStar' && code === SLASH) return 'none'
  return code === STAR ? 'afterStar' : 'block'
}

/**
 * Splits text into JSON objects without parsing them. They may be one per line, span several lines (as from `jq`), or
 * be in one array (as from `jq -s`). Anything that is not an object is returned as is, up to at most the end of its
 * line.
 */
export class JsonSplitter {
  /** The start of an object whose end has not arrived yet. */
  #partial = ''
  #partialLine = 0
  #line = 1
  /** The bracket nesting depth within the current object. */
  #depth = 0
  #inString = false
  #isEscaped = false
  readonly #hasComments: boolean
  #comment: CommentState = 'none'
  /** True inside an array of objects. */
  #inArray = false
  /** The last non-whitespace character outside a string. */
  #previous = 0
  readonly #isEnvelope: ((head: string) => boolean) | undefined
  /** The start of the envelope whose array is being split. */
  #envelope: JsonPart | undefined

  /**
   * @param isEnvelope receives a top-level object up to the `[` of a field. If it returns true, the objects in that array are
   *   returned one by one, without any nulls, followed by the enclosing object with the array left empty.
   * @param hasComments skips comments between objects. Those within an object stay in its text.
   */
  constructor(isEnvelope?: (head: string) => boolean, { hasComments = false } = {}) {
    this.#isEnvelope = isEnvelope
    this.#hasComments = hasComments
  }

  /** Returns the objects that end in this chunk of text. */
  split(text: string): JsonPart[] {
    const parts: JsonPart[] = []
    let from = 0
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at)
      if (this.#inString && code !== LINE_BREAK) {
        if (this.#isEscaped) this.#isEscaped = false
        else if (code === BACKSLASH) this.#isEscaped = true
        else if (code === QUOTE) this.#inString = false
        continue
      }
      if (this.#comment !== 'none') {
        const wasSlash = this.#comment === 'afterSlash'
        this.#comment = nextCommentState(this.#comment, code)
        if (!wasSlash || this.#comment !== 'none') {
          if (code === LINE_BREAK) this.#line++
          continue
        }
        if (this.#depth === 0) parts.push({ text: '/', line: this.#line })
      }
      if (code === SLASH && this.#hasComments) {
        this.#comment = 'afterSlash'
        continue
      }
      if (code <= SPACE || code === BYTE_ORDER_MARK) {
        // Strings cannot span lines, so an object with a missing quote does not swallow all the following ones.
        if (this.#inString) parts.push(this.#finish(text.slice(from, at)))
        if (code === LINE_BREAK) this.#line++
        continue
      }
      // Nor does an unterminated object: a nested object can only follow one of these characters.
      if (code === OPEN_BRACE && this.#depth > 0 && ![COLON, COMMA, OPEN_BRACKET].includes(this.#previous))
        parts.push(this.#finish(text.slice(from, at)))
      this.#previous = code
      if (this.#depth === 0) {
        if (this.#inArray ? code === COMMA : code === OPEN_BRACKET) {
          this.#inArray = true
        } else if (this.#inArray && code === CLOSE_BRACKET) {
          this.#inArray = false
          if (this.#envelope === undefined) continue
          from = at
          this.#partial = `${this.#envelope.text}[`
          this.#partialLine = this.#envelope.line
          this.#depth = 1
          this.#envelope = undefined
        } else if (this.#envelope !== undefined && 'null'.includes(text[at]!)) {
          // Letter by letter, because a chunk can end in the middle of the word.
          continue
        } else if (code === OPEN_BRACE) {
          from = at
          this.#partialLine = this.#line
          this.#depth = 1
        } else {
          const end = text.indexOf('\n', at)
          parts.push({ text: text.slice(at, end < 0 ? undefined : end), line: this.#line })
          at = (end < 0 ? text.length : end) - 1
        }
      } else if (code === QUOTE) {
        this.#inString = true
      } else if (
        code === OPEN_BRACKET &&
        this.#depth === 1 &&
        !this.#inArray &&
        this.#isEnvelope?.(this.#partial + text.slice(from, at))
      ) {
        this.#envelope = this.#finish(text.slice(from, at))
        this.#inArray = true
      } else if (code === OPEN_BRACE || code === OPEN_BRACKET) {
        this.#depth++
      } else if ((code === CLOSE_BRACE || code === CLOSE_BRACKET) && --this.#depth === 0) {
        parts.push(this.#finish(text.slice(from, at + 1)))
      }
    }
    if (this.#depth > 0) this.#partial += text.slice(from)
    if (this.#partial.length > MAX_OBJECT_LENGTH) parts.push(this.#finish(''))
    return parts
  }

  /** Returns any unterminated object or array at the end of the input. */
  end(): JsonPart[] {
    if (this.#depth > 0) return [this.#finish('')]
    // An unterminated comment may have swallowed objects.
    if (this.#comment !== 'none' && this.#comment !== 'line') return [{ text: '/*', line: this.#line }]
    return this.#inArray ? [{ text: '[', line: this.#line }] : []
  }

  #finish(rest: string): JsonPart {
    const text = this.#partial + rest
    this.#partial = ''
    this.#depth = 0
    this.#inString = this.#isEscaped = false
    return { text, line: this.#partialLine }
  }
}
