import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import './no-cloud.mjs'
import { RUN_TYPESCRIPT } from './typescript.mjs'

const REPORTER = new URL('./test-events.mjs', import.meta.url).href
const MAX_OUTPUT_LENGTH = 64 * 1024

/**
 * @typedef {object} Failure
 * @property {string} name the test's name including its suites
 * @property {string} error
 */

/**
 * @typedef {object} FileResult
 * @property {number} passed
 * @property {number} skipped
 * @property {Failure[]} failures
 * @property {string[]} skips the skipped tests and why
 * @property {string} output the tests' own output (only the tail, if it is long)
 */

/**
 * Runs one test file in its own process, and kills any processes that it leaves behind.
 *
 * @param {string} root
 * @param {string} file relative to `root`
 * @param {{ timeoutMs: number, grep?: string, signal: AbortSignal, stopAtFailure?: boolean, program?: string, offline?: boolean }} options
 *   stopAtFailure: stop after the first failing test
 *   program: the bundled JavaScript for the file, if any
 *   offline: the test connects to no other machine
 * @returns {Promise<FileResult>}
 */
export async function runTestFile(root, file, options) {
  const tempDir = mkdtempSync(join(tmpdir(), 'balsa-test-'))
  const events = join(tempDir, 'events')
  try {
    const start = options.program === undefined ? RUN_TYPESCRIPT : []
    const args = [...start, `--test-reporter=${REPORTER}`, '--test-reporter-destination=stdout']
    if (options.grep !== undefined) args.push(`--test-name-pattern=${options.grep}`)
    const stop = options.stopAtFailure ? 'at failure' : 'never'
    // Hundreds of nodes start in the tests, and none of them needs to warm up.
    const { BALSA_WARM_UP = 'off' } = process.env
    // Node reads all extra CAs at startup, which takes 100 ms for a full system bundle.
    const NODE_EXTRA_CA_CERTS = options.offline ? undefined : process.env.NODE_EXTRA_CA_CERTS
    const env = { BALSA_TEST_EVENTS: events, BALSA_TEST_STOP: stop, BALSA_WARM_UP, NODE_EXTRA_CA_CERTS }
    const exit = await runProcess(root, [...args, options.program ?? file], { ...options, env })
    return toFileResult(readEvents(events), exit, options)
  } finally {
    rmSync(tempDir, { recursive: true, force: true })
  }
}

/**
 * @typedef {object} ProcessExit
 * @property {number | null} code
 * @property {NodeJS.Signals | null} signal
 * @property {boolean} timedOut
 * @property {string} output
 */

/**
 * @param {string} root
 * @param {string[]} args
 * @param {{ timeoutMs: number, signal: AbortSignal, env: NodeJS.ProcessEnv }} options
 * @returns {Promise<ProcessExit>}
 */
function runProcess(root, args, options) {
  return new Promise((resolve, reject) => {
    // Start a new process group, so that everything the test spawns can be killed with it.
    const child = spawn(process.execPath, args, {
      cwd: root,
      detached: true,
      env: { ...process.env, ...options.env },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    let output = ''
    let timedOut = false
    const append = (/** @type {string} */ text) => (output = (output + text).slice(-MAX_OUTPUT_LENGTH))
    child.stdout.setEncoding('utf8').on('data', append)
    child.stderr.setEncoding('utf8').on('data', append)
    const kill = () => killGroup(child.pid)
    const timer = setTimeout(() => {
      timedOut = true
      kill()
    }, options.timeoutMs)
    options.signal.addEventListener('abort', kill)
    child.on('error', reject)
    // Do not wait for 'close': leftover processes would keep the pipes open.
    child.on('exit', kill)
    child.on('close', (code, signal) => {
      clearTimeout(timer)
      options.signal.removeEventListener('abort', kill)
      resolve({ code, signal, timedOut, output })
    })
  })
}

/** @param {number | undefined} leader */
function killGroup(leader) {
  if (leader === undefined) return
  try {
    process.kill(-leader, 'SIGKILL')
  } catch {
    // The group has already exited.
  }
}

/**
 * @param {string} file
 * @returns {import('./test-events.mjs').TestEvent[]}
 */
function readEvents(file) {
  if (!existsSync(file)) return []
  const lines = readFileSync(file, 'utf8').split('\n')
  return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line))
}

/**
 * Computes a file's result from its events and exit status. The file fails if it exits before its tests finish, or
 * exits with an error although they all passed.
 *
 * @param {import('./test-events.mjs').TestEvent[]} events
 * @param {ProcessExit} exit
 * @param {{ timeoutMs: number }} options
 * @returns {FileResult}
 */
function toFileResult(events, exit, options) {
  /** @type {FileResult} */
  const result = { passed: 0, skipped: 0, failures: [], skips: [], output: exit.output }
  /** @type {string[]} the names of the suites and tests that are open */
  const path = []
  /** @type {string | undefined} */
  let last
  let warnings = ''
  for (const event of events) {
    const nesting = event.nesting ?? 0
    if (event.type === 'begin') last = event.name
    if (event.type === 'warning') warnings += `\n${event.error}`
    if (event.type === 'start') path.splice(nesting, Infinity, event.name ?? '')
    if (event.type !== 'pass' && event.type !== 'fail') continue
    const name = [...path.slice(0, nesting), event.name].join(' › ')
    path.splice(nesting)
    if (event.skip !== undefined) {
      // Node 20 reports tests excluded by --test-name-pattern as skipped.
      if (event.skip.startsWith('test name does not match')) continue
      result.skipped++
      result.skips.push(event.skip === 'true' || event.skip === '' ? name : `${name}: ${event.skip}`)
    } else if (event.type === 'pass') {
      if (!event.suite) result.passed++
    } else if (!event.suite || event.failureType !== 'subtestsFailed') {
      result.failures.push({ name, error: event.error ?? '' })
    }
  }
  const finished = events.at(-1)?.type === 'end'
  const running = last === undefined ? '' : `; last test started: ${last}`
  const fail = (/** @type {string} */ error) =>
    result.failures.push({ name: '(the file)', error: error + warnings })
  if (exit.timedOut) fail(`timed out after ${options.timeoutMs / 1000} s${running}`)
  else if (exit.signal !== null) fail(`killed by ${exit.signal}${running}`)
  else if (!finished) fail(`exited with code ${exit.code} before its tests finished${running}`)
  else if (exit.code !== 0 && result.failures.length === 0)
    fail(`all tests passed, but the process exited with code ${exit.code}`)
  return result
}
