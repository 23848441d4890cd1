import type { ClusterStatus, NodeStatus } from '../../client/admin/status.ts'
import { conditionOf, problemsOf } from '../../health/problems.ts'
import type { Cell } from './terminal.ts'

/** A table column, with one cell per node. */
export interface Column {
  readonly title: string
  readonly cells: readonly Cell[]
}

/** The left-aligned columns. All others are numeric. */
const TEXT_COLUMNS: ReadonlySet<string> = new Set([
  '',
  'node',
  'role',
  'address',
  'health',
  'version',
  'space',
])

/** Builds a column for each title. A value that a node did not report is shown as a dash. */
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
  return !TEXT_COLUMNS.has(title)
}

/** A node's health as a short, colored label. */
export function healthCell(node: NodeStatus): Cell {
  return { text: conditionOf(node), color: node.health === 'serving' ? 'good' : 'bad' }
}

/** One line for each problem in the cluster. */
export function problemLines(status: ClusterStatus): string[] {
  return problemsOf(status).map(({ node, message }) => (node ? `${node}: ${message}` : message))
}
