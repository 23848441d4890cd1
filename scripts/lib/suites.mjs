// Which test files `npm test` selects.
import { dirname } from 'node:path'

/** Suites that need more than Node.js, or several minutes. Each runs only when a path on the command line names it. */
export const SUITES = [
  'test/browser/',
  'test/docker/',
  'test/cluster/long/',
  'test/packages/',
  'test/installs/',
  'test/example-effects/',
  'test/site/',
  'test/recorded/releases/',
  'examples/',
]

export const SLOW_SUFFIX = '.slow.test.ts'

/**
 * @param {string} file
 * @param {{ paths: string[], slow: boolean, except?: string[] }} options
 */
export function isSelected(file, { paths, slow, except = [] }) {
  if (except.some((path) => file.includes(path))) return false
  const named = paths.map((path) => path.replace(/^\.\//, ''))
  const suite = SUITES.find((directory) => file.startsWith(directory))
  if (suite !== undefined) return named.some((path) => `${path}/`.startsWith(suite) && file.startsWith(path))
  const matches = named.length === 0 || named.some((path) => file.includes(path))
  if (!file.endsWith(SLOW_SUFFIX)) return matches && !slow
  if (slow) return matches
  return named.some((path) => file.startsWith(path) && path.length > dirname(file).length + 1)
}

/** @param {string} file */
export function isInSuite(file) {
  return SUITES.some((directory) => file.startsWith(directory))
}
