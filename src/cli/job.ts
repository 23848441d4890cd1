import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { tmpdir } from 'node:os'
import { closeSync, openSync, readdirSync, readFileSync, unlinkSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { convertProcessSignalToExitCode } from 'node:util'
import type { Option } from 'commander'
import { type CliContext, writeLines } from './context.ts'
import { durationOption } from './input/option-values.ts'
import { Watchdog } from './job-watchdog.ts'
import { type Launch, windowsProgram } from './launch.ts'
import { DUPLICATE_SIGNAL_MS } from './signals.ts'

/** The default time between SIGTERM and SIGKILL, in milliseconds. Docker gives a container twice as long. */
const GRACE_MS = 5000

/** After Ctrl-Z, a command gets this many milliseconds to restore the terminal and suspend itself. */
const SUSPEND_DELAY_MS = 100

/**
 * The variable that holds the markers of a command and its enclosing commands, as in `balsa lock a -- balsa lock b --
 * …`.
 */
const MARKER_VARIABLE = 'BALSA_COMMAND_ID'

/** The signals that terminate a command. */
const TERMINATION_SIGNALS = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT'] as const

/** Signals generated from the keyboard, such as by Ctrl-C. The terminal sends them to the command, too. */
const KEYBOARD_SIGNALS: readonly string[] = ['SIGINT', 'SIGQUIT']

/**
 * The other signals that would kill this process. Faults such as SIGSEGV are left to the watchdog, because with a
 * listener, a real one would repeat forever.
 */
const FORWARDED_SIGNALS = [
  'SIGUSR1',
  'SIGUSR2',
  'SIGALRM',
  'SIGVTALRM',
  'SIGPROF',
  'SIGABRT',
  'SIGXCPU',
  'SIGIO',
  'SIGPWR',
  'SIGSTKFLT',
] as const

const SUSPEND_SIGNALS = ['SIGTSTP', 'SIGTTIN', 'SIGTTOU'] as const

export function graceOption(): Option {
  const description = 'after a termination signal, give the command this long to exit before killing it'
  return durationOption('--grace <duration>', description, 1, 0).default(GRACE_MS, '5s')
}

interface JobOptions {
  readonly context: CliContext
  /** Extra environment variables. */
  readonly env: Readonly<Record<string, string>>
  /** By default, the command inherits this process's standard input. */
  readonly input?: Uint8Array | undefined
  readonly graceMs?: number
  /** After exit code 0, wait this many milliseconds for a termination signal that reached the command first. */
  readonly settleMs?: number
}

type Exit = [code: number | null, signal: NodeJS.Signals | null]

export interface JobResult {
  readonly exitCode: number
  /** The last termination signal that this process received while the command was running. */
  readonly signal: string | undefined
}

/**
 * A child command that is never orphaned: on a signal, it is terminated along with all of its descendants. If it
 * exits on its own, its descendants may keep running.
 */
export class Job {
  /** Resolves when the command has exited. Rejects if it cannot be started. */
  readonly exited: Promise<JobResult>
  readonly #context: CliContext
  readonly #graceMs: number
  /** If true, Ctrl-C is left to the command: an editor, for example, keeps running. */
  readonly #isInteractive: boolean
  #child: ChildProcess | undefined
  #descendants: Descendants | undefined
  #lastSignal: string | undefined
  #firstSignalAt: number | undefined
  #suspendTimer: NodeJS.Timeout | undefined
  #wasCutShort = false
  /** When to kill any processes that are still running. */
  #killAt = Infinity
  #termination: Promise<void> | undefined
  #wake = (): void => {}

  constructor(command: Launch, options: JobOptions) {
    this.#context = options.context
    this.#graceMs = options.graceMs ?? GRACE_MS
    this.#isInteractive = options.input === undefined && options.context.stdin.isTTY === true
    this.exited = this.#run(command, options)
  }

  /** True if `terminate` found any of the command's processes still running. */
  get wasCutShort(): boolean {
    return this.#wasCutShort
  }

  /**
   * Sends SIGTERM to all processes, and kills any that remain after the grace period. A later call can only shorten
   * it.
   */
  terminate(graceMs: number): void {
    this.#killAt = Math.min(this.#killAt, performance.now() + graceMs)
    this.#termination ??= this.#terminateAll(graceMs > 0 ? 'SIGTERM' : 'SIGKILL')
    this.#wake()
  }

  async #run(command: Launch, options: JobOptions): Promise<JobResult> {
    const marker = randomUUID()
    // On Windows, /bin/sh is a path that any user can create.
    using watchdog = process.platform === 'win32' ? undefined : new Watchdog(marker)
    const listeners = this.#listeners()
    for (const [name, listener] of listeners) this.#context.signals.on(name, listener)
    try {
      const child = start(command, marker, options)
      this.#child = child
      this.#descendants = new Descendants(child, marker)
      watchdog?.guard(child)
      const [code, signal] = await new Promise<Exit>((resolve, reject) => {
        child.once('error', reject)
        child.once('exit', (...status) => resolve(status))
      })
      if (code === 0 && options.settleMs && this.#termination === undefined) {
        await sleep(options.settleMs)
        // Timers run before pending signals are delivered.
        await nextTurn()
      }
      // The command did not exit on its own, so it could not clean up its descendants.
      if (signal !== null || this.#lastSignal !== undefined) this.terminate(this.#graceMs)
      await this.#termination
      // As in shells, a signal is reported as 128 plus its number.
      return { exitCode: code ?? convertProcessSignalToExitCode(signal!), signal: this.#lastSignal }
    } finally {
      this.#cancelSuspension()
      for (const [name, listener] of listeners) this.#context.signals.off(name, listener)
    }
  }

  #listeners(): ReadonlyMap<string, () => void> {
    const listeners = new Map<string, () => void>()
    for (const name of TERMINATION_SIGNALS) listeners.set(name, () => this.#onTermination(name))
    if (process.platform === 'win32') return listeners
    for (const name of FORWARDED_SIGNALS) listeners.set(name, () => this.#forward(name))
    // Nested wrappers all get Ctrl-Z. The outermost goes first, so that it does not catch another one halfway.
    const depth = process.env[MARKER_VARIABLE]?.split(' ').length ?? 0
    const delayMs = (1 + depth) * SUSPEND_DELAY_MS
    for (const name of SUSPEND_SIGNALS) {
      const listener = (): void => {
        clearTimeout(this.#suspendTimer)
        this.#suspendTimer = setTimeout(() => void this.#suspend(name, listener), delayMs)
      }
      listeners.set(name, listener)
    }
    return listeners.set('SIGCONT', () => this.#cancelSuspension())
  }

  #cancelSuspension(): void {
    clearTimeout(this.#suspendTimer)
    this.#suspendTimer = undefined
  }

  #onTermination(name: NodeJS.Signals): void {
    this.#lastSignal = name
    if (this.#isInteractive && KEYBOARD_SIGNALS.includes(name)) return
    this.#firstSignalAt ??= performance.now()
    const isRepeated = performance.now() - this.#firstSignalAt > DUPLICATE_SIGNAL_MS
    this.terminate(isRepeated ? 0 : this.#graceMs)
  }

  /** Avoids `child.kill`, which reports a missing permission like a failure to start. */
  #forward(name: NodeJS.Signals): void {
    const { pid, exitCode, signalCode } = this.#child!
    if (pid !== undefined && exitCode === null && signalCode === null) send(pid, name)
  }

  /** A suspended process cannot renew its lock, so the command must not run in the meantime. */
  async #suspend(name: NodeJS.Signals, listener: () => void): Promise<void> {
    const suspended = this.#suspendAll()
    // An enclosing wrapper may have suspended and resumed this process. Timers run before its SIGCONT is delivered.
    await nextTurn()
    if (this.#suspendTimer !== undefined) {
      this.#cancelSuspension()
      this.#context.signals.off(name, listener)
      // Returns once this process is resumed.
      process.kill(process.pid, name)
      this.#context.signals.on(name, listener)
    }
    // Overdue timers run first, and kill the command if its lock has expired.
    setTimeout(() => resume(suspended), 1)
  }

  async #terminateAll(signal: NodeJS.Signals): Promise<void> {
    // Without the suspension, a process could spawn a child that misses the signal.
    const suspended = this.#suspendAll()
    this.#wasCutShort = suspended.length > 0
    for (const pid of suspended) send(pid, signal)
    resume(suspended)
    let hasWarned = false
    for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, 100)) {
      const running = this.#running()
      if (running.length === 0) return
      const remainingMs = this.#killAt - performance.now()
      // Processes started after the signal are doing cleanup, and get the same deadline. SIGCONT is needed because
      // `su` suspends itself when it sees its child suspended.
      for (const pid of running) send(pid, remainingMs <= 0 ? 'SIGKILL' : 'SIGCONT')
      if (remainingMs < -1000 && !hasWarned) {
        hasWarned = true
        const pids = running.join(', ')
        await writeLines(this.#context.stderr, `balsa: waiting for processes that cannot be killed: ${pids}`)
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        setTimeout(resolve, remainingMs > 0 ? Math.min(pauseMs, remainingMs) : pauseMs)
      })
    }
  }

  #suspendAll(): readonly number[] {
    const stopped = new Set<number>()
    for (let found = this.#running(); found.length > 0;) {
      for (const pid of found) send(pid, 'SIGSTOP')
      for (const pid of found) stopped.add(pid)
      found = this.#running().filter((pid) => !stopped.has(pid))
    }
    return [...stopped]
  }

  #running(): readonly number[] {
    if (this.#descendants === undefined) return []
    const found = this.#descendants.running()
    // A process that starts during a listing may be missing from it, but not from the next one.
    return found.length > 0 ? found : this.#descendants.running()
  }
}

function start(
  { program, args, isVerbatim = false }: Launch,
  marker: string,
  { context, env, input }: JobOptions,
): ChildProcess {
  const markers = [process.env[MARKER_VARIABLE], marker].filter(Boolean).join(' ')
  const inherited = [0, 1, 2, ...(context.descriptors ?? [])]
  const stdio = new Array<number | 'ignore' | 'pipe'>(Math.max(...inherited) + 1).fill('ignore')
  for (const fd of inherited) stdio[fd] = fd
  const file = input && openInput(input)
  if (input !== undefined) stdio[0] = file ?? 'pipe'
  try {
    const child = spawn(program, args, {
      env: { ...process.env, ...env, [MARKER_VARIABLE]: markers },
      stdio,
      windowsVerbatimArguments: isVerbatim,
    })
    // The command is not required to read its input.
    child.stdin?.on('error', () => {}).end(input)
    return child
  } catch (error) {
    // Node names the program only in the errors that it emits.
    throw Object.assign(error as Error, { path: program })
  } finally {
    if (file !== undefined) closeSync(file)
  }
}

/**
 * Puts the input in a deleted file, in memory if possible. Node's pipes are sockets, which Linux cannot open as
 * /dev/stdin.
 * @returns the descriptor, or undefined if a socket has to do
 */
function openInput(input: Uint8Array): number | undefined {
  if (process.platform !== 'linux') return undefined
  for (const directory of ['/dev/shm', tmpdir()]) {
    const path = join(directory, `balsa-${randomUUID()}`)
    let fd: number | undefined
    try {
      fd = openSync(path, 'wx+', 0o600)
      unlinkSync(path)
      if (writeSync(fd, input, 0, input.length, 0) === input.length) return fd
    } catch {
      // The directory is missing, read-only or full.
    }
    if (fd !== undefined) closeSync(fd)
  }
  return undefined
}

/** Resumes children first, or their parents would see them suspended. */
function resume(pids: readonly number[]): void {
  for (const pid of pids.toReversed()) send(pid, 'SIGCONT')
}

function send(pid: number, signal: NodeJS.Signals): void {
  // Windows has no signals. A process can only be killed, and only taskkill also kills its children.
  if (process.platform === 'win32') {
    if (signal === 'SIGTERM' || signal === 'SIGKILL')
      spawnSync(windowsProgram('taskkill.exe'), ['/pid', `${pid}`, '/t', '/f'])
    return
  }
  try {
    process.kill(pid, signal)
  } catch {
    // It has just exited, or belongs to another user, as with sudo.
  }
}

interface RunningProcess {
  readonly pid: number
  readonly parent: number
  /** Distinguishes the process from an earlier one with the same pid. Empty if the system does not report it. */
  readonly startedAt: string
}

/**
 * Finds a command and all of its descendants.
 *
 * A separate process group would be simpler. But only a terminal's foreground group can read from it, and killing the
 * whole group of `balsa lock`, as a shell does, is meant to include the command.
 *
 * On Linux, orphans are found too, because they inherit a marker in their environment. On macOS, an orphan is found
 * only if it was seen before its parent exited. On Windows, taskkill terminates a process's children along with it.
 */
class Descendants {
  readonly #command: ChildProcess
  readonly #marker: string
  /** The start time of each process found so far, by pid. */
  readonly #seen = new Map<number, string>()
  /** Processes known to be unrelated to the command. */
  readonly #unrelated = new Set<string>()

  /** @param marker a string that appears only in the command's environment */
  constructor(command: ChildProcess, marker: string) {
    this.#command = command
    this.#marker = marker
  }

  /** The pids of the command and its descendants that are currently running. */
  running(): readonly number[] {
    const { pid, exitCode, signalCode } = this.#command
    const command = exitCode === null && signalCode === null ? pid : undefined
    const all = listProcesses()
    if (all === undefined) return command === undefined ? [] : [command]
    const found = new Set(
      all.filter(
        (proc) =>
          proc.pid === command || this.#seen.get(proc.pid) === proc.startedAt || this.#hasMarker(proc),
      ),
    )
    // The set grows during iteration until it contains all descendants.
    for (const parent of found) for (const proc of all) if (proc.parent === parent.pid) found.add(proc)
    for (const proc of found) this.#seen.set(proc.pid, proc.startedAt)
    return Array.from(found, (proc) => proc.pid)
  }

  #hasMarker({ pid, startedAt }: RunningProcess): boolean {
    const name = `${pid} ${startedAt}`
    if (process.platform !== 'linux' || this.#unrelated.has(name)) return false
    try {
      const environment = readFileSync(`/proc/${pid}/environ`)
      if (environment.includes(this.#marker)) return true
      // The environment is empty while a process is in the middle of an exec.
      if (environment.length > 0) this.#unrelated.add(name)
    } catch {
      // It belongs to another user, or has just exited.
      this.#unrelated.add(name)
    }
    return false
  }
}

/** All live processes on this machine. Undefined if the system cannot list them. */
function listProcesses(): RunningProcess[] | undefined {
  if (process.platform === 'linux') return listProcessesFromProc()
  return process.platform === 'win32' ? undefined : listProcessesWithPs()
}

/** Reads /proc, because minimal containers have no `ps`. */
function listProcessesFromProc(): RunningProcess[] {
  return readdirSync('/proc').flatMap((name) => {
    if (!/^\d+$/.test(name)) return []
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'latin1')
      // The program's name is in parentheses, and may itself contain parentheses and spaces.
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      const [state, parent, startedAt] = [fields[0]!, Number(fields[1]), fields[19]!]
      return isZombie(state) ? [] : [{ pid: Number(name), parent, startedAt }]
    } catch {
      return [] // It has just exited.
    }
  })
}

function listProcessesWithPs(): RunningProcess[] | undefined {
  const columns = ['pid=', 'ppid=', 'stat='].flatMap((column) => ['-o', column])
  const { stdout, status } = spawnSync('ps', ['-A', ...columns], { encoding: 'utf8' })
  if (status !== 0) return undefined
  return stdout.split('\n').flatMap((line) => {
    const [pid, parent, state = 'Z'] = line.trim().split(/\s+/)
    return isZombie(state) ? [] : [{ pid: Number(pid), parent: Number(parent), startedAt: '' }]
  })
}

/** A zombie has exited, but has not yet been reaped by its parent. */
function isZombie(state: string): boolean {
  return state.startsWith('Z')
}
