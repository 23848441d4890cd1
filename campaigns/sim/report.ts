import { FEATURES } from './swarm/features.ts'
import type { Totals } from './totals.ts'
import { CHECK_NAMES, excusesOf } from './checks.ts'

/** A one-line progress report. `elapsedMs` is the time since the start. */
export function progressLine(totals: Totals, elapsedMs: number): string {
  const { seeds, simulatedMs, violations, operations, faults } = totals
  const faultCount = [...faults.values()].reduce((sum, count) => sum + count, 0)
  return [
    `${seeds} seeds`,
    `${(seeds / (elapsedMs / 1000)).toFixed(1)}/s`,
    `${Math.round(simulatedMs / 1000)} s simulated (${Math.round(simulatedMs / elapsedMs)}x real time)`,
    `${faultCount} faults of ${faults.size} kinds`,
    ...(totals.recovery.size > 0 ? [] : [`${operations} operations, ${totals.outcomes.get('ok') ?? 0} ok`]),
    `${violations} violations`,
  ].join(' · ')
}

/** A report of all counters. */
export function summary(totals: Totals, elapsedMs: number): string {
  if (totals.recovery.size > 0) return recoverySummary(totals, elapsedMs)
  const { events, realMs, simulatedMs, checks, operations, committed } = totals
  const eventsPerMinute = Math.round((events / realMs) * 60_000)
  const lines = [
    section('clusters by size', totals.nodes),
    section('faults', totals.faults),
    section('operations', totals.outcomes),
    section('requests', totals.requests),
    section('watches', totals.watches),
    section('locks', totals.turns),
    section('fast writes', totals.fastWrites),
    section('seeds with', totals.cleaning),
    section('role transitions', totals.transitions),
    ...traitLines(totals),
    ...(totals.seeds > 1 && totals.pairs.size > 0 ? pairTable(totals.pairs) : []),
    ...checkTable(totals),
    `time: ${(elapsedMs / 1000).toFixed(1)} s real, ${(simulatedMs / 1000).toFixed(0)} s simulated: ` +
      `${(simulatedMs / elapsedMs).toFixed(1)}x real time, ` +
      `${(simulatedMs / realMs).toFixed(1)}x per process`,
    `events: ${events}, ${eventsPerMinute} per minute per process, invariants checked after ${checks} steps`,
    `entries committed: ${committed}, elections won: ${totals.leaders}, ` +
      `seeds with a leader change: ${totals.leaderChanges}, ` +
      `operations per simulated second: ${(operations / (simulatedMs / 1000)).toFixed(1)}`,
  ]
  return lines.join('\n')
}

/** Groups counts named `subject: what` by subject. */
function sectionsOf(all: ReadonlyMap<string, number>): string[] {
  const subjects = new Map<string, Map<string, number>>()
  for (const [name, count] of all) {
    const [subject, what] = name.split(': ') as [string, string]
    subjects.set(subject, (subjects.get(subject) ?? new Map<string, number>()).set(what, count))
  }
  return [...subjects].map(([subject, counts]) => section(subject, counts)).sort()
}

function traitLines({ traits }: Totals): string[] {
  return sectionsOf(traits).map((line) => `seeds with ${line}`)
}

/** A seed counts in both columns if an excuse applies to only a part of the check. */
function checkTable({ checksExcused, checksRun, excuses }: Totals): string[] {
  const row = (name: string, ran: number | string, excused: number | string): string =>
    `${name.padEnd(56)}${String(ran).padStart(6)}${String(excused).padStart(9)}`
  const rows = CHECK_NAMES.filter((check) => checksRun.has(check) || checksExcused.has(check)).flatMap(
    (check) => [
      row(`  ${check}`, checksRun.get(check) ?? 0, checksExcused.get(check) ?? 0),
      ...Object.keys(excusesOf(check)).map((excuse) => row(`      ${excuse}`, '', excuses.get(excuse) ?? 0)),
    ],
  )
  return [row('seeds in which each check', 'ran', 'excused'), ...rows]
}

/** The lower half of a matrix, whose columns are in the order of its rows. */
function pairTable(pairs: ReadonlyMap<string, number>): string[] {
  const rows = FEATURES.map((one, i) => {
    const counts = FEATURES.slice(0, i + 1).map((other) =>
      String(pairs.get(`${one} ${other}`) ?? 0).padStart(5),
    )
    return `  ${one.padEnd(15)}${counts.join('')}`
  })
  return ['seeds with each pair of features (the last column of a row is the feature itself):', ...rows]
}

function recoverySummary(totals: Totals, elapsedMs: number): string {
  const { faults, recovery, simulatedMs, events } = totals
  return [
    section('faults', faults),
    ...sectionsOf(recovery),
    ...traitLines(totals),
    ...checkTable(totals),
    `time: ${(elapsedMs / 1000).toFixed(1)} s real, ${(simulatedMs / 1000).toFixed(0)} s simulated, ${events} events`,
  ].join('\n')
}

/** The line that ends every report. */
export function lastLine({ seeds, histories, violations, recovery }: Totals): string {
  if (recovery.size > 0) return `seeds: ${seeds}, violations: ${violations}`
  return `seeds: ${seeds}, histories: ${histories}, violations: ${violations}`
}

function section(title: string, counts: ReadonlyMap<string, number>): string {
  const sorted = [...counts].sort(([a], [b]) => (a < b ? -1 : 1))
  return `${title}: ${sorted.map(([name, count]) => `${name} ${count}`).join(', ') || 'none'}`
}
