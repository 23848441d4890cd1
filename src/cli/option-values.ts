import { existsSync } from 'node:fs'
import { InvalidArgumentError, Option } from 'commander'
import { durationMs, TIME_UNITS } from '../config/duration.ts'
import { SettingProblem } from '../config/setting-kinds.ts'
import { shellPath } from '../config/shell-path.ts'

/** Makes the reader of an option that takes a whole number. @param what names the number, if the option does not */
export function wholeNumber(lowest: number, highest = Infinity, what = ''): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
    if (Number.isSafeInteger(value) && value >= lowest && value <= highest) return value
    const range = highest === Infinity ? `of at least ${lowest}` : `from ${lowest} to ${highest}`
    throw new InvalidArgumentError(`Expected ${what}an integer ${range}.`)
  }
}

/** Reads a number of things. */
export const parseCount = wholeNumber(1)

/** Reads a revision of the store, such as the modRevision of an entry. */
export const parseRevision = wholeNumber(1, Infinity, 'a revision: ')

/**
 * Reads the name of a directory that may have to be made. Shells do not replace the `~` in `--dir=~/balsa`, so that would make one that is
 * called `~`. If there is one already, it is taken.
 */
export function parseDirectory(text: string): string {
  const found = shellPath(text)
  if (found === undefined || existsSync(text)) return text
  throw new InvalidArgumentError(`It ${found.why}. Use ${found.meant}`)
}

/** An option that takes a duration of at most `longestDays`. Its value is in milliseconds. @param leastMs 0 or 1 */
export function durationOption(flags: string, description: string, longestDays = 1, leastMs = 1): Option {
  return new Option(flags, description).argParser((text) =>
    checked(() => parseDuration(text, longestDays, leastMs)),
  )
}

/** A hidden copy of an option under its name in earlier releases. Both set the same value. */
export function formerName(option: Option, flags: string): Option {
  const { long } = new Option(flags)
  const attributeName = () => option.attributeName()
  return Object.assign(new Option(flags), option, { flags, long, attributeName }).hideHelp()
}

/** Reads a duration with its unit, such as `500ms`, `5s` or `12h`, into milliseconds. Throws a SettingProblem. */
function parseDuration(text: string, longestDays = 1, leastMs = 1): number {
  const value = durationMs(text)
  if (value === undefined)
    throw new SettingProblem('Expected a number with a unit, such as 500ms, 5s, 1m, 4m30s, 7d or 2w.')
  if (value < leastMs || value > longestDays * TIME_UNITS.d)
    throw new SettingProblem(`Expected a duration from ${leastMs}ms to ${longestDays}d.`)
  return value
}

/** The longest `--ttl` of a key, in days. */
export const MAX_TTL_DAYS = 36_500

/** Turns a problem with an option's value into commander's own error, which names the option. */
export function checked<T>(parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    if (error instanceof SettingProblem) throw new InvalidArgumentError(error.message)
    throw error
  }
}
