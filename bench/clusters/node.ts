import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { stopProcess } from '../processes.ts'
import { type ClientCertificates, methodsOf, UnaryClient } from './unary.ts'
import { failOnExit } from '../failed-run.ts'

/** The offset from a node's client port to its peer port. */
export const PEER_PORT_OFFSET = 50

// Each node adds a listener, and a duel runs dozens of them.
process.setMaxListeners(100)

export const ETCD_KV = methodsOf('etcd/rpc.proto', 'etcdserverpb.KV')

/** A process of Balsa or etcd on loopback. It keeps its directory and ports across restarts, and dies with this process. */
export class NodeProcess {
  readonly id: string
  readonly dataDir: string
  /** The client address, as host:port. */
  readonly address: string
  readonly peerAddress: string
  readonly client: UnaryClient
  readonly #logFile: string
  #child: ChildProcess | undefined
  #allowExit: (() => void) | undefined

  constructor(dir: string, basePort: number, index: number, tls?: ClientCertificates) {
    this.id = `n${index + 1}`
    this.dataDir = join(dir, this.id)
    this.address = `127.0.0.1:${basePort + index}`
    this.peerAddress = `127.0.0.1:${basePort + PEER_PORT_OFFSET + index}`
    this.client = new UnaryClient(this.address, tls)
    this.#logFile = join(dir, `${this.id}.log`)
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  get isRunning(): boolean {
    return this.#child !== undefined && (this.#child.exitCode ?? this.#child.signalCode) === null
  }

  start([program, ...args]: readonly string[], env: Readonly<Record<string, string>> = {}): void {
    const log = openSync(this.#logFile, 'a')
    const child = spawn(program!, args, {
      stdio: ['ignore', log, log, 'ipc'],
      env: { ...process.env, ...env },
    })
    closeSync(log)
    const kill = (): void => void child.kill('SIGKILL')
    process.once('exit', kill)
    child.once('exit', () => process.off('exit', kill))
    this.#child = child
    this.#allowExit = failOnExit(
      child,
      (status) =>
        `${this.id} exited with ${status}. Its data is left in ${this.dataDir}.\n${this.log().slice(-2000)}`,
    )
  }

  /** Returns everything that the node has printed. */
  log(): string {
    return readFileSync(this.#logFile, 'utf8')
  }

  signal(name: NodeJS.Signals): void {
    this.#child?.kill(name)
  }

  /** Resolves once the process has exited. */
  async stop(signal: NodeJS.Signals): Promise<void> {
    this.#allowExit?.()
    if (this.#child !== undefined) await stopProcess(this.#child, signal)
  }

  /** Waits until the node serves a linearizable read. Both systems are asked through the etcd API. */
  serving(timeoutMs: number): Promise<void> {
    return this.until(() => this.client.call(ETCD_KV.Range!, { key: Buffer.from('probe') }, 1000), timeoutMs)
  }

  /** Repeats an attempt until it succeeds. Throws the end of the log if the node exits first. */
  async until(attempt: () => Promise<unknown>, timeoutMs: number): Promise<void> {
    const deadline = performance.now() + timeoutMs
    for (; ; await sleep(20)) {
      try {
        await attempt()
        return
      } catch (cause) {
        if (!this.isRunning)
          throw new Error(`${this.id} exited:\n${this.log().slice(-2000)}`, {
            cause,
          })
        if (performance.now() > deadline) throw cause
      }
    }
  }
}
