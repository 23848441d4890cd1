import { markdownTable } from '../../bench/all/page.ts'

/** `current` is this checkout. */
export const SYSTEMS = Object.freeze(['current', 'etcd'] as const)
export const FAULTS = Object.freeze(['hung', 'cut-off', 'slow', 'no-majority'] as const)
/** All addresses, only the impaired node, or a load balancer that checks readiness only for new connections. */
export const ENTRANCES = Object.freeze(['all', 'one', 'service'] as const)

/** How long each client waits for a call before it tries again, in milliseconds. */
export const TIMEOUTS_MS = Object.freeze({
  library: 5000,
  'etcd-go': 2000,
  etcd3: 2000,
  'grpc-js': 2000,
  http: 2000,
  'patroni-3': 5000,
  'patroni-4': 5000,
})

export type System = (typeof SYSTEMS)[number]
export type Fault = (typeof FAULTS)[number]
export type Entrance = (typeof ENTRANCES)[number]
export type ClientName = keyof typeof TIMEOUTS_MS
export const CLIENTS = Object.freeze(Object.keys(TIMEOUTS_MS) as ClientName[])

/** A client that can reach a current node does so within this time, plus its own timeout. */
const BOUND_MS = 15_000

/**
 * Three failures in a row, such as two timeouts and the end of a watch, open etcd3's circuit breaker for 5 s. Its watch
 * keeps backing off in the meantime, and with the default settings makes its next attempt after up to this long.
 */
const BLOCKED_WATCH_MS = 20_500

/** The library redials by itself at nearly this rate while there is no leader. */
const MAX_CONNECTIONS_PER_SECOND = 3

export interface Row {
  readonly system: System
  readonly fault: Fault
}

export interface Cell extends Row {
  readonly client: ClientName
  readonly entrance: Entrance
  /** The longest time without a successful write, and the longest delay of a change. */
  readonly waitsMs: Readonly<Record<'write' | 'watch', number>>
  readonly hasLease: boolean
  /** See `BLOCKED_WATCH_MS`. */
  readonly wasWatchBlocked: boolean
  /** Not counted for `all`. */
  readonly connectionsPerSecond: number
}

/** One line for each way in which a cell of this checkout breaks a bound. */
export function violationsOf(cells: readonly Cell[]): string[] {
  return cells
    .filter(({ system }) => system === 'current')
    .flatMap((cell) => brokenBounds(cell).map((problem) => `${labelOf(cell)}: ${problem}`))
}

function brokenBounds(cell: Cell): string[] {
  const { client, connectionsPerSecond, entrance, fault, hasLease } = cell
  const problems = []
  if (connectionsPerSecond > MAX_CONNECTIONS_PER_SECOND)
    problems.push(`${connectionsPerSecond.toFixed(1)} connections per second`)
  if (fault === 'no-majority' || (entrance === 'one' && client !== 'library')) return problems
  for (const [call, ms] of waitsOf(cell))
    if (ms > BOUND_MS + TIMEOUTS_MS[client] + ownPauseOf(cell, call))
      problems.push(`the ${call} waited ${secondsOf(ms)} s`)
  return hasLease ? problems : [...problems, 'the lease was lost']
}

/** How long the client itself may have declined to try, in milliseconds. */
function ownPauseOf({ wasWatchBlocked }: Cell, call: 'write' | 'watch'): number {
  return call === 'watch' && wasWatchBlocked ? BLOCKED_WATCH_MS : 0
}

/** A JSON watch stays at a node that is cut off for a minute, as it would in an outage. */
function waitsOf({ client, fault, waitsMs }: Cell): (readonly ['write' | 'watch', number])[] {
  const calls =
    client === 'http' && fault === 'cut-off' ? (['write'] as const) : (['write', 'watch'] as const)
  return calls.map((call) => [call, waitsMs[call]])
}

export function tableOf(cells: readonly Cell[]): string {
  const systems = SYSTEMS.filter((system) => cells.some((cell) => cell.system === system))
  const textOf = (label: string, system: System): string => {
    const cell = cells.find((each) => each.system === system && labelOf(each) === label)
    if (cell === undefined) return 'n/a'
    return `${secondsOf(cell.waitsMs.write)} / ${secondsOf(cell.waitsMs.watch)}${cell.hasLease ? '' : ', lease lost'}`
  }
  return markdownTable(
    ['Longest wait of a write / a watch (s)', ...systems],
    [...new Set(cells.map(labelOf))].map((label) => [
      label,
      ...systems.map((system) => textOf(label, system)),
    ]),
  )
}

function labelOf({ client, entrance, fault }: Cell): string {
  return `${fault}, ${client} via ${entrance}`
}

function secondsOf(milliseconds: number): string {
  return (milliseconds / 1000).toFixed(1)
}
