import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, mkdirSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isProcessAlive } from '../../tools/chaos/local/processes.ts'
import type { NodeLayout } from './layout.ts'
import { lastError, logSize } from './log-tail.ts'
import { reasonOf } from '../../common/system-errors.ts'

/** An unexpected node exit. */
export interface NodeDeath {
  readonly node: NodeLayout
  /** For example, `exited with code 4` or `was killed by SIGKILL`. */
  readonly how: string
  readonly exitCode: number | null
  /** The reason found in the node's log, if any. */
  readonly reason: string | undefined
}

interface SupervisorOptions {
  readonly nodes: readonly NodeLayout[]
  /** The executable and leading arguments that run this CLI. */
  readonly self: readonly [string, ...string[]]
  readonly env: Readonly<Record<string, string | undefined>>
  /** Nodes that have not stopped after this time, in milliseconds, are killed. */
  readonly graceMs: number
  readonly onDeath: (death: NodeDeath) => void
}

/**
 * Starts each node of a local cluster as a child process, reports those that die, and stops them all. It restarts a
 * node only on request.
 *
 * Each node exits when its parent does (`--with-parent`). It detects this through the IPC channel, which closes even
 * after kill -9. Each node has its own process group, so Ctrl-C in the terminal reaches only the supervisor, which
 * then stops the nodes gracefully.
 */
export class Supervisor {
  readonly #options: SupervisorOptions
  readonly #children = new Map<string, { child: ChildProcess; ended: Promise<void> }>()
  /** Nodes that are being stopped on request. Their exit is not reported. */
  readonly #expectedExits = new Set<string>()
  #stopping = false
  #sharedEnv: Readonly<Record<string, string>> = {}

  constructor(options: SupervisorOptions) {
    this.#options = Object.freeze({ ...options })
  }

  /**
   * Starts all nodes. A node that cannot be started is reported as dead.
   * @param sharedEnv extra environment variables for these nodes and all later ones
   */
  start(sharedEnv: Readonly<Record<string, string>> = {}): void {
    this.#sharedEnv = sharedEnv
    for (const node of this.#options.nodes) this.#spawn(node)
  }

  /**
   * Starts a dead or new node. Does nothing if the node is alive.
   * @param nodeEnv extra environment variables for this node only
   */
  run(node: NodeLayout, nodeEnv: Readonly<Record<string, string>> = {}): void {
    if (!this.#stopping && !this.#children.has(node.id)) this.#spawn(node, nodeEnv)
  }

  /** The process id of a node that this supervisor started. Undefined if the node is dead. */
  pid(id: string): number | undefined {
    return this.#children.get(id)?.child.pid
  }

  /** Number of started nodes that are alive. */
  get alive(): number {
    return this.#children.size
  }

  /** Signals all nodes to stop and waits for them. Kills any that remain after the grace period. */
  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all([...this.#children.keys()].map((id) => this.stopNode(id)))
  }

  /** Stops one node in the same way. Its exit is not reported as a death. */
  async stopNode(id: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    const running = this.#children.get(id)
    if (running === undefined) return
    this.#expectedExits.add(id)
    // On Windows, every signal kills. A node also shuts down when its channel closes.
    if (process.platform === 'win32' && signal === 'SIGTERM' && running.child.connected)
      running.child.disconnect()
    else running.child.kill(signal)
    const timer = setTimeout(() => running.child.kill('SIGKILL'), this.#options.graceMs)
    await running.ended
    clearTimeout(timer)
    this.#expectedExits.delete(id)
  }

  /** Kills all nodes immediately. No acknowledged write is lost. */
  killAll(): void {
    this.#stopping = true
    for (const { child } of this.#children.values()) child.kill('SIGKILL')
  }

  #spawn(node: NodeLayout, nodeEnv: Readonly<Record<string, string>> = {}): void {
    const { self, env, onDeath } = this.#options
    mkdirSync(dirname(node.logFile), { recursive: true })
    const logOffset = logSize(node.logFile)
    const log = openSync(node.logFile, 'a')
    // The single executable takes Node.js options before its name. A node cannot restart itself with them, as this
    // process has, because it would lose its channel.
    const [argv0, ...leadingArgs] = [...(process.argv0.startsWith('--') ? process.execArgv : []), ...self]
    const child = spawn(self[0], [...leadingArgs, ...node.args, '--with-parent'], {
      argv0,
      detached: true,
      stdio: ['ignore', log, log, 'ipc'],
      env: { ...env, ...this.#sharedEnv, ...nodeEnv },
    })
    closeSync(log)
    const exited = new Promise<void>((resolve) => {
      const onExit = (how: string, exitCode: number | null) => {
        if (this.#children.get(node.id)?.child !== child) return
        this.#children.delete(node.id)
        resolve()
        if (!this.#stopping && !this.#expectedExits.has(node.id))
          onDeath({ node, how, exitCode, reason: lastError(node.logFile, logOffset) })
      }
      child.once('exit', (code, signal) =>
        onExit(signal ? `was killed by ${signal}` : `exited with code ${code}`, code),
      )
      child.once('error', (error) => {
        // Also emitted if a signal could not be sent. Without a pid, the process never started.
        if (child.pid === undefined) onExit(`could not be started: ${reasonOf(error)}`, null)
      })
    })
    this.#children.set(node.id, { child, ended: exited })
  }
}

/** Interval for checking whether a process is still alive, in milliseconds. */
const POLL_MS = 20

/** Terminates a process that is not a child of this one. Kills it after the grace period. */
export async function terminateProcess(
  pid: number,
  graceMs: number,
  firstSignal: NodeJS.Signals = 'SIGTERM',
): Promise<void> {
  const deadline = performance.now() + graceMs
  for (let signal: NodeJS.Signals | 0 = firstSignal; isProcessAlive(pid); signal = 0) {
    try {
      process.kill(pid, performance.now() > deadline ? 'SIGKILL' : signal)
    } catch {
      return // It has just exited.
    }
    await sleep(POLL_MS)
  }
}
