import type { RevisionTime } from '../../client/keys/times.ts'
import { TIME_UNITS } from '../../config/duration.ts'
import { formatTime, roundPeriod } from '../../config/times.ts'
import type { Change } from '../../client/calls/results.ts'

/**
 * Formats the time of a revision so that `--at` accepts it and includes that revision. An approximate time is therefore
 * the end of its period, rounded up: `~2026-12-24 10:36+01:00 (up to 5m earlier)`.
 */
export function formatRevisionTime(time: RevisionTime | undefined): string {
  if (time === undefined) return 'unknown'
  const [startMs, latestMs] = [time.date.getTime(), time.latest.getTime()]
  if (!time.approximate) return formatTime(startMs)
  const { endMs, unit } = roundPeriod(startMs, latestMs)
  const end = formatTime(endMs).replace(unit === 's' ? '.000' : ':00.000', '')
  return `~${end} (up to ${Math.ceil((endMs - startMs) / TIME_UNITS[unit])}${unit} earlier)`
}

/**
 * The fields of a time for `--json`: `time`, which is null if unknown, `approximate` and, if that is true, `latest`.
 *
 * @param name for an object with several times: `created` gives `created`, `createdApproximate` and `createdLatest`
 */
export function jsonRevisionTime(time: RevisionTime | undefined, name?: string): object {
  return {
    [name ?? 'time']: time?.date.toISOString() ?? null,
    [name ? `${name}Approximate` : 'approximate']: time?.approximate ?? false,
    ...(time?.approximate && { [name ? `${name}Latest` : 'latest']: time.latest.toISOString() }),
  }
}

/** Scripts parse the lines of `history` and `watch`, so a pipe gets the time only on request. */
export const LONG_HELP =
  'print the time after the revision; this is the default on a terminal, but not in a pipe or file'

/** The first fields of a line of `history` or `watch`. */
export function formatRevision({ revision, time }: Change, hasTime: boolean): string {
  return hasTime ? `${revision}\t${formatRevisionTime(time)}` : `${revision}`
}
