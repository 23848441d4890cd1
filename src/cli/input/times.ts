import { InvalidArgumentError, Option } from 'commander'
import { parseTime as parse } from '../../config/times.ts'

export { formatTime } from '../../config/times.ts'

/** Parses an option's time into milliseconds since the epoch. */
export function parseTime(text: string, nowMs = Date.now()): number {
  try {
    return parse(text, nowMs)
  } catch (error) {
    throw error instanceof RangeError ? new InvalidArgumentError(error.message) : error
  }
}

/** An option that takes a time. Its value is in milliseconds since the epoch. */
export function timeOption(flags: string, description: string): Option {
  return new Option(
    flags,
    `${description}, such as 5m (ago), 10:31, '2026-12-24 10:31' or 2026-12-24T10:31Z`,
  ).argParser((text) => parseTime(text))
}
