import { InvalidArgumentError, Option } from 'commander'
import { formatTime, parseTime as parse } from '../../config/times.ts'
import type { CliContext } from '../context.ts'
import { UsageError } from '../failure.ts'
import { warn } from '../mistakes.ts'

export { formatTime } from '../../config/times.ts'

/** Parses an option's time into milliseconds since the epoch. */
export function parseTime(text: string, nowMs = Date.now()): number {
  try {
    return parse(text, nowMs)
  } catch (error) {
    throw error instanceof RangeError ? new InvalidArgumentError(error.message) : error
  }
}

/**
 * An option that takes a time. Its value is in milliseconds since the epoch.
 *
 * @param nowMs shared by the two ends of an interval, so that equal ages give equal times
 */
export function timeOption(flags: string, description: string, nowMs?: number): Option {
  return new Option(
    flags,
    `${description}, such as now, 5m, '2 hours ago', 10:31, '2026-12-24 10:31' or 2026-12-24T10:31Z`,
  ).argParser((text) => parseTime(text, nowMs))
}

/** `--since DATE --until DATE` looks like a whole day. Other equal times may ask for the changes at one instant. */
export async function checkEqualTimes(
  { since, until }: { readonly since?: number; readonly until?: number },
  context: CliContext,
): Promise<void> {
  if (since === undefined || since !== until) return
  const problem = `the interval is empty: --since and --until are both ${formatTime(since)}`
  if (new Date(since).setHours(0, 0, 0, 0) !== since) return await warn(context, problem)
  throw new UsageError(`${problem}. A date means the start of that day, so pass the next date to --until`)
}
