import type { ClusterStatus, NodeStatus } from '../client/status.ts'
import { conditionOf, problemsOf } from '../overview.ts'
import { withoutErrno } from './plain-errors.ts'
import type { Cell } from './terminal.ts'

/** A column of a table, with a cell for each node. */
export interface Column {
  readonly title: string
  readonly cells: readonly Cell[]
}

/** The left-aligned columns. All others have numbers. */
const TEXTS: ReadonlySet<string> = new Set(['', 'node', 'role', 'address', 'health', 'version', 'space'])

/** Makes a column for each title. What a node has not told is a dash. */
export function columnsOf(
  nodes: readonly NodeStatus[],
  titles: Record<string, (node: NodeStatus) => Cell | number | null>,
): Column[] {
  return Object.entries(titles).map(([title, cellOf]) => ({
    title,
    cells: nodes.map(cellOf).map((cell) => (typeof cell === 'number' ? `${cell}` : (cell ?? '-'))),
  }))
}

/** True if this column is right-aligned. */
export function isNumeric(title: string): boolean {
  return !TEXTS.has(title)
}

/** A node's health in a word or two, and in colour. */
export function healthCell(node: NodeStatus): Cell {
  return { text: conditionOf(node), colour: node.health === 'serving' ? 'good' : 'bad' }
}

/** A line for each problem of the cluster. */
export function problemLines(status: ClusterStatus): string[] {
  return problemsOf(status).map(({ node, message }) => withoutErrno(node ? `${node}: ${message}` : message))
}
