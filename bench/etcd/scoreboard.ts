import { formatNumber, spreadOf, type Spread } from '../statistics.ts'

/** A contestant's results in one row. */
export interface Score extends Spread {
  /** The median divided by that of the first contestant; undefined if that is missing or zero. */
  readonly ratio: number | undefined
}

/** The results of the duel by row and contestant, and warnings about their validity. */
export class Scoreboard {
  readonly #labels: readonly string[]
  readonly #rows = new Map<string, Map<string, number[]>>()
  readonly #warnings: string[] = []

  /** @param labels the contestants; the first is the baseline of the ratios */
  constructor(labels: readonly string[]) {
    this.#labels = labels
  }

  /** Adds values to a cell. NaN means that a value could not be measured. */
  add(row: string, label: string, ...values: number[]): void {
    const cells = this.#rows.get(row) ?? new Map<string, number[]>()
    cells.set(label, [...(cells.get(label) ?? []), ...values.filter(Number.isFinite)])
    this.#rows.set(row, cells)
  }

  /** Adds a note below the table. */
  warn(warning: string): void {
    this.#warnings.push(warning)
  }

  /** Returns the scores by row and contestant, omitting empty cells. */
  toJSON(): { rows: Record<string, Record<string, Score>>; warnings: readonly string[] } {
    const rows: Record<string, Record<string, Score>> = {}
    for (const [row, cells] of this.#rows) {
      const spreads = new Map(
        [...cells].filter(([, all]) => all.length > 0).map(([label, all]) => [label, spreadOf(all)]),
      )
      const baseline = spreads.get(this.#labels[0]!)?.median
      rows[row] = Object.fromEntries(
        [...spreads].map(([label, spread]) => [
          label,
          { ...spread, ratio: baseline ? spread.median / baseline : undefined },
        ]),
      )
    }
    return { rows, warnings: this.#warnings }
  }

  /** Formats a table of the medians, with the ratios in parentheses, followed by the warnings. */
  toMarkdown(): string {
    const { rows, warnings } = this.toJSON()
    const [baseline, ...others] = this.#labels
    const head = ['median', baseline!, ...others.map((label) => `${label} (÷ ${baseline!})`)]
    const body = Object.entries(rows).map(([row, scores]) => [
      row,
      ...this.#labels.map((label) => cellOf(scores[label], label !== baseline)),
    ])
    const widths = head.map((_, i) => Math.max(...[head, ...body].map((cells) => cells[i]!.length)))
    const rule = widths.map((width, i) => (i === 0 ? '-' : ':').padStart(width, '-'))
    const lines = [head, rule, ...body].map((cells) => {
      const padded = cells.map((cell, i) => (i === 0 ? cell.padEnd(widths[i]!) : cell.padStart(widths[i]!)))
      return `| ${padded.join(' | ')} |`
    })
    return [lines.join('\n'), ...warnings.map((warning) => `Warning: ${warning}.`)].join('\n\n')
  }
}

/** Formats a median, optionally followed by its ratio. */
export function cellOf(score: Score | undefined, withRatio: boolean): string {
  if (score === undefined) return 'n/a'
  const ratio = withRatio && score.ratio !== undefined ? ` (${score.ratio.toFixed(2)})` : ''
  return formatNumber(score.median) + ratio
}
