// Finds the checks that cover a file.
import { existsSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { filesOf } from './change.mjs'
import { PATHS } from './paths.mjs'
import { CHECKS } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */

export class Coverage {
  #root
  #checks
  /** @type {Map<string, string[]>} */
  #imports = new Map()

  /** @param {string} root */
  constructor(root) {
    this.#root = root
    const programs = filesOf(root).filter(matcherOf(['test/', 'campaigns/']))
    this.#checks = CHECKS.toSorted((a, b) => a.seconds - b.seconds).map((check) => {
      const isListed = matcherOf(PATHS[check.name] ?? [])
      return { check, isListed, helpers: this.#withImports(programs.filter(isListed)) }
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

  /** @param {readonly string[]} files */
  #withImports(files) {
    const reached = new Set(files)
    // Iterating over a set also visits what is added meanwhile.
    for (const file of reached) for (const imported of this.#importsOf(file)) reached.add(imported)
    return reached
  }

  /**
   * Leaves out `src`, where one import leads to nearly every file.
   *
   * @param {string} file
   */
  #importsOf(file) {
    const known = this.#imports.get(file)
    if (known !== undefined) return known
    const path = join(this.#root, file)
    const text = /\.(ts|mjs)$/.test(file) && existsSync(path) ? readFileSync(path, 'utf8') : ''
    const imports = [...text.matchAll(/(?:from |import[ (]|new URL\()'(\.\.?\/[^']+)'/g)]
      .map(([, specifier = '']) => posix.join(posix.dirname(file), specifier))
      .filter((imported) => !/^(src|dist)\//.test(imported))
    this.#imports.set(file, imports)
    return imports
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
