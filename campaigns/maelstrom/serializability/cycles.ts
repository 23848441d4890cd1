import type { Dependency } from './dependencies.ts'
import { components, shortestPath, type Graph } from './graph.ts'
import type { Anomaly, Transaction } from './history.ts'

/** Most severe anomalies first: each level allows more kinds of dependency in a cycle than the previous one. */
const LEVELS: readonly (readonly Dependency['kind'][])[] = [['ww'], ['ww', 'wr'], ['ww', 'wr', 'rw']]

/**
 * Finds dependency cycles of the most severe kind present: one shortest cycle per group of mutually dependent
 * transactions.
 */
export function cycleAnomalies(
  history: readonly Transaction[],
  graph: Graph<Dependency>,
): readonly Anomaly[] {
  for (const kinds of LEVELS) {
    const part = graph.map((edges) => edges.filter(({ kind }) => kinds.includes(kind)))
    const groups = components(part).filter(({ length }) => length > 1)
    if (groups.length > 0) return groups.map((group) => cycleIn(part, group))
  }
  return realTimeAnomalies(history, graph)
}

function cycleIn(graph: Graph<Dependency>, group: readonly number[]): Anomaly {
  const cycle = shortestPath(graph, group, (node, start) => node === start)
  return {
    name: nameOf(cycle),
    explanation: cycle.map(reasonOf).join('; '),
    transactions: cycle.map(({ from }) => from),
  }
}

function nameOf(cycle: readonly Dependency[]): string {
  const count = (wanted: Dependency['kind']): number => cycle.filter(({ kind }) => kind === wanted).length
  if (count('rw') > 1) return 'write skew (G2)'
  if (count('rw') === 1) return 'read skew (G-single)'
  return count('wr') > 0 ? 'circular information flow (G1c)' : 'write cycle (G0)'
}

/**
 * Finds a transaction ordered before one that returned before it started. The dependencies must be acyclic.
 *
 * This needs no real-time edges. A cycle with several would have a shortcut with only one: given two pairs in which
 * one transaction ended before the other started, the earliest to end did so before both later ones started.
 */
function realTimeAnomalies(history: readonly Transaction[], graph: Graph<Dependency>): readonly Anomaly[] {
  /** For each transaction, the earliest return among its successors. */
  const earliest: number[] = []
  const late: number[] = []
  // Without cycles, each component is one transaction, and its successors have already been visited.
  for (const node of components(graph).flat()) {
    earliest[node] = Infinity
    for (const { to } of graph[node]!)
      earliest[node] = Math.min(earliest[node], earliest[to]!, history[to]!.return)
    if (earliest[node] < history[node]!.call) late.push(node)
  }
  if (late.length === 0) return []
  const path = shortestPath(graph, late, (node, start) => history[node]!.return < history[start]!.call)
  const [first, last] = [path[0]!.from, path.at(-1)!.to]
  const explanation = `${path.map(reasonOf).join('; ')}; but T${last} returned before T${first} started`
  return [
    { name: 'stale order (real time)', explanation, transactions: [...path.map(({ from }) => from), last] },
  ]
}

function reasonOf({ kind, from, to, key, value }: Dependency): string {
  const reason = {
    ww: `appended to key ${key} before T${to} appended ${value}`,
    wr: `appended ${value} to key ${key}, which T${to} read`,
    rw: `read key ${key} before T${to} appended ${value}`,
  }
  return `T${from} ${reason[kind]}`
}
