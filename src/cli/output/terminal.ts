import { styleText } from 'node:util'
import type { CliContext } from '../context.ts'
import { escapeLine } from './escape.ts'

/** Escapes a field of a message or table, and colors it for a terminal. */
export interface Colors {
  plain(text: string): string
  good(text: string): string
  bad(text: string): string
  strong(text: string): string
}

/** Uses colors only on a terminal, and only if NO_COLOR is not set (https://no-color.org). */
export function createColors(context: Pick<CliContext, 'stdout' | 'env'>): Colors {
  const useColor = context.stdout.isTTY === true && (context.env.NO_COLOR ?? '') === ''
  const plain = escapeLine
  // Node would judge by the stream and the environment of this process, instead of the context's.
  const paint = (style: 'green' | 'red' | 'bold') => (text: string) =>
    useColor ? styleText(style, plain(text), { validateStream: false }) : plain(text)
  return { plain, good: paint('green'), bad: paint('red'), strong: paint('bold') }
}

/** No colors and no escaping. */
export const NO_COLORS: Colors = Object.freeze({ plain: String, good: String, bad: String, strong: String })

/** The text of a table cell, optionally with a color. */
export type Cell = string | { readonly text: string; readonly color: keyof Colors }

/**
 * Wraps text at word boundaries and indents all lines but the first. A command in backticks is never split, so that
 * it can be copied.
 */
export function wrap(text: string, width: number): string[] {
  const [first = '', ...words] = text.match(/(?:`[^`]*`|[^ ])+/g) ?? []
  const lines = [first]
  for (const word of words) {
    const fits = lines.at(-1)!.length + 1 + word.length <= width
    lines.push(fits ? `${lines.pop()} ${word}` : `  ${word}`)
  }
  return lines
}
