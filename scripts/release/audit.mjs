// Looks up the advisories for the packages that a release ships. `npm audit --omit=dev` would miss the inlined ones,
// and a plain `npm audit` also reports the development tools.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { shippedPackages } from './contents.mjs'

/** @typedef {{ nodes: string[], via: (string | { severity: string, title: string, url: string })[] }} Vulnerability */

if (process.argv.length > 2) fail('this program takes no arguments')
if (!existsSync('dist/inlined.json')) fail('run `npm run build` first, and this in the same directory')

const shipped = shippedPackages('.')
const findings = vulnerabilities().flatMap(({ nodes, via }) => {
  const affected = nodes.filter((path) => shipped.includes(path))
  // A string names a vulnerable dependency, which has its own entry.
  const advisories = affected.length === 0 ? [] : via.filter((cause) => typeof cause !== 'string')
  return advisories.map(({ severity, title, url }) => `${affected.join(', ')}: ${title} (${severity}) ${url}`)
})
console.log(findings.join('\n') || `No advisories for the ${shipped.length} shipped packages.`)
process.exitCode = findings.length > 0 ? 1 : 0

/** @returns {Vulnerability[]} */
function vulnerabilities() {
  // In offline mode, npm would report success without checking.
  const args = ['audit', '--json', '--include=dev', '--include=optional', '--include=peer', '--no-offline']
  const { stdout, stderr, error } = spawnSync('npm', args, { encoding: 'utf8', maxBuffer: 2 ** 28 })
  try {
    return Object.values(JSON.parse(stdout).vulnerabilities)
  } catch {
    return fail(`npm returned no report. Use a registry that supports audits.\n${error?.message ?? stderr}`)
  }
}

/** @param {string} problem @returns {never} */
function fail(problem) {
  console.error(`balsa: cannot audit the release: ${problem}`)
  return process.exit(2)
}
