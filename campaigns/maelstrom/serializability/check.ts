import { cycleAnomalies } from './cycles.ts'
import { dependenciesOf } from './dependencies.ts'
import { tell, type Anomaly, type Transaction } from './history.ts'
import { listsOf } from './lists.ts'
import { valueAnomalies } from './values.ts'

/** More anomalies than this are only counted. */
const MOST_TOLD = 5

/**
 * Checks whether transactions on lists are strictly serializable: whether each can have happened at one moment between
 * its call and its return. Returns the reasons why not.
 *
 * The method is that of Elle (Kingsbury and Alvaro, VLDB 2020). A list shows in which order its values were appended. So
 * the reads tell which transaction comes before which, and a cycle proves that there is no order of all of them.
 */
export function anomaliesOf(history: readonly Transaction[]): readonly Anomaly[] {
  const lists = listsOf(history)
  const ofValues = lists.flatMap((list) => [...valueAnomalies(history, list)])
  return [...ofValues, ...cycleAnomalies(history, dependenciesOf(history, lists))]
}

/** Explains anomalies in words, with the transactions that they name. */
export function explain(history: readonly Transaction[], anomalies: readonly Anomaly[]): string {
  const told = anomalies.slice(0, MOST_TOLD).map(({ name, explanation, transactions }) => {
    const each = [...new Set(transactions)].map((place) => `\n  T${place}: ${tell(history[place]!)}`)
    return `${name}: ${explanation}.${each.join('')}`
  })
  const more = anomalies.length - told.length
  return [...told, ...(more > 0 ? [`… and ${more} more`] : [])].join('\n')
}
