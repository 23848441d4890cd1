import { type ChildProcess, spawn } from 'node:child_process'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { CLI } from '../command.ts'

export const ROOT = join(import.meta.dirname, '..', '..')

/** How long a program may take to clean up after SIGTERM. */
const STOP_TIMEOUT_MS = 10_000

interface Running {
  readonly child: ChildProcess
  /** Resolves to the exit code, or the name of the signal. */
  readonly exited: Promise<number | string>
}

/** The programs of one section. Each has its own process group, so that stopping it also stops its servers. */
export class Programs implements AsyncDisposable {
  readonly #dir: string
  readonly #outputFile: string
  readonly #log: (text: string) => void
  readonly #running: Running[] = []
  #isStopped = false

  /**
   * @param dir the programs' temporary directory
   * @param outputFile receives their results as they arrive, so that a later failure does not lose them
   */
  constructor(dir: string, outputFile: string, log: (text: string) => void) {
    this.#dir = dir
    this.#outputFile = outputFile
    this.#log = log
  }

  /**
   * Runs a benchmark with `--json`, and returns the objects that it prints.
   * @throws Error if its exit code is not one of `exitCodes`
   */
  async run<T>(file: string, args: readonly string[], exitCodes: readonly unknown[] = [0]): Promise<T[]> {
    this.#log(`${file} ${args.join(' ')}`)
    const lines: string[] = []
    const { exited } = this.#start([...RUN_TYPESCRIPT, join(ROOT, file), ...args, '--json'], (line) => {
      if (!line.startsWith('{')) return this.#log(line)
      lines.push(line)
      appendFileSync(this.#outputFile, `${line}\n`)
    })
    const code = await exited
    if (!exitCodes.includes(code)) throw new Error(`${file} exited with ${code}`)
    return lines.map((line) => JSON.parse(line) as T)
  }

  /** Like `run`, for a benchmark that prints one object. */
  async runForOne<T>(file: string, args: readonly string[]): Promise<T> {
    const results = await this.run<T>(file, args)
    if (results.length !== 1) throw new Error(`${file} printed ${results.length} results instead of one`)
    return results[0]!
  }

  /** Starts `balsa cluster start --relay` on free ports, and returns its directory once it serves. */
  startCluster(): Promise<string> {
    const dir = join(this.#dir, 'cluster')
    return new Promise((resolve, reject) => {
      const args = [CLI, 'cluster', 'start', '--relay', '--dir', dir, '--base-port', '0']
      // The console's address is printed once there is a leader.
      const { exited } = this.#start(args, (line) => line.includes('/console') && resolve(dir))
      void exited.then((code) => reject(new Error(`the cluster exited with ${code}`)))
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    for (const { child, exited } of this.#running.splice(0).reverse()) {
      signalGroup(child, 'SIGTERM')
      await Promise.race([exited, sleep(STOP_TIMEOUT_MS, undefined, { ref: false })])
      signalGroup(child, 'SIGKILL')
    }
  }

  #start(args: readonly string[], onLine: (line: string) => unknown): Running {
    if (this.#isStopped) throw new Error('the section was stopped')
    const child = spawn(process.execPath, args, {
      cwd: ROOT,
      env: { ...process.env, TMPDIR: this.#dir },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    })
    createInterface(child.stdout).on('line', onLine)
    createInterface(child.stderr).on('line', this.#log)
    const exited = new Promise<number | string>((resolve) => {
      child.once('close', (code, signal) => resolve(code ?? signal!))
      child.once('error', ({ message }) => resolve(message))
    })
    this.#running.push({ child, exited })
    return { child, exited }
  }
}

function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  try {
    if (pid !== undefined) process.kill(-pid, signal)
  } catch {
    // All of its processes have exited.
  }
}
