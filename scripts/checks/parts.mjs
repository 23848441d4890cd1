// Narrows checks to the parts that concern a change.
import { spawnSync } from 'node:child_process'
import { SLOW_SUFFIX } from '../lib/suites.mjs'
import { RUN_TYPESCRIPT } from '../lib/typescript.mjs'
import { countOf } from './change.mjs'
import { ROOT } from './needs.mjs'
import { isTest, Subjects } from './subjects.mjs'
import { findCheck, SLOW } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */

/** With more files, a part saves little, and its command could be too long for the shell. */
const MAX_FILES = 500

/**
 * The checks that are quick enough to run before each commit.
 *
 * @param {readonly string[]} files relative to the root; they need not exist
 * @returns {Check[]}
 */
export function firstTierOf(files) {
  const subjects = new Subjects(ROOT)
  const tests = [...new Set(files.flatMap((file) => subjects.testsOf(file)))].sort()
  const slow = tests.filter((file) => file.endsWith(SLOW_SUFFIX))
  const quick = tests.filter((file) => !slow.includes(file))
  // A helper, such as the simulator, is part of too many mutants' catchers.
  const direct = files.filter((file) => isTest(file) || /^(src|campaigns\/mutants\/table)\//.test(file))
  return [
    ...partOf('verify', ['--'], files, countOf(files, 'file')),
    ...partOf('test', ['--'], quick, countOf(quick, 'test file')),
    ...partOf('slow', [], slow, countOf(slow, 'test file'), SLOW),
    ...mutantsOf(direct),
  ]
}

/**
 * @param {readonly string[]} files
 * @returns {Check[]} the check of the mutants that depend on these files, or nothing if none does
 */
export function mutantsOf(files) {
  if (files.length === 0) return []
  const args = [...RUN_TYPESCRIPT, 'campaigns/mutants/main.ts', '--list', '--changed', ...files]
  const { status, stdout } = spawnSync(process.execPath, args, {
    cwd: ROOT,
    encoding: 'utf8',
    timeout: 60_000,
  })
  // The list needs packages, which a fresh clone lacks. The check itself reports any other problem.
  if (status !== 0) return partOf('mutants', ['--changed'], files, "the change's mutants, if any")
  const mutants = stdout.split('\n').filter(Boolean)
  return mutants.length === 0 ? [] : partOf('mutants', ['--changed'], files, countOf(mutants, 'mutant'))
}

/** @type {(name: string, flags: string[], files: readonly string[], part: string, command?: string) => Check[]} */
function partOf(name, flags, files, part, command) {
  const whole = /** @type {Check} */ (findCheck(name))
  if (files.length === 0) return []
  if (files.length > MAX_FILES) return [whole]
  return [
    { ...whole, part, command: [command ?? whole.command, ...flags, ...files.map(toArgument)].join(' ') },
  ]
}

/** @param {string} file */
function toArgument(file) {
  const path = file.startsWith('-') ? `./${file}` : file
  return /^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`
}
