import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants } from 'node:os'
import { createInterface } from 'node:readline'
import { ROOT } from './needs.mjs'

/**
 * @typedef {object} Outcome
 * @property {number} passed
 * @property {number} failed
 * @property {number} skipped
 * @property {number} seconds
 * @property {string[]} failures the lines that say what failed
 * @property {string[]} skips the lines that say what was skipped, and why
 */

/** The time that a step has to clean up after it is told to stop. */
const GRACE_MS = 60_000

/** The number of lines that stand for a failure that has no line of its own. */
const TAIL_LINES = 12

const TIMED_OUT = 'failed: timed out after'

const SIGNALS = /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])

/**
 * Runs a shell command, and reads its outcome from its output. A command that prints no counts is counted as one test.
 * If this process is told to stop, it stops the command and exits.
 *
 * @param {string} command
 * @param {{ cwd?: string, env: NodeJS.ProcessEnv, limitSeconds: number, onLine: (line: string) => void }} options
 * @returns {Promise<Outcome>}
 */
export async function runStep(command, { cwd = ROOT, env, limitSeconds, onLine }) {
  const startedAt = performance.now()
  const child = spawn('bash', ['-c', `exec 2>&1; ${command}`], {
    cwd,
    env,
    // A process group of its own, so that everything that it starts can be stopped.
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  /** @type {string[]} */
  const lines = []
  createInterface({ input: child.stdout }).on('line', (line) => {
    lines.push(line)
    onLine(line)
  })
  /** @type {NodeJS.Signals | 'timeout' | undefined} */
  let stoppedBy
  const stop = (/** @type {NodeJS.Signals | 'timeout'} */ cause) => {
    stoppedBy = cause
    signalGroup(child.pid, 'SIGTERM')
    setTimeout(() => signalGroup(child.pid, 'SIGKILL'), GRACE_MS).unref()
  }
  const timer = setTimeout(stop, limitSeconds * 1000, 'timeout')
  for (const signal of SIGNALS) process.on(signal, stop)
  // A process that was left behind would keep the pipe open.
  child.once('exit', () => setTimeout(() => child.stdout.destroy(), stoppedBy ? GRACE_MS : 2000).unref())
  const [code] = await once(child, 'close').finally(() => {
    clearTimeout(timer)
    for (const signal of SIGNALS) process.off(signal, stop)
  })
  if (stoppedBy !== undefined && stoppedBy !== 'timeout') process.exit(128 + constants.signals[stoppedBy])
  if (stoppedBy === 'timeout') lines.push(`${TIMED_OUT} ${limitSeconds} s`)
  const seconds = Math.round((performance.now() - startedAt) / 1000)
  return { ...outcomeOf(lines, code === 0 && stoppedBy === undefined), seconds }
}

/**
 * @param {readonly string[]} lines
 * @param {boolean} hasSucceeded according to the exit code
 * @returns {Omit<Outcome, 'seconds'>}
 */
export function outcomeOf(lines, hasSucceeded) {
  const counts = lines
    .map((line) => /^(\d+) passed, (\d+) failed, (\d+) skipped$/.exec(line))
    .findLast(Boolean)
  const [passed = hasSucceeded ? 1 : 0, reported = 0, skipped = 0] = counts?.slice(1).map(Number) ?? []
  const failed = Math.max(reported, hasSucceeded ? 0 : 1)
  const named = lines.filter((line) => line.startsWith('failed: '))
  const skips = lines.flatMap(
    (line) => /^(?:#+ SKIPPED:|SKIP |\s+skipped:)\s*(.*?)[ #]*$/.exec(line)?.[1] ?? [],
  )
  return {
    passed,
    failed,
    // A campaign that counts nothing can still skip a part.
    skipped: Math.max(skipped, skips.length),
    failures: failed === 0 ? [] : named.length > 0 ? named : lines.slice(-TAIL_LINES),
    skips: skipped > 0 && skips.length === 0 ? ['no reason was given'] : skips,
  }
}

/**
 * The outcome of a check that did not run.
 *
 * @param {string} reason
 * @returns {Outcome}
 */
export function skippedOutcome(reason) {
  return { passed: 0, failed: 0, skipped: 1, seconds: 0, failures: [], skips: [reason] }
}

/** @param {Outcome} outcome */
export function hasTimedOut({ failures }) {
  return failures.some((line) => line.startsWith(TIMED_OUT))
}

/** @param {readonly Outcome[]} outcomes */
export function countsOf(outcomes) {
  return /** @type {const} */ (['passed', 'failed', 'skipped'])
    .map((kind) => `${outcomes.reduce((sum, outcome) => sum + outcome[kind], 0)} ${kind}`)
    .join(', ')
}

/**
 * @param {number | undefined} leader
 * @param {NodeJS.Signals} signal
 */
function signalGroup(leader, signal) {
  try {
    if (leader !== undefined) process.kill(-leader, signal)
  } catch {
    // The group has already exited.
  }
}
