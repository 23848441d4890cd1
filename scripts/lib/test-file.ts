import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import './no-cloud.mjs'
import type { TestEvent } from './test-events.mjs'
import { RUN_TYPESCRIPT } from './typescript.mjs'

const REPORTER = new URL('./test-events.mjs', import.meta.url).href
const GRPC_JS = new URL('../../test/support/grpc-js-library.ts', import.meta.url).href
const BATCH = fileURLToPath(new URL('./test-batch.mjs', import.meta.url))
const MAX_OUTPUT_LENGTH = 64 * 1024

/** How often to look for files that have finished. */
const POLL_MS = 1000

/** Stands for a test's name in a failure that belongs to no test. */
export const WHOLE_FILE = '(the file)'

const CLEAN_EXIT: ProcessExit = { code: 0, signal: null, timedOut: false, output: '' }

export interface Failure {
  /** The test's name including its suites. */
  name: string
  error: string
}

export interface FileResult {
  file: string
  /** The files that ran before it in the same process. */
  earlier: string[]
  passed: number
  skipped: number
  failures: Failure[]
  /** The skipped tests and why. */
  skips: string[]
  /** The tests' own output (only the tail, if it is long). */
  output: string
  timedOut: boolean
  elapsedMs: number
}

/**
 * Runs test files in one process, and kills any processes that they leave behind. The process ends with the first file
 * that fails, so there may be fewer results than files.
 *
 * @param files relative to `root`
 * @param options
 *   timeoutMs: for each file
 *   stopAtFailure: stop after the first failing test
 *   offline: the tests connect to no other machine
 *   grpcJs: the client library uses grpc-js
 */
export async function* runTestFiles(
  root: string,
  files: readonly string[],
  options: {
    timeoutMs: number
    grep?: string
    signal: AbortSignal
    stopAtFailure?: boolean
    offline?: boolean
    grpcJs?: boolean
  },
): AsyncGenerator<FileResult> {
  const tempDir = mkdtempSync(join(tmpdir(), 'balsa-test-'))
  const events = join(tempDir, 'events')
  try {
    const args = [...RUN_TYPESCRIPT, `--test-reporter=${REPORTER}`, '--test-reporter-destination=stdout']
    if (options.grep !== undefined) args.push(`--test-name-pattern=${options.grep}`)
    if (options.grpcJs) args.push('--import', GRPC_JS)
    if (files.length > 1) args.push(BATCH)
    const stop = options.stopAtFailure ? 'at failure' : 'never'
    // Node reads all extra CAs at startup, which takes 100 ms for a full system bundle.
    const NODE_EXTRA_CA_CERTS = options.offline ? undefined : process.env.NODE_EXTRA_CA_CERTS
    const env = { BALSA_TEST_EVENTS: events, BALSA_TEST_STOP: stop, NODE_EXTRA_CA_CERTS }
    const startedAt = Date.now()
    const runs = () => splitByFile(readEvents(events), startedAt)
    const deadline = () => (runs().at(-1)?.startedAt ?? startedAt) + options.timeoutMs
    const exited = runProcess(root, [...args, ...files], { signal: options.signal, deadline, env })
    for (let reported = 0, exit; exit === undefined;) {
      exit = await Promise.race([exited, sleep(POLL_MS, undefined, { ref: false })])
      const all = runs()
      for (const [i, run] of all.entries()) {
        const next = all[i + 1]
        const end = next === undefined ? exit : CLEAN_EXIT
        if (i < reported || end === undefined) continue
        yield {
          ...toFileResult(next === undefined ? run.events : [...run.events, { type: 'end' }], end, options),
          file: files[reported++] as string,
          earlier: files.slice(0, i),
          elapsedMs: (next?.startedAt ?? Date.now()) - run.startedAt,
        }
      }
    }
  } finally {
    rmSync(tempDir, { recursive: true, force: true })
  }
}

/**
 * Divides the events of a process among its files, and removes the suite that a batch puts around each.
 *
 * @returns at least one
 */
function splitByFile(events: TestEvent[], startedAt: number): { startedAt: number; events: TestEvent[] }[] {
  if (events[0]?.type !== 'file') return [{ startedAt, events }]
  const runs: { startedAt: number; events: TestEvent[] }[] = []
  for (const event of events) {
    const { type, nesting, at = startedAt } = event
    if (type === 'file') runs.push({ startedAt: at, events: [] })
    else if (nesting === undefined) runs.at(-1)?.events.push(event)
    else if (nesting > 0) runs.at(-1)?.events.push({ ...event, nesting: nesting - 1 })
    else if (type === 'fail') runs.at(-1)?.events.push({ ...event, name: WHOLE_FILE })
  }
  return runs
}

export interface ProcessExit {
  code: number | null
  signal: NodeJS.Signals | null
  timedOut: boolean
  output: string
}

/**
 * @param options
 *   deadline: in Unix milliseconds; it may move forward
 */
function runProcess(
  root: string,
  args: string[],
  options: { deadline: () => number; signal: AbortSignal; env: NodeJS.ProcessEnv },
): Promise<ProcessExit> {
  return new Promise((resolve, reject) => {
    // Start a new process group, so that everything the test spawns can be killed with it.
    const child = spawn(process.execPath, args, {
      cwd: root,
      detached: process.platform !== 'win32',
      env: { ...process.env, ...options.env },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    let output = ''
    let timedOut = false
    const append = (text: string) => (output = (output + text).slice(-MAX_OUTPUT_LENGTH))
    child.stdout.setEncoding('utf8').on('data', append)
    child.stderr.setEncoding('utf8').on('data', append)
    const kill = () => killGroup(child)
    let timer: NodeJS.Timeout | undefined
    const checkDeadline = () => {
      const leftMs = options.deadline() - Date.now()
      timedOut = leftMs <= 0
      if (timedOut) kill()
      else timer = setTimeout(checkDeadline, leftMs)
    }
    checkDeadline()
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

function killGroup(leader: ChildProcess): undefined {
  if (leader.pid === undefined) return
  // Windows has no process groups, but there the children of a Node process die with it.
  if (process.platform === 'win32') return void leader.kill()
  try {
    process.kill(-leader.pid, 'SIGKILL')
  } catch {
    // The group has already exited.
  }
}

function readEvents(file: string): TestEvent[] {
  if (!existsSync(file)) return []
  const lines = readFileSync(file, 'utf8').split('\n')
  return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line) as TestEvent)
}

/**
 * Computes a file's result from its events and exit status. The file fails if it exits before its tests finish, or
 * exits with an error although they all passed.
 */
function toFileResult(
  events: TestEvent[],
  exit: ProcessExit,
  options: { timeoutMs: number },
): Omit<FileResult, 'file' | 'earlier' | 'elapsedMs'> {
  const result: Omit<FileResult, 'earlier' | 'elapsedMs' | 'file'> = {
    passed: 0,
    skipped: 0,
    failures: [],
    skips: [],
    output: exit.output,
    timedOut: exit.timedOut,
  }
  // The names of the suites and tests that are open.
  const path: string[] = []
  let last: string | undefined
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
  const fail = (error: string) => result.failures.push({ name: WHOLE_FILE, error: error + warnings })
  if (exit.timedOut) fail(`timed out after ${options.timeoutMs / 1000} s${running}`)
  else if (exit.signal !== null) fail(`killed by ${exit.signal}${running}`)
  else if (!finished) fail(`exited with code ${exit.code} before its tests finished${running}`)
  else if (exit.code !== 0 && result.failures.length === 0)
    fail(`all tests passed, but the process exited with code ${exit.code}`)
  return result
}
