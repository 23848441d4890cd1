// The record of a group or a full run, from which it is also resumed.
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { countsOf } from './step.mjs'

/**
 * @typedef {object} Entry one check
 * @property {string} name
 * @property {string} command with its seed
 * @property {Result} [result] missing until it has run
 */

/** @typedef {import('./step.mjs').Outcome & { commit: string, nodeVersion: string, isSkipAllowed: boolean }} Result */

/** @typedef {{ startedAt: string, seed: number, entries: Entry[] }} Report */

/**
 * @param {Entry} entry
 * @returns {'passed' | 'failed' | 'skipped' | 'skipped on request' | 'not run'}
 */
export function statusOf({ result }) {
  if (result === undefined) return 'not run'
  if (result.failed > 0) return 'failed'
  if (result.skipped === 0) return 'passed'
  return result.isSkipAllowed ? 'skipped on request' : 'skipped'
}

/** @param {Report} report */
export function hasPassed({ entries }) {
  return entries.every((entry) => ['passed', 'skipped on request'].includes(statusOf(entry)))
}

/**
 * True if a run stopped before its end, and its results are still valid.
 *
 * @param {Report} report
 * @param {string} commit as `git describe --dirty` names the tree; empty without git
 */
export function isInterrupted({ entries }, commit) {
  const ran = entries.flatMap(({ result }) => result?.commit || [])
  const isSameTree = !commit.endsWith('-dirty') && ran.length > 0 && ran.every((it) => it === commit)
  return isSameTree && entries.some(({ result }) => result === undefined)
}

/** @param {Report} report */
export function minutesOf({ entries }) {
  return Math.round(entries.reduce((sum, { result }) => sum + (result?.seconds ?? 0), 0) / 60)
}

/**
 * @param {string} dir
 * @returns {Report | undefined}
 */
export function readReport(dir) {
  const file = join(dir, 'report.json')
  if (!existsSync(file)) return undefined
  return /** @type {Report} */ (JSON.parse(readFileSync(file, 'utf8')))
}

/**
 * @param {string} dir
 * @param {Report} report
 */
export function writeReport(dir, report) {
  for (const [name, text] of Object.entries({
    'report.json': JSON.stringify(report, null, 2),
    'report.md': toMarkdown(report),
  })) {
    writeFileSync(join(dir, `${name}.tmp`), `${text}\n`)
    renameSync(join(dir, `${name}.tmp`), join(dir, name))
  }
}

/** @param {Report} report */
export function toMarkdown(report) {
  const { entries, seed, startedAt } = report
  const rows = entries.map((entry) => {
    const { name, command, result } = entry
    const ran = [
      result?.nodeVersion,
      result?.commit,
      statusOf(entry),
      result && countsOf([result]),
      result?.seconds,
    ]
    return `| ${[name, ...ran, `\`${command}\``].join(' | ')} |`
  })
  /** @type {(title: string, kind: 'failures' | 'skips') => string[]} */
  const section = (title, kind) => {
    const lines = entries.flatMap(
      ({ name, result }) => result?.[kind].map((line) => `    ${name}: ${line}`) ?? [],
    )
    return lines.length === 0 ? [] : ['', `## ${title}`, '', ...lines]
  }
  const omitted = entries.filter((entry) => statusOf(entry) === 'skipped on request').length
  const note = omitted === 0 ? '' : `, with ${omitted} of ${entries.length} checks skipped on request`
  return [
    `# Checks: ${hasPassed(report) ? 'passed' : 'not passed'}${note}`,
    '',
    `Started ${startedAt} with seed ${seed}. The checks took ${minutesOf(report)} minutes.`,
    '',
    '| Check | Node.js | Commit | Result | Tests | Seconds | Command |',
    '| --- | --- | --- | --- | --- | --: | --- |',
    ...rows,
    ...section('Failed', 'failures'),
    ...section('Skipped', 'skips'),
  ].join('\n')
}
