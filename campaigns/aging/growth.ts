import { markdownTable } from '../../bench/all/page.ts'

/** The second age is this many times the first. */
export const AGE_RATIO = 10

/** What a cost may depend on besides the live data: nothing, or the history, which it outputs or has to read. */
export type Growth = 'constant' | 'history'

/** The factor by which a cost may grow between the ages. Caches and the collector make a larger job dearer per item. */
const MAX_FACTORS: Readonly<Record<Growth, number>> = { constant: 2, history: 1.5 * AGE_RATIO }

export interface Cost {
  readonly name: string
  readonly growth: Growth
  readonly value: number
  /** The increase that is allowed on top, for noise and for buffers that fill up to a limit. */
  readonly slack: number
}

/** One line for each cost that has grown too fast. Both ages must list the same costs in the same order. */
export function violationsOf(young: readonly Cost[], old: readonly Cost[]): string[] {
  return old.flatMap(({ growth, name, slack, value }, i) => {
    const before = young[i]!.value
    const limit = before * MAX_FACTORS[growth] + slack
    return value <= limit
      ? []
      : `${name}: from ${textOf(before)} to ${textOf(value)}, beyond ${textOf(limit)}`
  })
}

export function tableOf(young: readonly Cost[], old: readonly Cost[]): string {
  return markdownTable(
    ['CPU time (ms)', 'May grow with', 'Young', 'Old'],
    old.map(({ growth, name, value }, i) => [
      name,
      growth === 'history' ? 'the history' : '',
      textOf(young[i]!.value),
      textOf(value),
    ]),
  )
}

function textOf(value: number): string {
  return value.toFixed(0)
}
