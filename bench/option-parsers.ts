import { InvalidArgumentError, Option } from 'commander'

/**
 * Parses a non-negative integer for commander.
 * @throws InvalidArgumentError
 */
export function wholeNumber(text: string): number {
  const value = Number(text)
  if (text.trim() === '' || !Number.isSafeInteger(value) || value < 0) {
    throw new InvalidArgumentError('Expected a non-negative integer.')
  }
  return value
}

/** Returns a commander parser that accepts one of `choices`. */
export function oneOf<T extends string>(choices: readonly T[]): (text: string) => T {
  return (text) => {
    const found = choices.find((choice) => choice === text)
    if (found === undefined) throw new InvalidArgumentError(`Allowed choices are ${choices.join(', ')}.`)
    return found
  }
}

/** Returns a commander parser for a comma-separated list, using `parse` for each item. */
export function listOf<T>(parse: (text: string) => T): (text: string) => T[] {
  return (text) => text.split(',').map((item) => parse(item.trim()))
}

/** An option that takes a list of these choices, and defaults to all of them. */
export function selection(name: string, choices: readonly string[]): Option {
  return new Option(`--${name} <list>`, `any of ${choices.join(', ')}`)
    .argParser(listOf(oneOf(choices)))
    .default(choices, 'all')
}
