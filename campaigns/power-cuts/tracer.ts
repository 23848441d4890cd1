import { execFileSync } from 'node:child_process'
import { constants, openSync } from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'

/** The system calls that decide what survives a power cut. With `?`, strace accepts one that this machine lacks. */
const CALLS = 'fsync,fdatasync,?rename,renameat,renameat2,?unlink,unlinkat,?mkdir,mkdirat'

/** Each of them is held back for this long, so that a cut can land before the call that it is aimed at. */
const DELAY_MICROS = 1500

/** With -D, the traced program is the caller's own child, so signals and the exit code are its own. */
const STRACE = ['strace', '-D', '-f', '--seccomp-bpf', '-qq']

/** Runs a program whose syncs succeed without doing anything. */
export const WITHOUT_SYNCS: readonly string[] = [
  ...STRACE,
  ...['-o', '/dev/null', '-e', 'trace=fsync,fdatasync', '-e', 'inject=fsync,fdatasync:retval=0'],
]

/** Reports the syncs, renames and removals of the processes that run under it, as each begins. */
export class Tracer implements Disposable {
  /** The command that a traced one is appended to. */
  readonly command: readonly string[]
  readonly #output: Socket
  #aim: { readonly pattern: RegExp; left: number; readonly hit: (call: string) => void } | undefined

  constructor() {
    const fifo = join(temporaryDirectory(), 'calls')
    execFileSync('mkfifo', [fifo])
    // Being a writer too keeps the pipe open between processes.
    const fd = openSync(fifo, constants.O_RDWR | constants.O_NONBLOCK)
    this.#output = new Socket({ fd, writable: false }).setEncoding('utf8')
    this.#output.on('data', (text: string) => this.#read(text))
    const delay = `inject=${CALLS}:delay_enter=${DELAY_MICROS}`
    this.command = [...STRACE, '-y', '-o', fifo, '-e', `trace=${CALLS}`, '-e', 'signal=none', '-e', delay]
  }

  /** Resolves to the `nth` call from now that matches, such as `fdatasync(21</data/log/000003.log>`. */
  next(pattern: RegExp, nth: number): Promise<string> {
    return new Promise((hit) => (this.#aim = { pattern, left: nth, hit }))
  }

  [Symbol.dispose](): void {
    this.#output.destroy()
  }

  #read(text: string): void {
    for (const [call] of text.matchAll(/\b\w+\([^)\n]*/g)) {
      const aim = this.#aim
      if (aim === undefined || !aim.pattern.test(call) || --aim.left > 0) continue
      this.#aim = undefined
      aim.hit(call)
    }
  }
}
