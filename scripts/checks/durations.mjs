// Writes the durations from the report of a full run into table.mjs.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { ROOT } from './needs.mjs'
import { namesOf, orExit } from './plan.mjs'
import { readReport, statusOf } from './report.mjs'
import { CHECKS, NAME_WIDTH } from './table.mjs'

const USAGE = `Usage: node scripts/checks/durations.mjs [options]

Updates the duration of each check that a full run passed on committed code, with today's command and without skips.
Of several versions of Node.js, the slowest counts.

Options:
  --dir DIR     the directory with the report (default: .cache/checks)
  --slowdown N  divide the times by N, for a machine that is N times slower than the table's (default: 1)`

const TABLE = new URL('table.mjs', import.meta.url)

orExit(USAGE, () => {
  const { values } = parseArgs({
    options: {
      dir: { type: 'string', default: join(ROOT, '.cache', 'checks') },
      slowdown: { type: 'string', default: '1' },
      help: { type: 'boolean', short: 'h' },
    },
  })
  if (values.help) return console.log(USAGE)
  const slowdown = Number(values.slowdown)
  if (!Number.isFinite(slowdown) || slowdown <= 0) throw new Error('--slowdown must be a positive number')
  const report = readReport(values.dir)
  if (report === undefined)
    throw new Error(`there is no report in ${values.dir}; run: npm run campaign -- all`)
  update(report, slowdown)
})

/** @type {(report: import('./report.mjs').Report, slowdown: number) => void} */
function update(report, slowdown) {
  const measured = CHECKS.filter((check) => timesOf(check, report).length > 0)
  if (measured.length === 0) throw new Error('the report has no run that counts')
  let text = readFileSync(TABLE, 'utf8')
  for (const check of measured) {
    const seconds = Math.ceil(Math.max(1, ...timesOf(check, report)) / slowdown)
    const row = `check('${check.name}', ${check.seconds},`
    if (!text.includes(row)) throw new Error(`table.mjs needs a row that starts with ${row}`)
    text = text.replace(row, `check('${check.name}', ${seconds},`)
    console.log(`${check.name.padEnd(NAME_WIDTH)} ${seconds} s, was ${check.seconds} s`)
  }
  writeFileSync(TABLE, text)
  console.log(`not measured: ${namesOf(CHECKS.filter((check) => !measured.includes(check)))}`)
  console.log('To update the documentation: UPDATE_GOLDEN=1 npm test -- test/scripts/checks && npm run fix')
}

/** @type {(check: import('./table.mjs').Check, report: import('./report.mjs').Report) => number[]} */
function timesOf(check, { entries }) {
  return entries
    .filter((entry) => entry.name === check.name && statusOf(entry) === 'passed')
    .filter(({ command }) => command.replace(/(--from|--seed) \d+/, '$1 SEED') === check.command)
    .flatMap(({ result }) => (result === undefined || result.commit.endsWith('-dirty') ? [] : result.seconds))
}
