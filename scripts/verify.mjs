// `npm run verify` only checks, and writes nothing, not even a cache. `npm run fix` (--fix) applies automatic fixes.
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from './lib/typescript.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const modules = join(root, 'node_modules')

/** @type {[string, string[]][]} the name of each check, and the arguments for Node */
const VERIFY = [
  ['types', [join(modules, 'typescript', 'bin', 'tsc'), '-p', '.', '--noEmit', '--incremental', 'false']],
  ['types of the console', [join(modules, 'typescript', 'bin', 'tsc'), '-p', 'src/console/ui']],
  ['lint', [join(modules, 'eslint', 'bin', 'eslint.js'), '.', '--max-warnings=0']],
  ['format', [join(modules, 'prettier', 'bin', 'prettier.cjs'), '--check', '--log-level=warn', '.']],
  ['mutants', [...RUN_TYPESCRIPT, 'campaigns/mutants/compile.ts']],
  [
    'imports',
    [
      join(modules, 'dependency-cruiser', 'bin', 'dependency-cruise.mjs'),
      '--output-type=err-long',
      'src',
      'bench',
      'campaigns',
    ],
  ],
]

/** @type {[string, string[]][]} */
const FIX = [
  ['lint', [join(modules, 'eslint', 'bin', 'eslint.js'), '.', '--fix']],
  ['format', [join(modules, 'prettier', 'bin', 'prettier.cjs'), '--write', '--log-level=warn', '.']],
]

if (!existsSync(modules)) {
  console.error('Dependencies are not installed. Run `npm ci` or `npm test` first.')
  process.exit(1)
}
const shouldFix = process.argv.includes('--fix')
const steps = shouldFix ? [...FIX] : [...VERIFY]
let failed = 0
// Checks run two at a time. Fixes write files, so they run one at a time.
await Promise.all(Array.from({ length: shouldFix ? 1 : 2 }, work))
process.exitCode = failed > 0 ? 1 : 0

async function work() {
  for (let step = steps.shift(); step !== undefined; step = steps.shift()) {
    const [name, args] = step
    const startedAt = performance.now()
    const { code, output } = await run(args)
    if (code !== 0) failed++
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
    console.log(`${output}${code === 0 ? '✔' : '✖'} ${name}  (${seconds} s)`)
  }
}

/**
 * Runs Node and buffers its output, so that concurrent steps do not interleave.
 *
 * @param {string[]} args
 * @returns {Promise<{ code: number | null, output: string }>}
 */
function run(args) {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, args, {
      cwd: root,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, BALSA_KEEP_ERASED: 'no' },
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (/** @type {string} */ text) => void (output += text))
    child.once('error', reject)
    child.once('close', (code) => resolve({ code, output }))
  })
}
