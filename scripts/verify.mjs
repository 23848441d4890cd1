// `npm run verify` looks and never writes, not even a cache; `npm run fix` (--fix) puts right what a tool can.
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from './lib/typescript.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const modules = join(root, 'node_modules')

/** @type {[string, string[]][]} what is looked at, and the arguments for Node */
const VERIFY = [
  ['types', [join(modules, 'typescript', 'bin', 'tsc'), '-p', '.', '--noEmit', '--incremental', 'false']],
  ['types of the console', [join(modules, 'typescript', 'bin', 'tsc'), '-p', 'src/console/ui']],
  ['lint', [join(modules, 'eslint', 'bin', 'eslint.js'), '.', '--max-warnings=0']],
  ['format', [join(modules, 'prettier', 'bin', 'prettier.cjs'), '--check', '--log-level=warn', '.']],
  ['mutants', [...RUN_TYPESCRIPT, 'campaigns/mutants/compile.ts']],
  [
    'imports',
    [join(modules, 'dependency-cruiser', 'bin', 'dependency-cruise.mjs'), '--output-type=err-long', 'src'],
  ],
]

/** @type {[string, string[]][]} */
const FIX = [
  ['lint', [join(modules, 'eslint', 'bin', 'eslint.js'), '.', '--fix']],
  ['format', [join(modules, 'prettier', 'bin', 'prettier.cjs'), '--write', '--log-level=warn', '.']],
]

if (!existsSync(modules)) {
  console.error('The packages are not installed. `npm ci` installs them; so does `npm test`.')
  process.exit(1)
}
const fixes = process.argv.includes('--fix')
const steps = fixes ? [...FIX] : [...VERIFY]
let failed = 0
// Two at a time, but what writes needs the files for itself.
await Promise.all(Array.from({ length: fixes ? 1 : 2 }, work))
process.exitCode = failed > 0 ? 1 : 0

async function work() {
  for (let step = steps.shift(); step !== undefined; step = steps.shift()) {
    const [name, args] = step
    const began = performance.now()
    const { code, output } = await run(args)
    if (code !== 0) failed++
    const took = ((performance.now() - began) / 1000).toFixed(1)
    console.log(`${output}${code === 0 ? '✔' : '✖'} ${name}  (${took} s)`)
  }
}

/**
 * Runs Node, and keeps what it prints: two at a time would print into each other's lines.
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
