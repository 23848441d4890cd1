import { existsSync } from 'node:fs'
import { InvalidArgumentError, Option } from 'commander'
import { durationMs, TIME_UNITS } from '../config/duration.ts'
import { SettingProblem } from '../config/setting-kinds.ts'
import { shellPath } from '../config/shell-path.ts'

/**
 * Creates a parser for an integer option.
 * @param label describes the number in errors, if the option name does not
 */
export function wholeNumber(lowest: number, highest = Infinity, what = ''): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
    if (Number.isSafeInteger(value) && value >= lowest && value <= highest) return value
    const range = highest === Infinity ? `of at least ${lowest}` : `from ${lowest} to ${highest}`
    throw new InvalidArgumentError(`Expected ${what}an integer ${range}.`)
  }
}

/** Parses a positive count. */
export const parseCount = wholeNumber(1)

/** Parses a store revision, such as an entry's modRevision. */
export const parseRevision = wholeNumber(1, Infinity, 'a revision: ')

/**
 * Parses the name of a directory that may need to be created. Shells do not expand the `~` in `--dir=~/balsa`, which
 * would create a directory named `~`. Such a path is accepted only if it already exists.
 */
export function parseDirectory(text: string): string {
  const found = shellPath(text)
  if (found === undefined || existsSync(text)) return text
  throw new InvalidArgumentError(`It ${found.why}. Use ${found.meant}`)
}

/**
 * An option that takes a duration of up to `maxDays`. Its value is in milliseconds.
 * @param minMs 0 or 1
 */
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

/** Parses a duration with a unit, such as `500ms`, `5s` or `12h`, into milliseconds. Throws a SettingProblem. */
function parseDuration(text: string, longestDays = 1, leastMs = 1): number {
  const value = durationMs(text)
  if (value === undefined)
    throw new SettingProblem('Expected a number with a unit, such as 500ms, 5s, 1m, 4m30s, 7d or 2w.')
  if (value < leastMs || value > longestDays * TIME_UNITS.d)
    throw new SettingProblem(`Expected a duration from ${leastMs}ms to ${longestDays}d.`)
  return value
}

/** The maximum `--ttl` of a key, in days. */
export const MAX_TTL_DAYS = 36_500

/** Converts a SettingProblem to commander's own error, which names the option. */
export function checked<T>(parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    if (error instanceof SettingProblem) throw new InvalidArgumentError(error.message)
    throw error
  }
}
