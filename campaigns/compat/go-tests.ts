import { spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { once } from 'node:events'
import { basename, join } from 'node:path'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import type { Checks } from './suite.ts'

export interface GoTests {
  /** The binary built by `go test -c`. */
  readonly program: string
  /** Its source directory, where it looks for files. */
  readonly folder: string
  /** Regular expressions for the test names to run and to skip. */
  readonly only: string
  readonly without?: string
  /** The messages with which a test may skip itself. Any other skip fails. */
  readonly allowedSkips?: readonly string[]
  readonly args?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
}

/** The number of output characters shown with a failure. */
const MAX_OUTPUT_CHARS = 2000

/**
 * After a failure leaks goroutines, etcd's remaining tests skip themselves with this text. They need a new process.
 */
const LEAKED = 'BEFORE test'

/** Runs tests and counts those without subtests. A test that crashes the binary fails, and the rest still run. */
export async function runGoTests(checks: Checks, tests: GoTests): Promise<void> {
  /** The failure by test name; undefined for tests that passed. */
  const results = new Map<string, string | undefined>()
  /** The last output of each test that skipped itself. */
  const skipped = new Map<string, string>()
  console.log(`${basename(tests.program)} reports its results when it finishes`)
  for (let isUnfinished = true; isUnfinished;) {
    const open = new Set<string>()
    const before = results.size
    let hasLeaked = false
    const done = [...results.keys(), ...skipped.keys()].filter((name) => !name.includes('/'))
    const without = [tests.without, done.length > 0 ? `^(${done.join('|')})$` : undefined]
    const output = await outputOf(tests, without.filter((each) => each !== undefined).join('|'))
    // Go marks its own lines for parsers, because other output may appear mid-line.
    const events = output.matchAll(/\x16(?:=== |--- )(RUN|PASS|FAIL|SKIP):? +(\S+)/g)
    for (const { 1: event, 2: name = '', index } of events) {
      if (event === 'RUN') open.add(name)
      else open.delete(name)
      if (event === 'SKIP' && sinceLastTest(output.slice(0, index)).includes(LEAKED)) hasLeaked = true
      else if (event === 'SKIP') skipped.set(name, reasonIn(output.slice(0, index)))
      if (event === 'PASS') results.set(name, undefined)
      if (event === 'FAIL') results.set(name, reasonIn(output.slice(0, index)))
    }
    for (const name of open) results.set(name, `crashed the test binary\n${output.slice(-MAX_OUTPUT_CHARS)}`)
    isUnfinished = open.size > 0 || (hasLeaked && results.size > before)
  }
  for (const [name, problem] of results) {
    const parts = [...results].filter(([other]) => other.startsWith(`${name}/`))
    // A test with subtests can fail through them or on its own.
    const isAlone = problem !== undefined && parts.every(([, problem]) => problem === undefined)
    if (parts.length === 0 || isAlone) checks.report(name, problem)
  }
  for (const [name, message] of skipped) {
    const reason = tests.allowedSkips?.find((allowed) => message.includes(allowed))
    if (reason === undefined) checks.report(`${name} skipped itself`, message)
    else console.log(`n/a   ${name}: ${reason}`)
  }
}

/** The output since the previous test ended, starting at the failed assertion if there is one. */
function reasonIn(output: string): string {
  const own = sinceLastTest(output)
  const assertion = own.lastIndexOf('Error Trace:')
  return assertion < 0 ? own.slice(-MAX_OUTPUT_CHARS) : own.slice(assertion, assertion + MAX_OUTPUT_CHARS)
}

function sinceLastTest(output: string): string {
  return output.slice(output.lastIndexOf('\x16--- ') + 1)
}

async function outputOf(
  { program, folder, only, args = [], env }: GoTests,
  without: string,
): Promise<string> {
  const file = join(temporaryDirectory(), 'output')
  const log = openSync(file, 'w')
  const flags = ['-test.v=test2json', '-test.timeout=30m', `-test.run=${only}`]
  if (without !== '') flags.push(`-test.skip=${without}`)
  const child = spawn(program, [...flags, ...args], {
    cwd: folder,
    env: { ...process.env, ...env },
    stdio: ['ignore', log, log],
  })
  closeSync(log)
  // The servers that it started exit with it, because it is their terminal.
  const end = (): void => void child.kill('SIGKILL')
  process.once('exit', end)
  await once(child, 'exit')
  process.off('exit', end)
  return readFileSync(file, 'latin1')
}
