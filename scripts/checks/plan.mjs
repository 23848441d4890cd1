// What the gate and `npm run check` have in common before they run: their options, the change, and the share.
import { resolve } from 'node:path'
import { hashOfSources } from '../lib/setup.mjs'
import { findChange, git } from './change.mjs'
import { Coverage } from './coverage.mjs'
import { ROOT } from './needs.mjs'
import { mutantsOf } from './parts.mjs'
import { CHECKS, NAME_WIDTH, secondsOf, sharesOf } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */

export const SHARES = sharesOf(CHECKS)

export const OPTIONS = /** @type {const} */ ({
  base: { type: 'string' },
  list: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
})

export const OPTIONS_HELP = `The change is the PATHs, or else all that differs from the base, whether it is committed or not.

Options:
  --base REF    compare with the merge base of REF and HEAD
                (default: $CHECK_BASE, the upstream branch, origin/HEAD or main)
  --list        print the checks instead of running them`

/**
 * Finds the change and its checks, cheapest first, with lines that explain the choice.
 *
 * @param {string | undefined} base
 * @param {readonly string[]} paths
 * @param {string} cwd what the paths are relative to
 */
export function coverChange(base, paths, cwd) {
  const ciBase = process.env.CHECK_BASE
  const change = findChange(ROOT, { base, ciBase, paths: paths.map((path) => resolve(cwd, path)) })
  const candidates = new Coverage(ROOT).checksFor(change.files)
  /** @type {Map<Check, string[]>} */
  const found = new Map()
  for (const [check, files] of candidates) {
    const [narrowed] = check.name === 'mutants' ? mutantsOf(files) : [check]
    if (narrowed !== undefined && check.gate !== 'never') found.set(narrowed, files)
  }
  const lines = [change.description]
  for (const [{ name, seconds, part }, [first, ...others]] of found) {
    const minutes = String(Math.ceil(seconds / 60)).padStart(2)
    const more = others.length > 0 ? ` and ${others.length} more` : ''
    lines.push(`  ${name.padEnd(NAME_WIDTH)} ${part ?? `${minutes} min  covers ${first}${more}`}`)
  }
  const covered = new Set([...found.values()].flat())
  for (const file of change.files)
    if (!covered.has(file)) lines.push(`  no check covers ${file}; see scripts/checks/paths.mjs`)
  return { change, covering: [...found.keys()], lines }
}

/**
 * The gate's checks, the most important first, because it skips those that no longer fit.
 *
 * @param {readonly Check[]} covering
 * @param {number} share
 */
export function gateOrderOf(covering, share) {
  const simulations = marked('if time')
  // A slow machine has time for only some, so they take turns at going first.
  simulations.push(...simulations.splice(0, share % simulations.length))
  return onceEach([
    ...marked('always'),
    ...simulations.filter((check) => covering.includes(check)),
    ...covering.filter(({ gate }) => gate !== 'change, last'),
    ...simulations,
    ...covering,
    ...(SHARES[share - 1] ?? []),
  ])
}

/** @param {import('./table.mjs').Gate} gate */
export function marked(gate) {
  return CHECKS.filter((check) => check.gate === gate)
}

/**
 * Keeps each check in its first place. A whole check replaces an earlier part of it.
 *
 * @param {readonly Check[]} checks
 */
export function onceEach(checks) {
  return [...new Map(checks.map((check) => [check.name, check])).values()]
}

/** Uses the commit's tree, which a rebase or a merge that changes no file leaves as it is. */
export function shareOfCommit() {
  const hash = git(ROOT, ['rev-parse', 'HEAD^{tree}']) ?? hashOfSources(ROOT)
  return 1 + (parseInt(hash.slice(0, 8), 16) % SHARES.length)
}

/** @param {readonly Check[]} checks */
export function describeOrder(checks) {
  if (checks.length === 0) return 'nothing to run'
  const whole = checks.filter(({ part }) => part === undefined)
  const parts = checks.flatMap(({ part }) => part ?? [])
  const time = whole.length > 0 ? [`in about ${Math.ceil(secondsOf(whole) / 60)} min on two cores`] : []
  const more = parts.length > 0 ? [whole.length > 0 ? `plus ${parts.join(', ')}` : 'each in part'] : []
  return `${['to run', ...time, ...more].join(', ')}: ${namesOf(checks)}`
}

/** @param {readonly Check[]} checks */
export function namesOf(checks) {
  return checks.map(({ name }) => name).join(', ') || 'none'
}

/**
 * Reports a mistake on the command line, and exits.
 *
 * @template T
 * @param {string} usage
 * @param {() => T} plan throws if there is a mistake
 * @returns {T}
 */
export function orExit(usage, plan) {
  try {
    return plan()
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${usage}`)
    process.exit(2)
  }
}
