import { cycleAnomalies } from './cycles.ts'
import { dependenciesOf } from './dependencies.ts'
import { formatTransaction, type Anomaly, type Transaction } from './history.ts'
import { listsOf } from './lists.ts'
import { valueAnomalies } from './values.ts'

/** Further anomalies are only counted. */
const MAX_REPORTED = 5

/**
 * Checks that list transactions are strictly serializable, meaning that each could have taken effect atomically
 * between its call and its return. Returns the anomalies.
 *
 * This is Elle's method (Kingsbury and Alvaro, VLDB 2020). A list shows the order in which its values were appended,
 * so reads reveal which transaction precedes which, and a cycle proves that no total order exists.
 */
export function anomaliesOf(history: readonly Transaction[]): readonly Anomaly[] {
  const lists = listsOf(history)
  const ofValues = lists.flatMap((list) => [...valueAnomalies(history, list)])
  return [...ofValues, ...cycleAnomalies(history, dependenciesOf(history, lists))]
}

/** Describes anomalies and the transactions involved. */
export function explain(history: readonly Transaction[], anomalies: readonly Anomaly[]): string {
  const told = anomalies.slice(0, MAX_REPORTED).map(({ name, explanation, transactions }) => {
    const each = [...new Set(transactions)].map(
      (place) => `\n  T${place}: ${formatTransaction(history[place]!)}`,
    )
    return `${name}: ${explanation}.${each.join('')}`
  })
  const more = anomalies.length - told.length
  return [...told, ...(more > 0 ? [`… and ${more} more`] : [])].join('\n')
}
