import { formatList, type Anomaly, type Transaction } from './history.ts'
import type { List, Read } from './lists.ts'

/** Finds anomalies within one list, independent of other lists. */
export function* valueAnomalies(history: readonly Transaction[], list: List): Iterable<Anomaly> {
  const longest = list.reads.find((read) => read.list.length === list.order.length)
  if (longest === undefined) return
  yield* unexpectedValues(history, list, longest.by)
  yield* wrongReads(list, longest.by)
  yield* lostValues(history, list)
}

/** Finds values in the longest read that are unexpected or out of place. */
function* unexpectedValues(
  history: readonly Transaction[],
  { key, appends, order }: List,
  reader: number,
): Iterable<Anomaly> {
  const seen = new Set<number>()
  for (const [index, value] of order.entries()) {
    const readText = `T${reader} read ${value} in key ${key}`
    const append = appends.get(value)
    if (append === undefined) {
      const explanation = `${readText}, but nobody appended it`
      yield { name: 'value out of nowhere', explanation, transactions: [reader] }
      continue
    }
    const { by, next } = append
    const transactions = [reader, by]
    if (history[by]!.outcome === 'failed')
      yield { name: 'aborted read (G1a)', explanation: `${readText}, but T${by} failed`, transactions }
    if (seen.has(value))
      yield {
        name: 'duplicate value',
        explanation: `${readText} twice, but T${by} appended it once`,
        transactions,
      }
    seen.add(value)
    if (next !== undefined && index + 1 < order.length && order[index + 1] !== next) {
      const explanation = `${readText} and ${order[index + 1]} after it, but T${by} appended ${next} right after it`
      yield { name: 'torn transaction', explanation, transactions }
    }
  }
}

/** Finds reads that are inconsistent with the longest read or with the appends. */
function* wrongReads({ key, reads, appends, order }: List, longest: number): Iterable<Anomaly> {
  const writers = order.map((value) => appends.get(value)?.by)
  for (const { by, list, own } of reads) {
    const split = list.findIndex((value, index) => value !== order[index])
    if (split >= 0) {
      const [one, other] = [`T${by} read ${list[split]}`, `T${longest} read ${order[split]}`]
      const explanation = `as value ${split + 1} of key ${key}, ${one} and ${other}`
      yield { name: 'incompatible orders', explanation, transactions: [by, longest] }
      continue
    }
    const readText = `T${by} read key ${key} as ${formatList(list)}`
    const others = list.length - own.length
    const isOwnRight = list.every((value, index) =>
      index < others ? writers[index] !== by : value === own[index - others],
    )
    if (others < 0 || !isOwnRight) {
      const explanation = `${readText}, after it had appended ${formatList(own)} itself`
      yield { name: 'internal inconsistency', explanation, transactions: [by] }
    }
    const last = appends.get(list.at(-1) ?? NaN)
    if (last?.next !== undefined && last.by !== by) {
      const explanation = `${readText}, but T${last.by} appended ${last.next}, too`
      yield { name: 'intermediate read (G1b)', explanation, transactions: [by, last.by] }
    }
  }
}

/** Finds values that were definitely appended before a read but appear in no read. */
function* lostValues(
  history: readonly Transaction[],
  { key, appends, reads, order }: List,
): Iterable<Anomaly> {
  const callOf = (read: Read): number => history[read.by]!.call
  const last = reads.reduce((latest, read) => (callOf(read) > callOf(latest) ? read : latest))
  const known = new Set(order)
  for (const [value, { by }] of appends) {
    const { outcome, return: end } = history[by]!
    if (known.has(value) || outcome !== 'ok' || end >= callOf(last)) continue
    const explanation = `T${by} had appended ${value} to key ${key} before T${last.by} began, but nobody read it`
    yield { name: 'lost value', explanation, transactions: [by, last.by] }
  }
}
