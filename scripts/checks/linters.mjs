// Lints the files in Go, Python and shell. `npm run verify` does that for TypeScript and JavaScript.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import { filesOf } from './change.mjs'
import { ROOT } from './needs.mjs'

/** These predate their linters. Add no file. */
const EXEMPT = [
  '.ci/docker',
  'docker/ready.sh',
  'examples/python/job.py',
  'scripts/release/launcher.sh',
  ...['build', 'check', 'common', 'down', 'install', 'load', 'machine', 'pack', 'up'].map(
    (name) => `campaigns/kubernetes/lab/${name}.sh`,
  ),
]

/** `go vet` compiles a package, and these need generated code or all of etcd. Their checks build them. */
const NOT_VETTED = [
  'campaigns/robustness/checker',
  'examples/go/cluster',
  'examples/go/counter',
  'examples/go/job',
]

const files = filesOf(ROOT).filter((file) => !EXEMPT.includes(file) && existsSync(join(ROOT, file)))
const matching = (/** @type {RegExp} */ pattern) => files.filter((file) => pattern.test(file))
const packages = [...new Set(matching(/\.go$/).map((file) => posix.dirname(file)))].filter(
  (dir) => !NOT_VETTED.includes(dir),
)

const results = [
  lint('shellcheck', matching(/\.sh$|^\.ci\//)),
  lint('ruff', ['check', '--quiet', '--no-cache', ...matching(/\.py$/)]),
  lint('gofmt', ['-d', ...matching(/\.go$/)]),
  ...packages.map((dir) => lint('go', ['vet', '.'], dir)),
]
const countOf = (/** @type {string} */ kind) => `${results.filter((it) => it === kind).length} ${kind}`
console.log(['passed', 'failed', 'skipped'].map(countOf).join(', '))
process.exitCode = results.includes('failed') ? 1 : 0

/** @type {(program: string, args: string[], dir?: string) => 'passed' | 'failed' | 'skipped'} */
function lint(program, args, dir = '.') {
  const { error, status, stdout, stderr } = spawnSync(program, args, {
    cwd: join(ROOT, dir),
    encoding: 'utf8',
  })
  if (error !== undefined) {
    console.log(`SKIP ${program}: ${error.message}`)
    return 'skipped'
  }
  // Older versions of gofmt exit with 0 when they print a difference.
  const hasPassed = status === 0 && stdout === ''
  console.log(hasPassed ? `✔ ${program} in ${dir}` : `${stdout}${stderr}failed: ${program} in ${dir}`)
  return hasPassed ? 'passed' : 'failed'
}
