import { UsageError } from '../failure.ts'

/**
 * Splits a line into words like a shell. Whitespace separates words. Single quotes preserve everything literally. In
 * double quotes, `\n`, `\t`, `\r`, `\0`, `\"` and `\\` are escapes. Outside quotes, a backslash escapes the next
 * character. A `#` at the start of a word begins a comment.
 * @throws UsageError if a quote is unterminated or the line ends in a backslash
 */
export function splitWords(line: string): string[] {
  const { words, last, openQuote, quoteColumn, endsInBackslash } = parseLine(line)
  if (openQuote !== undefined) throw new UsageError(`unterminated ${openQuote} in column ${quoteColumn}`)
  if (endsInBackslash) throw new UsageError('the line ends in a backslash; use \\\\ for a literal one')
  return last === undefined ? words : [...words, last]
}

/** A line that may end in the middle of a word. */
export interface TypedLine {
  /** The complete words, each followed by whitespace. */
  readonly words: string[]
  /** The unfinished word at the end of the line, if any. */
  last?: string
  /** The index at which that word starts, or would start. */
  lastWordIndex: number
  openQuote?: "'" | '"'
  quoteColumn?: number
  endsInBackslash?: boolean
}

/** Parses a partially typed line by the rules of `splitWords`. */
export function parseLine(text: string): TypedLine {
  const line: TypedLine = { words: [], lastWordIndex: 0 }
  for (let index = 0; index < text.length; index++) {
    const char = text[index]!
    if (line.openQuote === undefined && /\s/.test(char)) {
      if (line.last !== undefined) line.words.push(line.last)
      line.last = undefined
      line.lastWordIndex = index + 1
      continue
    }
    if (char === '#' && line.last === undefined) break
    line.last ??= ''
    if (char === line.openQuote) {
      line.openQuote = undefined
    } else if (line.openQuote === undefined && (char === "'" || char === '"')) {
      line.openQuote = char
      line.quoteColumn = index + 1
    } else if (char === '\\' && line.openQuote !== "'") {
      const next = text[++index]
      if (next === undefined) line.endsInBackslash = true
      else line.last += line.openQuote === undefined ? next : (ESCAPES[next] ?? next)
    } else {
      line.last += char
    }
  }
  return line
}

/**
 * Returns the text to append to the line so that its last word becomes `word`, in bash or Balsa's shell. An open
 * quote stays open. Returns undefined if the line ends in a backslash that this word does not need.
 * @param word starts with the last word of the line, and contains no control characters
 */
export function restOfWord(
  { last = '', openQuote, endsInBackslash }: TypedLine,
  word: string,
): string | undefined {
  const rest = escapeWithin(openQuote, word.slice(last.length))
  if (!endsInBackslash) return rest
  return rest.startsWith('\\') ? rest.slice(1) : undefined
}

function escapeWithin(openQuote: TypedLine['openQuote'], text: string): string {
  if (openQuote === "'") return text.replaceAll("'", `'\\''`)
  // Within double quotes, bash would keep the backslash that stops it from expanding `!`.
  if (openQuote === '"') return text.replaceAll(/["$`\\]/g, '\\$&').replaceAll('!', '"\\!"')
  return text.replaceAll(/[\s!"#$&'()*;<>?[\\\]^`{|}~]/g, '\\$&')
}

/** Quotes a word of a command that the user is told to run. */
export function quote(word: string): string {
  return process.platform === 'win32' ? quoteForCmd(word) : quoteForSh(word)
}

/** Like `quote`, for a command's last argument, which must not be taken for an option. */
export function quoteOperand(word: string): string {
  return `${word.startsWith('-') ? '-- ' : ''}${quote(word)}`
}

/** Quotes a word for a POSIX shell, if necessary. */
export function quoteForSh(word: string): string {
  return /^[A-Za-z0-9_@%+=:,./-]+$/.test(word) ? word : `'${escapeWithin("'", word)}'`
}

/** Quotes a word for the Command Prompt, if necessary. Only for display: variables are expanded even within quotes. */
export function quoteForCmd(word: string): string {
  if (/^[\w@+=:,./\\-]+$/.test(word)) return word
  return `"${word.replaceAll(/\\+(?="|$)/g, '$&$&').replaceAll('"', '""')}"`
}

const ESCAPES: Readonly<Record<string, string>> = Object.freeze({ n: '\n', t: '\t', r: '\r', '0': '\0' })
