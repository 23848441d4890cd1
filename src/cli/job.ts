import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { constants } from 'node:os'
import { readdirSync, readFileSync } from 'node:fs'
import { type CliContext, write } from './context.ts'
import { SAME_SIGNAL_MS } from './signals.ts'

/** The time between the request to end and the kill, in milliseconds. Docker gives a container twice as much. */
const GRACE_MS = 5000

/** The marks of a command and of those around it, as in `balsa lock a -- balsa lock b -- …`. */
const MARK = 'BALSA_COMMAND_ID'

/** The signals that end a command. */
const ENDING = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT'] as const

/** The signals of keys, such as ctrl-C. A terminal sends them to the command, too. */
const KEYS: readonly string[] = ['SIGINT', 'SIGQUIT']

interface JobOptions {
  readonly context: CliContext
  /** Variables that are added to the environment. */
  readonly env: Readonly<Record<string, string>>
  /** Default: the command has the standard input of this process. */
  readonly input?: Uint8Array | undefined
}

type Exit = [code: number | null, signal: NodeJS.Signals | null]

export interface JobEnd {
  readonly exitCode: number
  /** The last signal that asked this process to end meanwhile. */
  readonly signal: string | undefined
}

/**
 * A command that is never left behind: on a signal, it is ended with everything that it has started. If it ends by
 * itself, what it has started may stay.
 */
export class Job {
  /** Resolves when it has ended. Rejects if it cannot be started. */
  readonly ended: Promise<JobEnd>
  readonly #context: CliContext
  readonly #descendants: Descendants
  /** When to kill what is still running. */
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
    // The command does not have to read it.
    child.stdin?.on('error', () => {}).end(input)
    this.#context = context
    this.#descendants = new Descendants(child, mark)
    const exit = new Promise<Exit>((resolve, reject) => {
      child.once('error', reject)
      child.once('exit', (...end) => resolve(end))
    })
    this.ended = this.#untilEnded(exit, input === undefined && context.stdin.isTTY === true)
  }

  /** Asks everything to end, and kills what is still there after this time. A later call can only shorten it. */
  end(graceMs: number): void {
    this.#killAt = Math.min(this.#killAt, performance.now() + graceMs)
    this.#ending ??= this.#endAll()
    this.#hurry()
  }

  /** @param isInteractive what to do about ctrl-C is the command's business: an editor goes on */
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
      // It did not end by itself, so it could not take care of what it has started.
      if (signal !== null || last !== undefined) this.end(GRACE_MS)
      await this.#ending
      // As in shells: 128 and more for a signal.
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
      // Processes that start after the signal are cleaning up, and get the same deadline. `su` stops itself when it sees
      // its child stopped.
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

  /**
   * Asks everything to end. Pauses all processes first, or one could start another that the signal does not reach.
   */
  #askAll(): void {
    const stopped = new Set<number>()
    for (let found = this.#running(); found.length > 0;) {
      for (const pid of found) send(pid, 'SIGSTOP')
      for (const pid of found) stopped.add(pid)
      found = this.#running().filter((pid) => !stopped.has(pid))
    }
    for (const pid of stopped) send(pid, 'SIGTERM')
    // Children first, or their parents would see them stopped.
    for (const pid of [...stopped].reverse()) send(pid, 'SIGCONT')
  }

  #running(): readonly number[] {
    const found = this.#descendants.running()
    // A process that starts during a listing may be missing from it, but not from the next one.
    return found.length > 0 ? found : this.#descendants.running()
  }
}

function send(pid: number, signal: NodeJS.Signals): void {
  // Windows has no signals: a process is killed, and only this takes its children along.
  if (process.platform === 'win32') {
    if (signal === 'SIGTERM' || signal === 'SIGKILL') spawnSync('taskkill', ['/pid', `${pid}`, '/t', '/f'])
    return
  }
  try {
    process.kill(pid, signal)
  } catch {
    // It has just ended, or belongs to another user, as with sudo.
  }
}

/** A running process. */
interface RunningProcess {
  readonly pid: number
  readonly parent: number
  /** Distinguishes it from an earlier process with the same id. Empty if the system does not tell. */
  readonly startedAt: string
}

/**
 * Finds a command and everything that it has started.
 *
 * A process group of its own would be simpler. But only the group in the foreground of a terminal may read from it, and
 * whoever kills the whole group of `balsa lock`, as a shell does, means the command, too.
 *
 * On Linux, it also finds orphans: all have inherited a mark in their environment. On macOS, an orphan is found only if
 * it was seen before its parent ended. On Windows, the system ends the children of a process together with it.
 */
class Descendants {
  readonly #command: ChildProcess
  readonly #mark: string
  /** The processes that were found, by their numbers, with the time of their start. */
  readonly #seen = new Map<number, string>()
  /** Processes that have nothing to do with the command, and never will. */
  readonly #strangers = new Set<string>()

  /** @param mark a string in the command's environment, and in no other */
  constructor(command: ChildProcess, mark: string) {
    this.#command = command
    this.#mark = mark
  }

  /** The numbers of those that run now. */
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
    // The set grows while it is read, until it has the children of all that are in it.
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
      // While a process loads a program, it has none.
      if (environment.length > 0) this.#strangers.add(name)
    } catch {
      // It belongs to another user, or has just ended.
      this.#strangers.add(name)
    }
    return false
  }
}

/** All processes of this machine that have not ended. Undefined if the system does not tell. */
function processes(): RunningProcess[] | undefined {
  if (process.platform === 'linux') return processesOfLinux()
  return process.platform === 'win32' ? undefined : processesByPs()
}

/** Minimal containers have no `ps`. */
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
      return [] // It has just ended.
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

/** A zombie has ended, and its parent has yet to take note. */
function hasEnded(state: string): boolean {
  return state.startsWith('Z')
}
