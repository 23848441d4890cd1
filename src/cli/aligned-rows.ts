import type { Colors } from './terminal.ts'

/** A longer cell does not widen its column, so that one long name does not push all other rows off the screen. */
const MAX_WIDTH = 48

/**
 * Aligns rows without borders. Unlike `formatTable`, it stays fast with thousands of rows, and leaves one line per row
 * for grep and sort.
 *
 * @param numeric the right-aligned columns
 */
export function formatColumns(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  paint: Colors,
  numeric: ReadonlySet<string>,
): string {
  const lines = [head, ...rows.map((cells) => cells.map((cell) => paint.plain(cell)))]
  const widths = head.map((_, i) =>
    lines.reduce((width, cells) => Math.max(width, Math.min(cells[i]!.length, MAX_WIDTH)), 0),
  )
  const pad = (cell: string, i: number): string => {
    if (numeric.has(head[i]!)) return cell.padStart(widths[i]!)
    return i === head.length - 1 ? cell : cell.padEnd(widths[i]!)
  }
  const aligned = lines.map((cells) => cells.map(pad).join('  '))
  return [paint.strong(aligned[0]!), ...aligned.slice(1)].join('\n')
}
