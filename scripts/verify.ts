// `npm run verify` only checks, and writes nothing, not even a cache. `npm run fix` (--fix) applies automatic fixes.
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { filesAt } from './checks/change.mjs'
import { isCode } from './checks/imports.mjs'
import { orExit } from './checks/usage.mjs'
import { RUN_TYPESCRIPT } from './lib/typescript.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const modules = join(root, 'node_modules')

const USAGE = `Usage: npm run verify -- [options] [PATH...]

Checks lint, types, formatting and the layers of imports, and that the mutants compile. It changes nothing.
With PATHs, it lints and formats only those, and compiles no mutants.

Options:
  --fix  apply lint and formatting fixes instead, as npm run fix does`

const TSC = join(modules, '@typescript', 'native', 'bin', 'tsc')
const OXLINT = join(modules, 'oxlint', 'bin', 'oxlint')
const PRETTIER = join(modules, 'prettier', 'bin', 'prettier.cjs')
const CRUISER = join(modules, 'dependency-cruiser', 'bin', 'dependency-cruiser.mjs')

/** The directories that have rules for imports. */
const LAYERED = ['src', 'bench', 'campaigns']

type Step = [name: string, argsForNode: string[]]

const IMPORTS: Step = ['imports', [CRUISER, '--output-type=err-long', ...LAYERED]]

const MUTANTS: Step = ['mutants', [...RUN_TYPESCRIPT, 'campaigns/mutants/compile.ts']]

const TYPES: Step[] = [
  ['types', [TSC, '-p', '.']],
  ['types of the console', [TSC, '-p', 'src/console/ui']],
]

const { values, positionals } = orExit(USAGE, () =>
  parseArgs({
    allowPositionals: true,
    options: { fix: { type: 'boolean' }, help: { type: 'boolean', short: 'h' } },
  }),
)
if (values.help) {
  console.log(USAGE)
  process.exit(0)
}
const shouldFix = values.fix === true
// npm runs scripts in the root, and names the caller's directory in INIT_CWD.
const paths = positionals.map((path) => resolve(process.env.INIT_CWD ?? '.', path))
const steps = paths.length === 0 ? allSteps() : stepsFor(orExit(USAGE, () => filesAt(root, paths)))
if (!existsSync(modules)) {
  console.error('Dependencies are not installed. Run `npm ci` or `npm test` first.')
  process.exit(1)
}
let failed = 0
// Checks run two at a time. Fixes write files, so they run one at a time.
await Promise.all(Array.from({ length: shouldFix ? 1 : 2 }, work))
process.exitCode = failed > 0 ? 1 : 0

/** The slowest come first. */
function allSteps(): Step[] {
  if (shouldFix) return [lint(['.']), format(['.'])]
  return [format(['.']), MUTANTS, IMPORTS, lint(['.']), ...TYPES]
}

/** @param files relative to the root; some may have been deleted */
function stepsFor(files: string[]): Step[] {
  const present = files.map((file) => join(root, file)).filter((path) => existsSync(path))
  const code = files.filter(isCode)
  const chosen: Step[] = []
  if (present.some(isCode)) chosen.push(lint(present.filter(isCode)))
  if (present.length > 0) chosen.push(format(present))
  if (shouldFix) return chosen
  if (code.length > 0) chosen.push(...TYPES)
  // Cycles and unreachable files show only in the whole graph.
  if (code.some((file) => LAYERED.some((dir) => file.startsWith(`${dir}/`)))) chosen.push(IMPORTS)
  return chosen
}

function lint(targets: string[]): Step {
  return ['lint', [OXLINT, ...(shouldFix ? ['--fix'] : []), '--no-error-on-unmatched-pattern', ...targets]]
}

function format(targets: string[]): Step {
  return [
    'format',
    [PRETTIER, shouldFix ? '--write' : '--check', '--log-level=warn', '--ignore-unknown', ...targets],
  ]
}

async function work(): Promise<void> {
  for (let step = steps.shift(); step !== undefined; step = steps.shift()) {
    const [name, args] = step
    const startedAt = performance.now()
    const { code, output } = await run(args)
    if (code !== 0) failed++
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
    console.log(`${output}${code === 0 ? '✔' : '✖'} ${name}  (${seconds} s)`)
  }
}

/** Runs Node and buffers its output, so that concurrent steps do not interleave. */
function run(args: string[]): Promise<{ code: number | null; output: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, args, {
      cwd: root,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, NODE_DISABLE_COMPILE_CACHE: '1' },
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => void (output += text))
    child.once('error', reject)
    child.once('close', (code) => resolve({ code, output }))
  })
}
