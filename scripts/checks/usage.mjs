/**
 * Reports a mistake on the command line, and exits.
 *
 * @template T
 * @param {string} usage
 * @param {() => T} parse throws if there is a mistake
 * @returns {T}
 */
export function orExit(usage, parse) {
  try {
    return parse()
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${usage}`)
    process.exit(2)
  }
}
