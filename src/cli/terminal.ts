import Table from 'cli-table3'
import type { CliContext } from './context.ts'
import { escapeField } from './escape.ts'

/** Escapes and colours a part of a line for a terminal. Pipes and files get it unchanged. */
export interface Colours {
  plain(text: string): string
  good(text: string): string
  bad(text: string): string
  strong(text: string): string
}

/** Uses colours only on a terminal, and not if NO_COLOR is set (https://no-color.org). */
export function colours(context: Pick<CliContext, 'stdout' | 'env'>): Colours {
  const wanted = context.stdout.isTTY === true && (context.env.NO_COLOR ?? '') === ''
  const plain = (text: string) => escapeField(text, context.stdout)
  const paint = (code: number) => (text: string) =>
    wanted ? `\u001b[${code}m${plain(text)}\u001b[0m` : plain(text)
  return { plain, good: paint(32), bad: paint(31), strong: paint(1) }
}

/** No colours, and no escapes. */
export const UNPAINTED: Colours = Object.freeze({ plain: String, good: String, bad: String, strong: String })

/** The text of a cell in a table, with or without a colour. */
export type Cell = string | { readonly text: string; readonly colour: keyof Colours }

/**
 * Draws a table for people.
 * @param numeric the right-aligned columns
 */
export function drawTable(
  head: readonly string[],
  rows: readonly (readonly Cell[])[],
  paint: Colours,
  numeric: ReadonlySet<string> = new Set(),
): string {
  const table = new Table({
    head: head.map((title) => paint.strong(title)),
    colAligns: head.map((title) => (numeric.has(title) ? 'right' : 'left')),
    // Turns off the package's own colours, which it would write to files, too.
    style: { head: [], border: [] },
  })
  const painted = (cell: Cell) =>
    typeof cell === 'string' ? paint.plain(cell) : paint[cell.colour](cell.text)
  table.push(...rows.map((cells) => cells.map(painted)))
  return table.toString()
}

/** Breaks a text into lines between its words, and indents all but the first. A command in back-ticks stays whole, to be copied. */
export function wrap(text: string, width: number): string[] {
  const [first = '', ...words] = text.match(/(?:`[^`]*`|[^ ])+/g) ?? []
  const lines = [first]
  for (const word of words) {
    const fits = lines.at(-1)!.length + 1 + word.length <= width
    lines.push(fits ? `${lines.pop()} ${word}` : `  ${word}`)
  }
  return lines
}
