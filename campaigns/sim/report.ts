import type { Totals } from './totals.ts'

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

/** Counts named `subject: what` are grouped by subject. */
function recoverySummary({ faults, recovery, simulatedMs, events }: Totals, elapsedMs: number): string {
  const subjects = new Map<string, Map<string, number>>()
  for (const [name, count] of recovery) {
    const [subject, what] = name.split(': ') as [string, string]
    subjects.set(subject, (subjects.get(subject) ?? new Map<string, number>()).set(what, count))
  }
  return [
    section('faults', faults),
    ...[...subjects].map(([subject, counts]) => section(subject, counts)).sort(),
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
