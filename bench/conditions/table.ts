import { titleOf } from '../all/comparison.ts'
import { markdownTable } from '../all/page.ts'
import { formatNumber } from '../statistics.ts'

/** The first heading of each part's table. */
const HEADINGS = Object.freeze({
  regions: 'Three regions: median (ms)',
  loss: 'With 1% packet loss (ms)',
  syncs: 'With syncs of 10 ms (ms)',
  wear: 'Per put',
  reconnect: 'All clients reconnect',
  growth: 'Peak (MB)',
})

export type Part = keyof typeof HEADINGS

export const PARTS = Object.freeze(Object.keys(HEADINGS) as Part[])

export interface Figure {
  readonly row: string
  readonly label: string
  readonly value: number
}

export interface PartResult {
  readonly part: Part
  /** In the order of the columns. */
  readonly labels: readonly string[]
  readonly figures: readonly Figure[]
}

export function conditionsTable({ part, labels, figures }: PartResult): string {
  const textOf = (row: string, label: string): string => {
    const found = figures.find((figure) => figure.row === row && figure.label === label)
    return found ? cellOf(found.value) : ''
  }
  const rows = [...new Set(figures.map(({ row }) => row))]
  return markdownTable(
    [HEADINGS[part], ...labels.map(titleOf)],
    rows.map((row) => [row, ...labels.map((label) => textOf(row, label))]),
  )
}

export function cellOf(value: number): string {
  return Number.isInteger(value) ? value.toLocaleString('en-US') : formatNumber(value)
}
