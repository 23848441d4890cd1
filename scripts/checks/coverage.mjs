// Finds the checks that cover a file.
import { filesOf } from './change.mjs'
import { Imports } from './imports.mjs'
import { PATHS } from './paths.mjs'
import { CHECKS } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */

export class Coverage {
  #checks

  /** @param {string} root */
  constructor(root) {
    const imports = new Imports(root)
    const programs = filesOf(root).filter(matcherOf(['test/', 'campaigns/']))
    this.#checks = CHECKS.toSorted((a, b) => a.seconds - b.seconds).map((check) => {
      const isListed = matcherOf(PATHS[check.name] ?? [])
      return { check, isListed, helpers: imports.withHelpers(programs.filter(isListed)) }
    })
  }

  /**
   * @param {readonly string[]} files relative to the root; they need not exist
   * @returns {Map<Check, string[]>} the checks that cover any of them, cheapest first, each with those that it covers
   */
  checksFor(files) {
    /** @type {Map<Check, string[]>} */
    const found = new Map()
    for (const { check, isListed, helpers } of this.#checks) {
      const covered = files.filter((file) => isListed(file) || helpers.has(file))
      if (covered.length > 0) found.set(check, covered)
    }
    return found
  }
}

/**
 * @param {readonly string[]} patterns as paths.mjs describes them
 * @returns {(file: string) => boolean}
 */
export function matcherOf(patterns) {
  const included = patterns.filter((it) => !it.startsWith('!')).map(toRegExp)
  const excluded = patterns.filter((it) => it.startsWith('!')).map((it) => toRegExp(it.slice(1)))
  return (file) => included.some((it) => it.test(file)) && !excluded.some((it) => it.test(file))
}

/** @param {string} pattern */
function toRegExp(pattern) {
  const path = pattern
    .replaceAll(/[.+?^$|\\()[\]{}]/g, '\\$&')
    .replaceAll(/\*\*\/|\*/g, (wildcard) => (wildcard === '*' ? '[^/]*' : '(.*/)?'))
  const noMarkdown = pattern.endsWith('.md') ? '' : '(?!.*\\.md$)'
  return new RegExp(`^${noMarkdown}${path}${pattern.endsWith('/') ? '' : '$'}`)
}
