import type { Edge } from './graph.ts'
import type { Transaction } from './history.ts'
import type { List } from './lists.ts'

/**
 * A reason why one transaction comes before another (Adya, 1999). `ww`: it appended to a list before the other did. `wr`:
 * the other read what it had appended. `rw`: it read a list to which the other had not yet appended.
 */
export interface Dependency extends Edge {
  readonly kind: 'ww' | 'wr' | 'rw'
  readonly key: number
  /** The value that the later transaction appended, or read last. */
  readonly value: number
}

/** The writer of a value that was never appended. No transaction has this index. */
const NO_WRITER = -1

/** A history's dependencies: the edges from each transaction to later ones. */
export function dependenciesOf(
  history: readonly Transaction[],
  lists: readonly List[],
): readonly (readonly Dependency[])[] {
  const graph = history.map((): Dependency[] => [])
  const happened = happenedIn(history, lists)
  for (const list of lists) {
    for (const dependency of dependenciesOn(list)) {
      const { from, to } = dependency
      if (from !== to && happened.has(from) && happened.has(to)) graph[from]!.push(dependency)
    }
  }
  return graph
}

/** Transactions that succeeded, and those with an unknown outcome whose writes were read. */
function happenedIn(history: readonly Transaction[], lists: readonly List[]): ReadonlySet<number> {
  const happened = new Set<number>()
  history.forEach(({ outcome }, place) => {
    if (outcome === 'ok') happened.add(place)
  })
  for (const { order, appends } of lists) {
    for (const value of order) {
      const by = appends.get(value)?.by ?? NO_WRITER
      if (history[by]?.outcome === 'unknown') happened.add(by)
    }
  }
  return happened
}

function* dependenciesOn({ key, appends, reads, order }: List): Iterable<Dependency> {
  const writerOf = (value: number): number => appends.get(value)?.by ?? NO_WRITER
  const read = new Set(order)
  // Unread values came after all values that were read, in an unknown order.
  const unread = [...appends.keys()].filter((value) => !read.has(value))
  const valuesAfter = (length: number): readonly number[] =>
    length < order.length ? order.slice(length, length + 1) : unread
  for (const [place, value] of order.entries()) {
    for (const next of valuesAfter(place + 1))
      yield { kind: 'ww', from: writerOf(value), to: writerOf(next), key, value: next }
  }
  for (const { by, list } of reads) {
    const last = list.at(-1)
    // A read in a different order is a separate anomaly.
    if (last !== order[list.length - 1]) continue
    if (last !== undefined) yield { kind: 'wr', from: writerOf(last), to: by, key, value: last }
    for (const next of valuesAfter(list.length))
      yield { kind: 'rw', from: by, to: writerOf(next), key, value: next }
  }
}
