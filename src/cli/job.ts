import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { constants } from 'node:os'
import { readdirSync, readFileSync } from 'node:fs'
import { type CliContext, write } from './context.ts'
import { SAME_SIGNAL_MS } from './signals.ts'

/** Time between SIGTERM and SIGKILL, in milliseconds. Docker gives a container twice as long. */
const GRACE_MS = 5000

/**
 * The variable that holds the markers of a command and its enclosing commands, as in `balsa lock a -- balsa lock b --
 * …`.
 */
const MARK = 'BALSA_COMMAND_ID'

/** The signals that terminate a command. */
const ENDING = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT'] as const

/** Signals generated from the keyboard, such as by Ctrl-C. The terminal sends them to the command, too. */
const KEYS: readonly string[] = ['SIGINT', 'SIGQUIT']

interface JobOptions {
  readonly context: CliContext
  /** Extra environment variables. */
  readonly env: Readonly<Record<string, string>>
  /** By default, the command inherits this process's standard input. */
  readonly input?: Uint8Array | undefined
}

type Exit = [code: number | null, signal: NodeJS.Signals | null]

export interface JobEnd {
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
  readonly ended: Promise<JobEnd>
  readonly #context: CliContext
  readonly #descendants: Descendants
  /** When to kill any processes that are still running. */
  #killAt = Infinity
  #ending: Promise<void> | undefined
  #hurry = (): void => {}

  constructor([program, ...args]: readonly string[], { context, env, input }: JobOptions) {
    const mark = randomUUID()
    const marks = [process.env[MARK], mark].filter(Boolean).join(' ')
    const child = spawn(program!, args, {
      env: { ...process.env, ...env, [MARK]: marks },
      stdio: [input === undefined ? 'inherit' : 'pipe', 'inherit', 'inherit'],
    })
    // The command is not required to read its input.
    child.stdin?.on('error', () => {}).end(input)
    this.#context = context
    this.#descendants = new Descendants(child, mark)
    const exit = new Promise<Exit>((resolve, reject) => {
      child.once('error', reject)
      child.once('exit', (...end) => resolve(end))
    })
    this.ended = this.#untilEnded(exit, input === undefined && context.stdin.isTTY === true)
  }

  /**
   * Sends SIGTERM to all processes, and kills any that remain after the grace period. A later call can only shorten
   * it.
   */
  end(graceMs: number): void {
    this.#killAt = Math.min(this.#killAt, performance.now() + graceMs)
    this.#ending ??= this.#endAll()
    this.#hurry()
  }

  /** @param isInteractive leave Ctrl-C to the command: an editor, for example, keeps running */
  async #untilEnded(exit: Promise<Exit>, isInteractive: boolean): Promise<JobEnd> {
    let last: string | undefined
    let askedAt: number | undefined
    const listeners = ENDING.map((name) => {
      const heard = (): void => {
        last = name
        if (isInteractive && KEYS.includes(name)) return
        askedAt ??= performance.now()
        const isRepeated = performance.now() - askedAt > SAME_SIGNAL_MS
        this.end(isRepeated ? 0 : GRACE_MS)
      }
      this.#context.signals.on(name, heard)
      return { name, heard }
    })
    try {
      const [code, signal] = await exit
      // The command did not exit on its own, so it could not clean up its descendants.
      if (signal !== null || last !== undefined) this.end(GRACE_MS)
      await this.#ending
      // As in shells, a signal is reported as 128 plus its number.
      return { exitCode: code ?? 128 + constants.signals[signal!], signal: last }
    } finally {
      for (const { name, heard } of listeners) this.#context.signals.off(name, heard)
    }
  }

  async #endAll(): Promise<void> {
    this.#askAll()
    let isTold = false
    for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, 100)) {
      const running = this.#running()
      if (running.length === 0) return
      const leftMs = this.#killAt - performance.now()
      // Processes started after the signal are doing cleanup, and get the same deadline. SIGCONT is needed because
      // `su` suspends itself when it sees its child suspended.
      for (const pid of running) send(pid, leftMs <= 0 ? 'SIGKILL' : 'SIGCONT')
      if (leftMs < -1000 && !isTold) {
        isTold = true
        const which = running.join(', ')
        await write(this.#context.stderr, `balsa: waiting for processes that cannot be killed: ${which}\n`)
      }
      await new Promise<void>((resolve) => {
        this.#hurry = resolve
        setTimeout(resolve, leftMs > 0 ? Math.min(pauseMs, leftMs) : pauseMs)
      })
    }
  }

  /** Sends SIGTERM to all processes. Suspends them all first, or one could spawn a child that misses the signal. */
  #askAll(): void {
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
  readonly #mark: string
  /** The start time of each process found so far, by pid. */
  readonly #seen = new Map<number, string>()
  /** Processes known to be unrelated to the command. */
  readonly #strangers = new Set<string>()

  /** @param marker a string that appears only in the command's environment */
  constructor(command: ChildProcess, mark: string) {
    this.#command = command
    this.#mark = mark
  }

  /** The pids of the command and its descendants that are currently running. */
  running(): readonly number[] {
    const { pid, exitCode, signalCode } = this.#command
    const command = exitCode === null && signalCode === null ? pid : undefined
    const all = processes()
    if (all === undefined) return command === undefined ? [] : [command]
    const found = new Set(
      all.filter(
        (one) => one.pid === command || this.#seen.get(one.pid) === one.startedAt || this.#isMarked(one),
      ),
    )
    // The set grows during iteration until it contains all descendants.
    for (const parent of found) for (const one of all) if (one.parent === parent.pid) found.add(one)
    for (const one of found) this.#seen.set(one.pid, one.startedAt)
    return Array.from(found, (one) => one.pid)
  }

  #isMarked({ pid, startedAt }: RunningProcess): boolean {
    const name = `${pid} ${startedAt}`
    if (process.platform !== 'linux' || this.#strangers.has(name)) return false
    try {
      const environment = readFileSync(`/proc/${pid}/environ`)
      if (environment.includes(this.#mark)) return true
      // The environment is empty while a process is in the middle of an exec.
      if (environment.length > 0) this.#strangers.add(name)
    } catch {
      // It belongs to another user, or has just exited.
      this.#strangers.add(name)
    }
    return false
  }
}

/** All live processes on this machine. Undefined if the system cannot list them. */
function processes(): RunningProcess[] | undefined {
  if (process.platform === 'linux') return processesOfLinux()
  return process.platform === 'win32' ? undefined : processesByPs()
}

/** Reads /proc, because minimal containers have no `ps`. */
function processesOfLinux(): RunningProcess[] {
  return readdirSync('/proc').flatMap((name) => {
    if (!/^\d+$/.test(name)) return []
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'latin1')
      // The program's name is in parentheses, and may itself contain parentheses and spaces.
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      const [state, parent, startedAt] = [fields[0]!, Number(fields[1]), fields[19]!]
      return hasEnded(state) ? [] : [{ pid: Number(name), parent, startedAt }]
    } catch {
      return [] // It has just exited.
    }
  })
}

function processesByPs(): RunningProcess[] | undefined {
  const columns = ['pid=', 'ppid=', 'stat='].flatMap((column) => ['-o', column])
  const { stdout, status } = spawnSync('ps', ['-A', ...columns], { encoding: 'utf8' })
  if (status !== 0) return undefined
  return stdout.split('\n').flatMap((line) => {
    const [pid, parent, state = 'Z'] = line.trim().split(/\s+/)
    return hasEnded(state) ? [] : [{ pid: Number(pid), parent: Number(parent), startedAt: '' }]
  })
}

/** A zombie has exited, but has not yet been reaped by its parent. */
function hasEnded(state: string): boolean {
  return state.startsWith('Z')
}
