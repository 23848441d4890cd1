import { styleText } from 'node:util'

export type Color = 'bold' | 'dim' | 'green' | 'yellow' | 'cyan' | 'inverse'

/** Applies a color to text, or returns it unchanged. */
export type Paint = (color: Color, text: string) => string

/** Colors text for a terminal. */
export const paint: Paint = (color, text) => styleText(color, text, { validateStream: false })

/** Leaves text unchanged, for any other output. */
export const plain: Paint = (_color, text) => text

/** Wraps text at word boundaries to at most `width` characters. Continuation lines start with `indent`. */
export function wrap(text: string, width: number, indent = ''): string[] {
  const lines: string[] = []
  let line = ''
  let empty = true
  for (const word of text.split(' ')) {
    let rest = word
    if (!empty && line.length + 1 + rest.length > width) {
      lines.push(line)
      line = indent
      empty = true
    }
    // Break a word that is too long for any line.
    while (line.length + rest.length > width && line.length < width) {
      const room = width - line.length
      if (!empty) break
      lines.push(line + rest.slice(0, room))
      rest = rest.slice(room)
      line = indent
    }
    line = empty ? line + rest : `${line} ${rest}`
    empty = false
  }
  return [...lines, line]
}

/** Pads text with spaces, or truncates it with an ellipsis, to exactly `width` characters. */
export function fit(text: string, width: number): string {
  return text.length > width ? `${text.slice(0, width - 1)}…` : text.padEnd(width)
}
