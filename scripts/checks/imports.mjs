// Finds relative imports by their text, because `npm run check` selects tests before any parser is installed.
import { existsSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'

/** @param {string} file */
export function isCode(file) {
  return /\.([cm]?[jt]s|tsx)$/.test(file)
}

/** All paths are relative to the root. */
export class Imports {
  #root
  /** @type {Map<string, string[]>} */
  #known = new Map()

  /** @param {string} root */
  constructor(root) {
    this.#root = root
  }

  /** @param {string} file */
  of(file) {
    const known = this.#known.get(file)
    if (known !== undefined) return known
    const path = join(this.#root, file)
    const text = isCode(file) && existsSync(path) ? readFileSync(path, 'utf8') : ''
    const imports = [...text.matchAll(/(?:from |import[ (]|new URL\()'(\.\.?\/[^']+)'/g)].map(
      ([, specifier = '']) => posix.join(posix.dirname(file), specifier),
    )
    this.#known.set(file, imports)
    return imports
  }

  /**
   * The files, and all that they import, directly or not. Leaves out `src`, where one import leads to nearly every file.
   *
   * @param {readonly string[]} files
   */
  withHelpers(files) {
    const reached = new Set(files)
    // Iterating over a set also visits what is added meanwhile.
    for (const file of reached)
      for (const imported of this.of(file)) if (!/^(src|dist)\//.test(imported)) reached.add(imported)
    return reached
  }
}
