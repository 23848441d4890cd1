import { markdownTable } from '../all/page.ts'
import { THIS_CHECKOUT } from '../etcd/contestants.ts'
import { formatNumber } from '../statistics.ts'

/** The first heading of each part's table. */
const HEADINGS = Object.freeze({
  regions: 'Three regions: median (ms)',
  loss: '1% packet loss: median; p90; p99 (ms)',
  syncs: 'Syncs of 10 ms: median; p90 (ms)',
  wear: 'Per put, at the leader; at a follower',
  reconnect: 'All clients reconnect',
  growth: 'Peak in each third of the writes (MB)',
})

export type Part = keyof typeof HEADINGS

export const PARTS = Object.freeze(Object.keys(HEADINGS) as Part[])

export interface Figure {
  readonly row: string
  readonly label: string
  readonly values: readonly number[]
}

export interface PartResult {
  readonly part: Part
  /** In the order of the columns. */
  readonly labels: readonly string[]
  readonly figures: readonly Figure[]
}

export function conditionsTable({ part, labels, figures }: PartResult): string {
  const valuesOf = (row: string, label: string): readonly number[] =>
    figures.find((figure) => figure.row === row && figure.label === label)?.values ?? []
  const rows = [...new Set(figures.map(({ row }) => row))]
  return markdownTable(
    [HEADINGS[part], ...labels.map((label) => (label === THIS_CHECKOUT.label ? 'Balsa' : label))],
    rows.map((row) => [row, ...labels.map((label) => cellOf(valuesOf(row, label)))]),
  )
}

export function cellOf(values: readonly number[]): string {
  const areCounts = values.every(Number.isInteger)
  return values.map((value) => (areCounts ? value.toLocaleString('en-US') : formatNumber(value))).join('; ')
}
