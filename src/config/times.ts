// The console runs this file in the browser, and Safari has Temporal only from 27.3 on.
import { durationMs, TIME_UNITS as UNITS } from './duration.ts'

const DAY = /(?<day>\d{4}-\d\d-\d\d|today|yesterday)/
const CLOCK = /(?<hour>[01]?\d|2[0-3]):(?<minute>[0-5]\d)(?::(?<second>[0-5]\d(?:\.\d+)?))?/
const ZONE = /(?<zone>z|utc|(?<zoneHours>[+-](?:0\d|1[0-4]))(?::?(?<zoneMinutes>[0-5]\d))?)/
const TIME = new RegExp(`^(?:${DAY.source}[ t]?)?(?:${CLOCK.source})? ?${ZONE.source}?$`)
/** The marks around an approximate time, which may have been pasted with it. */
const APPROXIMATION = /^~|^about | \(up to \w+ earlier\)$/g
/** A unit of an age that is spelled out. Its first letter is its symbol. */
const UNIT_WORD = /(?<=\d ?)(?:second|sec|minute|min|hour|hr|day|week)s?(?![a-z])/g

/**
 * Parses a human-friendly time into milliseconds since the epoch: `now`, an age (`1h30m`, `2 hours ago`), a time of day
 * (`10:31`, its most recent occurrence), or a date with an optional time (`yesterday 10:31`, `2026-12-24T10:31:05Z`).
 * Defaults to the local time zone. Throws RangeError.
 */
export function parseTime(text: string, nowMs = Date.now()): number {
  const normalized = text.trim().toLowerCase().replace(APPROXIMATION, '')
  const ageMs = ageOf(normalized)
  if (ageMs !== undefined) {
    // Grafana and systemd read M as months. After hours, as in 1H30M, it can only be minutes.
    if (/^[^hH]*\d ?M(?![sSiI])/.test(text))
      throw new RangeError('M could mean minutes or months. Use m for minutes, or d for days.')
    return Math.max(0, nowMs - ageMs)
  }
  const {
    day,
    hour,
    minute = 0,
    second = 0,
    zone,
    zoneHours = '+0',
    zoneMinutes = 0,
  } = TIME.exec(normalized)?.groups ?? {}
  if (day === undefined && hour === undefined) {
    throw new RangeError(
      "Expected an age such as 1h30m or '2 hours ago', or a time such as now, 10:31, 'yesterday 10:31', " +
        "'2026-12-24 10:31:05' or 2026-12-24T10:31Z.",
    )
  }
  if (hour === undefined && /^[+-]/.test(zone ?? '')) {
    throw new RangeError(
      `${zone} could be a time of day or a time zone. Put a space before a time ('${day} 10:31'), and a time before a zone ('${day} 00:00+01:00').`,
    )
  }
  const explicitOffset = Number(zoneHours) * UNITS.h + Number(`${zoneHours[0]}${zoneMinutes}`) * UNITS.m
  const offsetAt = zone === undefined ? localOffset : () => explicitOffset
  const clockMs =
    Number(hour ?? 0) * UNITS.h + Number(minute) * UNITS.m + Math.round(Number(second) * UNITS.s)
  const wallNow = nowMs + offsetAt(nowMs)
  const today = wallNow - (wallNow % UNITS.d)
  if (day === undefined) {
    // In the hour that repeats, a time can have passed although the clock now shows an earlier one.
    const passed = instantsOf(today + clockMs, offsetAt).filter((ms) => ms <= nowMs)
    if (passed.length === 1) return passed[0]!
  }
  const isYesterday = day === undefined ? today + clockMs > wallNow : day === 'yesterday'
  const midnight = day?.includes('-') ? parseDay(day) : today - (isYesterday ? UNITS.d : 0)
  return instantOf(midnight + clockMs, offsetAt)
}

function ageOf(text: string): number | undefined {
  if (text === 'now') return 0
  const amounts = text.replace(/^an?\b/, '1').replace(/ago$/, '')
  return durationMs(amounts.replace(UNIT_WORD, (word) => word[0]!))
}

function parseDay(day: string): number {
  const ms = Date.parse(day)
  // Date treats February 30 as a day in March.
  if (!Number.isNaN(ms) && new Date(ms).toISOString().startsWith(day)) return ms
  throw new RangeError(`${day} is not a valid date. Expected YYYY-MM-DD.`)
}

function offsetsAround(wallMs: number, offsetAt: (ms: number) => number): number[] {
  return [...new Set([offsetAt(wallMs - UNITS.d), offsetAt(wallMs + UNITS.d)])]
}

/** When daylight saving time starts, a wall-clock time may have no instant, and when it ends, it may have two. */
function instantsOf(wallMs: number, offsetAt: (ms: number) => number): number[] {
  return offsetsAround(wallMs, offsetAt)
    .map((offset) => wallMs - offset)
    .filter((ms) => ms + offsetAt(ms) === wallMs)
}

function instantOf(wallMs: number, offsetAt: (ms: number) => number): number {
  const matching = instantsOf(wallMs, offsetAt)
  if (matching.length === 1) return matching[0]!
  throw new RangeError(
    `This time ${matching.length === 0 ? 'was skipped' : 'occurred twice'} because of a clock change. ` +
      `Add the time zone offset: ${offsetsAround(wallMs, offsetAt).map(formatOffset).join(' or ')}.`,
  )
}

/** Formats a time in the local time zone, in a form that `parseTime` accepts: `2026-12-24 10:31:05.120+01:00`. */
export function formatTime(ms: number): string {
  const offset = localOffset(ms)
  return new Date(ms + offset).toISOString().replace('T', ' ').replace('Z', formatOffset(offset))
}

/** An approximate time is shown as the end of its period, rounded up. `unit` suits the period's length. */
export function roundPeriod(
  startMs: number,
  latestMs: number,
): { endMs: number; unit: 'd' | 'h' | 'm' | 's' } {
  const unit = (['d', 'h', 'm'] as const).find((each) => latestMs - startMs >= 2 * UNITS[each]) ?? 's'
  const stepMs = unit === 's' ? UNITS.s : UNITS.m
  const endMs = latestMs - (latestMs % stepMs) + stepMs
  return { endMs, unit }
}

function localOffset(ms: number): number {
  return -new Date(ms).getTimezoneOffset() * UNITS.m
}

function formatOffset(ms: number): string {
  return `${ms < 0 ? '-' : '+'}${new Date(Math.abs(ms)).toISOString().slice(11, 16)}`
}
