// A terminal obeys control characters. So whoever may write a key could clear the screen of whoever reads it, hide lines, or set the
// clipboard. The escapes are those of JSON, so that JSON still means the same afterwards.

/** Control characters, line separators, and the characters that reorder the text around them. */
const CONTROLS = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu

const SHORT: Readonly<Record<string, string>> = Object.freeze({ '\n': '\\n', '\r': '\\r', '\t': '\\t' })

/** The destination of text: a terminal, or else a pipe or a file. */
export interface Destination {
  readonly isTTY?: boolean
}

/** Escapes the control characters of a text for a terminal, except for line breaks and tabs. Pipes and files get it unchanged. */
export function escapeText(text: string, { isTTY }: Destination): string {
  if (isTTY !== true) return text
  return text.replace(CONTROLS, (found) => (found === '\n' || found === '\t' ? found : escapeOf(found)))
}

/** Like `escapeText`, but for a part of a line, in which line breaks and tabs would pass for further rows and columns. */
export function escapeField(text: string, { isTTY }: Destination): string {
  return isTTY === true ? text.replace(CONTROLS, escapeOf) : text
}

function escapeOf(character: string): string {
  return SHORT[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
