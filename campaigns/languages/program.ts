import assert from 'node:assert/strict'
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import { until } from '../../test/support/until.ts'

export type Variables = Readonly<Record<string, string>>

/** Longer than the examples' deadline, so that their own error is the one reported. */
const TIMEOUT_MS = 90_000

/** A running example, which is driven through its standard input. */
export class Program {
  /** Its output so far. */
  readonly lines: string[] = []
  readonly #name: string
  readonly #child: ChildProcessWithoutNullStreams
  #errors = ''
  #exit: number | string | undefined

  constructor(command: readonly string[], cwd: string, env: Variables, signal: AbortSignal) {
    const [file, ...args] = command
    this.#name = command.join(' ')
    this.#child = spawn(file!, args, { cwd, env: { ...process.env, ...env }, signal, killSignal: 'SIGKILL' })
    this.#child.on('error', (error) => (this.#errors += error.message))
    this.#child.on('close', (code, killedBy) => (this.#exit = code ?? killedBy!))
    this.#child.stderr.on('data', (chunk: Buffer) => (this.#errors += chunk.toString()))
    // An early exit is reported by whatever waits for the program.
    this.#child.stdin.on('error', () => {})
    createInterface({ input: this.#child.stdout }).on('line', (line) => this.lines.push(line))
  }

  pressEnter(): void {
    this.#child.stdin.write('\n')
  }

  /** Waits for a line of output, counted from 0. */
  line(index: number): Promise<string> {
    return this.#until(`print line ${index + 1}`, () => {
      if (this.lines.length <= index) assert.equal(this.#exit, undefined, this.#evidence())
      return this.lines[index]
    })
  }

  endInput(): void {
    this.#child.stdin.end()
  }

  async exits(code = 0): Promise<void> {
    assert.equal(await this.#until('exit', () => this.#exit), code, this.#evidence())
  }

  #until<T>(what: string, poll: () => T | undefined): Promise<T> {
    return until(`a program to ${what}: `, poll, { timeoutMs: TIMEOUT_MS, evidence: () => this.#evidence() })
  }

  #evidence(): string {
    const state = this.#exit === undefined ? 'is running' : `exited with ${this.#exit}`
    return [`${this.#name} ${state}`, ...this.lines.slice(-3), this.#errors.slice(-2000)].join('\n')
  }
}
