// Finds the test files that are about a file.
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import { isInSuite, SLOW_SUFFIX } from '../lib/suites.mjs'
import { filesOf } from './change.mjs'
import { Imports } from './imports.mjs'
import { matcherOf } from './patterns.mjs'

/** The paths whose tests are not in the matching directory of `test`. The first row that fits counts. */
export const ELSEWHERE = [
  { paths: ['**/*.md', 'docs/', 'examples/'], tests: ['test/docs/'] },
  { paths: ['src/index.ts', 'src/grpc-js.ts'], tests: ['test/client/'] },
  { paths: ['src/node-additions.d.ts'], tests: ['test/scripts/build*'] },
  { paths: ['src/resources/'], tests: ['test/scripts/build*', 'test/cli/start-up*'] },
  {
    paths: ['src/workarounds/'],
    tests: ['test/workarounds/', 'test/docs/workarounds*', 'test/cli/start-up*'],
  },
  { paths: ['src/coordination/'], tests: ['test/client/**/*lock*', 'test/client/**/*once*'] },
  { paths: ['src/storage/'], tests: ['test/storage/', 'test/evidence/data*', 'test/conformance/*store*'] },
  { paths: ['src/transport/'], tests: ['test/transport/', 'test/conformance/*transport*'] },
  { paths: ['src/tools/chaos/'], tests: ['test/chaos/'] },
  { paths: ['src/tools/check/'], tests: ['test/check/'] },
  { paths: ['src/tools/maelstrom/'], tests: ['test/campaigns/maelstrom/'] },
  { paths: ['protos/', 'api/'], tests: ['test/wire/', 'test/scripts/protos*'] },
  { paths: ['.ci/', '.github/', 'package*.json'], tests: ['test/scripts/', 'test/repository*'] },
]

export class Subjects {
  #tests

  /** @param {string} root */
  constructor(root) {
    const imports = new Imports(root)
    this.#tests = filesOf(root)
      .filter((file) => isTest(file) && !isInSuite(file) && existsSync(join(root, file)))
      .map((path) => ({
        path,
        isSlow: path.endsWith(SLOW_SUFFIX),
        uses: new Set([...imports.of(path), ...imports.withHelpers([path])]),
      }))
  }

  /**
   * The quick tests that are in the file's subject or import it, and the subject's slow tests that have its name. If
   * there are none, the slow tests stand in for the quick ones.
   *
   * @param {string} file relative to the root; it need not exist
   */
  testsOf(file) {
    const isInSubject = matcherOf(this.#subjectOf(file))
    const related = this.#tests.filter(({ path, uses }) => uses.has(file) || isInSubject(path))
    const chosen = related.filter(({ path, isSlow }) => !isSlow || stemOf(path) === stemOf(file))
    return (chosen.length > 0 ? chosen : related).map(({ path }) => path)
  }

  /**
   * @param {string} file
   * @returns {string[]} patterns
   */
  #subjectOf(file) {
    if (isTest(file)) return []
    const row = ELSEWHERE.find(({ paths }) => matcherOf(paths)(file))
    if (row !== undefined) return row.tests
    const mirrored = `test/${file.replace(/^(src|test)\//, '')}`
    for (let dir = posix.dirname(mirrored); dir !== 'test' && !isInSuite(`${dir}/`); dir = posix.dirname(dir))
      if (this.#tests.some(({ path }) => path.startsWith(`${dir}/`))) return [`${dir}/`]
    return []
  }
}

/** @param {string} file */
export function isTest(file) {
  return /^test\/.*\.test\.(ts|mjs)$/.test(file)
}

/** @param {string} file */
function stemOf(file) {
  return posix.basename(file).replace(/\..*/, '')
}
