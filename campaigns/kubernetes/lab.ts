import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'

export const ROOT = join(import.meta.dirname, '..', '..')
const MACHINES = 5
/** Hosts the clients. Balsa's pods use it only if there are five of them, so it is never drained. */
export const CLIENT_MACHINE = `node${MACHINES}`
const MAX_WAIT_MS = 240_000

/** A Kubernetes cluster on this host, run by the scripts in lab/. */
export class Lab {
  readonly directory: string
  readonly print: (text: string) => void
  readonly #signal: AbortSignal

  constructor(directory: string, signal: AbortSignal, print: (text: string) => void) {
    this.directory = directory
    this.#signal = signal
    this.print = print
  }

  get isUp(): boolean {
    return existsSync(join(this.directory, 'nodes'))
  }

  /** Why the lab cannot run on this host, or an empty string. */
  async obstacle(): Promise<string> {
    return process.platform === 'linux' ? (await this.script('check')).trim() : 'the lab needs Linux'
  }

  async up(): Promise<void> {
    await this.run('env', [`NODES=${MACHINES}`, scriptPath('up'), this.directory])
    await this.kubectl(['taint', 'node', CLIENT_MACHINE, 'clients:PreferNoSchedule'])
  }

  /** Also works after an interruption, and cannot be interrupted itself. */
  async down(): Promise<void> {
    await run(scriptPath('down'), [this.directory])
  }

  script(name: string, ...args: string[]): Promise<string> {
    return this.run(scriptPath(name), [this.directory, ...args])
  }

  kubectl(args: readonly string[], input?: string): Promise<string> {
    return this.run(join(this.directory, 'bin', 'kubectl'), args, input)
  }

  helm(args: readonly string[]): Promise<string> {
    return this.run(join(this.directory, 'bin', 'helm'), args)
  }

  run(program: string, args: readonly string[], input?: string): Promise<string> {
    return run(program, args, this.#signal, input)
  }

  /** The directory on this host that backs a persistent volume. */
  pathOf(volume: string): string {
    const [machine = '', number = ''] = volume.split('-')
    return join(this.directory, machine, 'lib', 'volumes', number)
  }

  sleep(ms: number): Promise<void> {
    return setTimeout(ms, undefined, { signal: this.#signal })
  }

  /** Repeats a check until it stops throwing. */
  async until<T>(what: string, check: () => Promise<T>): Promise<T> {
    const deadline = performance.now() + MAX_WAIT_MS
    for (;;) {
      try {
        return await check()
      } catch (error) {
        if (performance.now() > deadline)
          throw new Error(`timed out waiting for ${what}: ${(error as Error).message}`)
      }
      await this.sleep(1000)
    }
  }
}

function scriptPath(name: string): string {
  return join(import.meta.dirname, 'lab', `${name}.sh`)
}

/** Returns the program's output. After an abort, it rejects only once the program and its children have exited. */
async function run(
  program: string,
  args: readonly string[],
  signal?: AbortSignal,
  input = '',
): Promise<string> {
  signal?.throwIfAborted()
  // In its own process group, so that Ctrl-C does not reach it and an abort reaches its children.
  const child = spawn(program, args, { cwd: ROOT, detached: true })
  let [stdout, stderr] = ['', '']
  child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text))
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text))
  child.stdin.on('error', () => {}).end(input)
  const stop = (): void => {
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid)
  }
  signal?.addEventListener('abort', stop)
  try {
    const [code] = (await once(child, 'close')) as [number | null]
    signal?.throwIfAborted()
    if (code === 0) return stdout
    const command = [program.split('/').at(-1), ...args].join(' ')
    throw new Error(`${command} exited with code ${code}\n${(stdout + stderr).trim().slice(-3000)}`)
  } finally {
    signal?.removeEventListener('abort', stop)
  }
}
