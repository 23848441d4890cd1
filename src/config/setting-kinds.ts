import { durationMs } from './duration.ts'
import { GIB, KIB, MIB } from '../common/units.ts'

/** An invalid value for a setting. The message says what is wrong and what to use instead. */
export class SettingProblem extends Error {
  override readonly name = 'SettingProblem'
}

/** Declares a setting. Its flag, environment variable and documentation entry are derived from this. */
export interface Setting<T> {
  /** The value's placeholder in help output. */
  readonly placeholder: string
  readonly description: string
  /** The default, as a description or in command-line syntax. */
  readonly defaultText: string
  /** The default. Undefined if it depends on other settings, or if there is none. */
  readonly defaultValue: T | undefined
  /** Parses a value in command-line syntax. Throws a SettingProblem. */
  readonly parse: (text: string) => T
}

/** A string with no fixed default. `defaultText` describes what is used instead. */
export function text(
  placeholder: string,
  defaultText: string,
  description: string,
  parse: (text: string) => string,
): Setting<string> {
  return { placeholder, description, defaultText, defaultValue: undefined, parse }
}

/** An optional string. */
export function optional(
  placeholder: string,
  defaultText: string,
  description: string,
  parse = notEmpty,
): Setting<string | undefined> {
  return text(placeholder, defaultText, description, parse)
}

/** One of two choices. The first is the default. */
export function oneOf<T extends string>(choices: readonly [T, T], description: string): Setting<T> {
  const [first, second] = choices
  return {
    placeholder: choices.join('|'),
    description,
    defaultText: first,
    defaultValue: first,
    parse(input) {
      const choice = choices.find((each) => each === input)
      if (choice === undefined)
        throw new SettingProblem(`"${input}" is not a valid choice; expected ${first} or ${second}`)
      return choice
    },
  }
}

/** A boolean, written as `on` or `off`. */
export function onOff(value: boolean, description: string): Setting<boolean> {
  const { parse, ...rest } = oneOf(['on', 'off'], description)
  const defaultText = value ? 'on' : 'off'
  return { ...rest, defaultText, defaultValue: value, parse: (input) => parse(input) === 'on' }
}

/** An integer, at least `min` (default 1). */
export function count(value: number, max: number, description: string, min = 1): Setting<number> {
  return wholeNumber('count', '', value, max, description, min)
}

/** A number of milliseconds, at least `min` (default 1). Also accepts a duration with units. */
export function milliseconds(value: number, max: number, description: string, min = 1): Setting<number> {
  return wholeNumber('ms', ' of milliseconds', value, max, description, min)
}

function wholeNumber(
  placeholder: string,
  unit: string,
  value: number,
  max: number,
  description: string,
  min = 1,
): Setting<number> {
  const isTime = placeholder === 'ms'
  return {
    placeholder,
    description,
    defaultText: `${value}`,
    defaultValue: value,
    parse(input) {
      const number = /^\d+$/.test(input.trim()) ? Number(input) : isTime ? durationMs(input) : undefined
      if (number === undefined)
        throw new SettingProblem(
          `"${input}" is not a whole number${unit}${isTime ? ' or a duration such as 4m30s' : ''}`,
        )
      if (number < min || number > max)
        throw new SettingProblem(`${number} is out of range; expected a number${unit} from ${min} to ${max}`)
      return number
    },
  }
}

/** A size in bytes, with an optional unit. */
export function bytes(
  value: number,
  range: readonly [min: number, max: number],
  description: string,
): Setting<number> {
  return {
    placeholder: 'bytes',
    description,
    defaultText: formatBytes(value),
    defaultValue: value,
    parse: (input) => parseBytes(input, ...range),
  }
}

const UNITS: ReadonlyMap<string, number> = new Map([
  ['', 1],
  ['B', 1],
  ['KiB', KIB],
  ['MiB', MIB],
  ['GiB', GIB],
  ['TiB', 1024 * GIB],
])

/** Accepted because progress reports use MB. */
const DECIMAL_UNITS = Object.entries({ kB: 1e3, MB: 1e6, GB: 1e9, TB: 1e12 })

/** Parses a size such as `1.5GiB`. Throws a SettingProblem. */
export function parseBytes(text: string, min: number, max: number): number {
  const [, digits, unit = ''] =
    /^(\d+(?:\.\d+)?|[1-9]\d{0,2}(?:,\d{3})+)\s*([A-Za-z]*)$/.exec(text.trim()) ?? []
  const scale = [...UNITS, ...DECIMAL_UNITS].find(([name]) => name.toLowerCase() === unit.toLowerCase())?.[1]
  if (digits === undefined || scale === undefined || (scale === 1 && digits.includes('.'))) {
    throw new SettingProblem(`"${text}" is not a valid size; use a value such as 1048576, 1MiB or 1.5GiB`)
  }
  const value = Math.round(Number(digits.replaceAll(',', '')) * scale)
  if (value < min || value > max) {
    throw new SettingProblem(
      `${text.trim()} is out of range; expected ${formatBytes(min)} to ${formatBytes(max)}`,
    )
  }
  return value
}

/** Formats a size for `parseBytes`, using the largest exact unit: 1MiB, not 1048576. */
function formatBytes(bytes: number): string {
  const unit = [...UNITS].findLast(([, scale]) => scale > 1 && bytes >= scale && bytes % scale === 0)
  return unit ? `${bytes / unit[1]}${unit[0]}` : `${bytes}`
}

/** Returns the string unchanged. Throws a SettingProblem if it is empty or has leading or trailing whitespace. */
export function notEmpty(input: string): string {
  const trimmed = input.trim()
  if (trimmed === '') throw new SettingProblem('must not be empty')
  if (trimmed !== input) throw new SettingProblem(`"${input}" has leading or trailing whitespace; remove it`)
  return input
}
