// Terminals interpret control characters, so anyone who can write a key could clear a reader's screen, hide lines or
// set the clipboard, and forge lines in a log. Messages are therefore always escaped, and data on a terminal. The
// escapes are JSON's, so escaping JSON output does not change its meaning.

/** Control characters, line separators, and bidirectional text controls. */
const CONTROLS = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu

/** Characters that some programs treat as line breaks, as Python's `splitlines` does. */
const LINE_BREAKS = '\n\v\f\r\u001c\u001d\u001e\u0085\u2028\u2029'

const SHORT_ESCAPES: Readonly<Record<string, string>> = Object.freeze({
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
})

/** Where text is written: a terminal, a pipe or a file. */
export interface Destination {
  readonly isTTY?: boolean
}

/** Escapes control characters for a terminal, except newlines and tabs. Text for pipes and files is unchanged. */
export function escapeText(text: string, { isTTY }: Destination): string {
  if (isTTY !== true) return text
  return text.replace(CONTROLS, (match) => (match === '\n' || match === '\t' ? match : escapeOf(match)))
}

/** Escapes a field within a line. A pipe gets all but the characters that would forge another row or column. */
export function escapeField(text: string, destination: Destination): string {
  return escapeLastField(text, destination).replaceAll('\t', escapeOf)
}

/** Like `escapeField`, for the last field of a line, where a tab forges nothing. */
export function escapeLastField(text: string, { isTTY }: Destination): string {
  return text.replace(CONTROLS, (match) =>
    isTTY === true || LINE_BREAKS.includes(match) ? escapeOf(match) : match,
  )
}

/** Escapes all control characters, for text that people read. */
export function escapeLine(text: string): string {
  return text.replace(CONTROLS, escapeOf)
}

function escapeOf(character: string): string {
  return SHORT_ESCAPES[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
