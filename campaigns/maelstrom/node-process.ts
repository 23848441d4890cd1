import { spawn, type ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Envelope } from '../../src/tools/maelstrom/protocol.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/** How long a node may take to exit after its input is closed. */
const EXIT_TIMEOUT_MS = 10_000

/** The number of trailing log characters to keep. */
const LOG_LENGTH = 100_000

/** The command that runs `balsa maelstrom`. */
export function balsaMaelstrom(...flags: readonly string[]): readonly string[] {
  return [process.env.BALSA_NODE ?? process.execPath, CLI, 'maelstrom', ...flags]
}

/** One node as Maelstrom runs it: a process that reads and writes lines. */
export class NodeProcess {
  readonly id: string
  readonly #child: ChildProcess
  readonly #exited: Promise<number | null>
  #log = ''
  /** Lines on its standard output that are not messages. */
  readonly strayLines: string[] = []

  constructor(id: string, command: readonly string[], said: (envelope: Envelope) => void) {
    this.id = id
    const [program, ...args] = command
    this.#child = spawn(program!, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    this.#exited = new Promise((resolve, reject) => {
      this.#child.once('error', reject)
      this.#child.once('close', (code) => resolve(code))
    })
    // `close` reports the error; nothing awaits it before then.
    this.#exited.catch(() => {})
    this.#child.stdin!.on('error', () => {})
    this.#child.stderr!.on('data', (chunk: Buffer) => {
      this.#log = (this.#log + chunk.toString()).slice(-LOG_LENGTH)
    })
    createInterface({ input: this.#child.stdout! }).on('line', (line) => {
      try {
        said(JSON.parse(line) as Envelope)
      } catch {
        this.strayLines.push(line)
      }
    })
  }

  /** The tail of its standard error. */
  get log(): string {
    return this.#log
  }

  deliver(envelope: Envelope): void {
    this.#child.stdin!.write(`${JSON.stringify(envelope)}\n`)
  }

  /** Closes its input and waits for it to exit. Resolves to the exit code, or null if it had to be killed. */
  async close(): Promise<number | null> {
    this.#child.stdin!.end()
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), EXIT_TIMEOUT_MS)
    try {
      return await this.#exited
    } finally {
      clearTimeout(timer)
    }
  }
}
