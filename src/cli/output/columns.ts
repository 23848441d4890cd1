import { escapeLine } from './escape.ts'
import type { Cell, Colors } from './terminal.ts'

/** A column of a borderless table. */
export interface FittedColumn {
  readonly title: string
  readonly cells: readonly Cell[]
  readonly isNumeric?: boolean
  /** How far its cells may be shortened in 80 columns, and in proportion in more. Default: not at all. */
  readonly minWidth?: number
  /** Columns with a higher rank are dropped first, and of equal ones the last. Default: 0. */
  readonly rank?: number
}

const GAP = '  '

/**
 * Draws as many columns as fit into `width`. It has no borders, because they would take up the space of two columns.
 * Control characters are escaped in pipes too, where a newline in a cell would forge a row.
 */
export function fitColumns(columns: readonly FittedColumn[], width: number, paint: Colors): string[] {
  const all = columns.map(({ title, cells, isNumeric = false, minWidth = Infinity, rank = 0 }) => {
    const escaped = [{ text: title, color: 'strong' } as const, ...cells].map((cell) => {
      const { text, color } = typeof cell === 'string' ? ({ text: cell, color: 'plain' } as const) : cell
      return { text: escapeLine(text), color }
    })
    const fullWidth = escaped.reduce((max, { text }) => Math.max(max, widthOf(text)), 0)
    const shortWidth = Math.floor(minWidth * Math.max(1, width / 80))
    return { cells: escaped, isNumeric, rank, fullWidth, width: Math.min(shortWidth, fullWidth) }
  })
  let free = width + GAP.length
  const kept = new Set<(typeof all)[number]>()
  for (const column of all.toSorted((a, b) => a.rank - b.rank)) {
    if (kept.size > 0 && GAP.length + column.width > free) break
    free -= GAP.length + column.width
    kept.add(column)
  }
  const shown = all.filter((column) => kept.has(column))
  // Those that need the least go first, so that what they leave is shared by the others.
  const byNeed = shown.toSorted((a, b) => a.fullWidth - a.width - (b.fullWidth - b.width))
  for (const [i, column] of byNeed.entries()) {
    const extra = Math.min(
      column.fullWidth - column.width,
      Math.max(0, Math.floor(free / (shown.length - i))),
    )
    column.width += extra
    free -= extra
  }
  const painted = shown.map((column) =>
    column.cells.map(({ text, color }) => {
      const short = shorten(text, column.width)
      const padding = ' '.repeat(column.width - widthOf(short))
      return column.isNumeric ? padding + paint[color](short) : paint[color](short) + padding
    }),
  )
  return painted[0]!.map((_, row) =>
    painted
      .map((cells) => cells[row])
      .join(GAP)
      .trimEnd(),
  )
}

/**
 * Draws a table with all its columns, however wide.
 * @param numeric the right-aligned columns
 */
export function formatTable(
  head: readonly string[],
  rows: readonly (readonly Cell[])[],
  paint: Colors,
  numeric: ReadonlySet<string> = new Set(),
): string {
  const columns = head.map((title, i) => ({
    title,
    isNumeric: numeric.has(title),
    cells: rows.map((cells) => cells[i] ?? ''),
  }))
  return fitColumns(columns, Infinity, paint).join('\n')
}

/** Removes the middle, because names and keys tend to differ at both ends. */
function shorten(text: string, width: number): string {
  if (widthOf(text) <= width) return text
  const characters = charactersOf(text)
  const take = (from: readonly string[], room: number) => from.filter((each) => (room -= cellsOf(each)) >= 0)
  const end = take(characters.toReversed(), Math.floor(width / 3))
    .reverse()
    .join('')
  return `${take(characters, width - 1 - widthOf(end)).join('')}…${end}`
}

/** East Asian scripts, full-width forms and emoji, which take two cells of a terminal. */
const WIDE =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff01-\uff60\u{20000}-\u{3fffd}\p{Emoji_Presentation}]|\ufe0f/u

function widthOf(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length
  return charactersOf(text).reduce((sum, character) => sum + cellsOf(character), 0)
}

function cellsOf(character: string): number {
  return WIDE.test(character) ? 2 : 1
}

function charactersOf(text: string): string[] {
  return Array.from(new Intl.Segmenter().segment(text), ({ segment }) => segment)
}
