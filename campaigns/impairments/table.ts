import { markdownTable } from '../../bench/all/page.ts'
import type { System } from '../../bench/failover/systems.ts'
import type { Via } from './entrances.ts'
import { type ImpairmentName, IMPAIRMENTS } from './impairments.ts'
import type { Measurement } from './probes.ts'
import type { Role } from './scene.ts'

const OWN_BOUND_MS = 12_000
const BALANCED_BOUND_MS = 15_000
const BEYOND_KEEPALIVE_MS = 15_000

/** The longest wait that each client may see. A keepalive is the time before a ping, plus the ping's timeout. */
const BOUNDS_MS = Object.freeze({
  calls: OWN_BOUND_MS,
  watches: OWN_BOUND_MS,
  waiters: OWN_BOUND_MS,
  commands: OWN_BOUND_MS,
  status: OWN_BOUND_MS,
  python: OWN_BOUND_MS,
  // Its keepalive alone takes up to 11.5 s, because grpc-go pings at most every ten.
  go: 15_000,
  'grpc-js': OWN_BOUND_MS,
  'etcd-go': 12_000 + BEYOND_KEEPALIVE_MS,
})

export type ClientName = keyof typeof BOUNDS_MS
export const CLIENTS = Object.freeze(Object.keys(BOUNDS_MS) as ClientName[])
export const ROLES: readonly Role[] = Object.freeze(['leader', 'follower', 'replica'])

/**
 * The clients behind each balancer. They share a cluster, so those with fixed keys appear once. Other gRPC clients
 * need health checks: see docs/proxies.md.
 */
const CLIENTS_VIA: Readonly<Record<Via, readonly ClientName[]>> = {
  direct: CLIENTS,
  tcp: ['calls', 'watches', 'waiters', 'commands', 'status'],
  nginx: ['calls', 'watches', 'waiters'],
  haproxy: ['calls', 'watches', 'waiters', 'grpc-js', 'etcd-go'],
}

export interface Column {
  readonly client: ClientName
  readonly via: Via
}

export interface Row {
  readonly system: System
  readonly impairment: ImpairmentName
  readonly role: Role
  /** Either all are direct, or none is. */
  readonly columns: readonly Column[]
}

export interface Cell extends Column {
  readonly measurements: readonly Measurement[]
}

export interface Outcome {
  readonly row: Row
  /** Undefined if the row could not be set up. */
  readonly cells: readonly Cell[] | undefined
}

export function boundOf({ client, via }: Column): number {
  return via === 'direct' ? BOUNDS_MS[client] : Math.max(BOUNDS_MS[client], BALANCED_BOUND_MS)
}

export function isBalanced({ columns }: Row): boolean {
  return columns.some(({ via }) => via !== 'direct')
}

export function appliesTo(system: System, impairment: ImpairmentName, { client, via }: Column): boolean {
  if (system === 'etcd') return client === 'etcd-go' && via === 'direct'
  if (client === 'status' && IMPAIRMENTS[impairment].cause === undefined) return false
  return CLIENTS_VIA[via].includes(client)
}

export function whyInapplicable(row: Row): string | undefined {
  const { system, impairment, role } = row
  const { cause, needsBalancers } = IMPAIRMENTS[impairment]
  if (needsBalancers && !isBalanced(row)) return 'Unplugging and restarts run only through balancers.'
  if (isBalanced(row) && role === 'replica') return 'The balancers have only the three voters.'
  if (cause === undefined && role !== 'leader') return 'Restarts affect all roles, and run as the leader.'
  if (impairment === 'snapshot' && role === 'leader') return 'A leader receives no snapshot.'
  if (system === 'etcd' && role === 'replica')
    return 'etcd has no read replicas: its learners refuse most calls.'
  return undefined
}

export function labelOf({ impairment, role }: Row): string {
  return `${impairment}, ${role}`
}

function nameOf({ client, via }: Column): string {
  return via === 'direct' ? client : `${client} via ${via}`
}

/** One line for each call that failed or exceeded its bound. */
export function violationsOf(cell: Cell): string[] {
  const client = nameOf(cell)
  return cell.measurements.flatMap((measurement) => {
    const { name, ms, error } = measurement
    if (error !== undefined) return `${client}: ${name}: ${error.trim().replaceAll('\n', ' ')}`
    const bound = boundOf(cell)
    return ms > bound
      ? `${client}: ${name}: waited ${secondsOf(measurement)} s; the bound is ${bound / 1000} s`
      : []
  })
}

/** etcd is only measured. */
export function hasPassed({ row, cells }: Outcome): boolean {
  return cells !== undefined && (row.system === 'etcd' || cells.flatMap(violationsOf).length === 0)
}

export function tableOf(outcomes: readonly Outcome[]): string {
  const [head, ...rows] = gridOf(outcomes)
  return markdownTable(head!, rows)
}

/** A row of headings, and then the longest wait in each cell. Violations are bold. */
export function gridOf(outcomes: readonly Outcome[]): string[][] {
  const columns = new Set<string>()
  const lines = new Map<string, Map<string, string>>()
  for (const { row, cells } of outcomes) {
    const line = lines.get(labelOf(row)) ?? new Map<string, string>()
    lines.set(labelOf(row), line)
    for (const client of row.columns.map(nameOf)) {
      const column = row.system === 'etcd' ? `${client} on etcd` : client
      const cell = cells?.find((each) => nameOf(each) === client)
      columns.add(column)
      line.set(column, cell === undefined ? '**not run**' : textOf(cell))
    }
  }
  return [
    ['Longest wait (s)', ...columns],
    ...[...lines].map(([label, line]) => [label, ...[...columns].map((column) => line.get(column) ?? 'n/a')]),
  ]
}

function textOf(cell: Cell): string {
  if (cell.measurements.some(({ error }) => error !== undefined)) return '**error**'
  const longest = cell.measurements.reduce((a, b) => (b.ms > a.ms ? b : a))
  return violationsOf(cell).length > 0 ? `**${secondsOf(longest)}**` : (longest.ms / 1000).toFixed(1)
}

function secondsOf({ ms, isUnfinished }: Measurement): string {
  return isUnfinished ? `> ${Math.floor(ms / 1000)}` : (ms / 1000).toFixed(1)
}
