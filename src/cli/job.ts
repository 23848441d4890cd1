import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { constants } from 'node:os'
import { readdirSync, readFileSync } from 'node:fs'
import { type CliContext, write } from './context.ts'
import { DUPLICATE_SIGNAL_MS } from './signals.ts'

/** Time between SIGTERM and SIGKILL, in milliseconds. Docker gives a container twice as long. */
const GRACE_MS = 5000

/**
 * The variable that holds the markers of a command and its enclosing commands, as in `balsa lock a -- balsa lock b --
 * …`.
 */
const MARKER_VARIABLE = 'BALSA_COMMAND_ID'

/** The signals that terminate a command. */
const TERMINATION_SIGNALS = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT'] as const

/** Signals generated from the keyboard, such as by Ctrl-C. The terminal sends them to the command, too. */
const KEYBOARD_SIGNALS: readonly string[] = ['SIGINT', 'SIGQUIT']

interface JobOptions {
  readonly context: CliContext
  /** Extra environment variables. */
  readonly env: Readonly<Record<string, string>>
  /** By default, the command inherits this process's standard input. */
  readonly input?: Uint8Array | undefined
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
  readonly #descendants: Descendants
  /** When to kill any processes that are still running. */
  #killAt = Infinity
  #termination: Promise<void> | undefined
  #wake = (): void => {}

  constructor([program, ...args]: readonly string[], { context, env, input }: JobOptions) {
    const marker = randomUUID()
    const markers = [process.env[MARKER_VARIABLE], marker].filter(Boolean).join(' ')
    const child = spawn(program!, args, {
      env: { ...process.env, ...env, [MARKER_VARIABLE]: markers },
      stdio: [input === undefined ? 'inherit' : 'pipe', 'inherit', 'inherit'],
    })
    // The command is not required to read its input.
    child.stdin?.on('error', () => {}).end(input)
    this.#context = context
    this.#descendants = new Descendants(child, marker)
    const exit = new Promise<Exit>((resolve, reject) => {
      child.once('error', reject)
      child.once('exit', (...status) => resolve(status))
    })
    this.exited = this.#waitForExit(exit, input === undefined && context.stdin.isTTY === true)
  }

  /**
   * Sends SIGTERM to all processes, and kills any that remain after the grace period. A later call can only shorten
   * it.
   */
  terminate(graceMs: number): void {
    this.#killAt = Math.min(this.#killAt, performance.now() + graceMs)
    this.#termination ??= this.#terminateAll()
    this.#wake()
  }

  /** @param isInteractive leave Ctrl-C to the command: an editor, for example, keeps running */
  async #waitForExit(exit: Promise<Exit>, isInteractive: boolean): Promise<JobResult> {
    let lastSignal: string | undefined
    let firstSignalAt: number | undefined
    const listeners = TERMINATION_SIGNALS.map((name) => {
      const onSignal = (): void => {
        lastSignal = name
        if (isInteractive && KEYBOARD_SIGNALS.includes(name)) return
        firstSignalAt ??= performance.now()
        const isRepeated = performance.now() - firstSignalAt > DUPLICATE_SIGNAL_MS
        this.terminate(isRepeated ? 0 : GRACE_MS)
      }
      this.#context.signals.on(name, onSignal)
      return { name, heard: onSignal }
    })
    try {
      const [code, signal] = await exit
      // The command did not exit on its own, so it could not clean up its descendants.
      if (signal !== null || lastSignal !== undefined) this.terminate(GRACE_MS)
      await this.#termination
      // As in shells, a signal is reported as 128 plus its number.
      return { exitCode: code ?? 128 + constants.signals[signal!], signal: lastSignal }
    } finally {
      for (const { name, heard: onSignal } of listeners) this.#context.signals.off(name, onSignal)
    }
  }

  async #terminateAll(): Promise<void> {
    this.#signalAll()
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
        await write(this.#context.stderr, `balsa: waiting for processes that cannot be killed: ${pids}\n`)
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        setTimeout(resolve, remainingMs > 0 ? Math.min(pauseMs, remainingMs) : pauseMs)
      })
    }
  }

  /** Sends SIGTERM to all processes. Suspends them all first, or one could spawn a child that misses the signal. */
  #signalAll(): void {
    const stopped = new Set<number>()
    for (let found = this.#running(); found.length > 0;) {
      for (const pid of found) send(pid, 'SIGSTOP')
      for (const pid of found) stopped.add(pid)
      found = this.#running().filter((pid) => !stopped.has(pid))
    }
    for (const pid of stopped) send(pid, 'SIGTERM')
    // Resume children first, or their parents would see them suspended.
    for (const pid of [...stopped].reverse()) send(pid, 'SIGCONT')
  }

  #running(): readonly number[] {
    const found = this.#descendants.running()
    // A process that starts during a listing may be missing from it, but not from the next one.
    return found.length > 0 ? found : this.#descendants.running()
  }
}

function send(pid: number, signal: NodeJS.Signals): void {
  // Windows has no signals. A process can only be killed, and only taskkill also kills its children.
  if (process.platform === 'win32') {
    if (signal === 'SIGTERM' || signal === 'SIGKILL') spawnSync('taskkill', ['/pid', `${pid}`, '/t', '/f'])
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
 * only if it was seen before its parent exited. On Windows, the system terminates a process's children along with it.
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
