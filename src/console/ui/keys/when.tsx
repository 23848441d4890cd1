import { formatTime, roundPeriod } from '../../../config/times.ts'
import type { Time } from '../../keys/types.ts'

/** The time of a revision, in the browser's time zone. */
export function When({ time }: { time: Time | undefined }) {
  if (time === undefined)
    return <span title="The cluster did not record a time for this revision">time unknown</span>
  const { ms, latestMs } = time
  const shownMs = latestMs === undefined ? ms : roundPeriod(ms, latestMs).endMs
  const title = latestMs === undefined ? formatTime(ms) : `Between ${localTime(ms)} and ${localTime(shownMs)}`
  return (
    <time dateTime={new Date(shownMs).toISOString()} title={title}>
      {latestMs !== undefined && 'about '}
      {localTime(shownMs)}
    </time>
  )
}

/** Formats a time to the second, such as `2026-12-24 10:31:05`. */
export function localTime(ms: number): string {
  return formatTime(ms).replace(/\..*/, '')
}
