import { execFile } from 'node:child_process'
import { delimiter } from 'node:path'

/** Go's usual location, in case it is not on the PATH. */
const GO_BIN = '/usr/local/go/bin'

/** Timeouts for running a program and for an installation, in milliseconds. */
const RUN_MS = 30_000
export const INSTALL_MS = 10 * 60_000

interface RunOptions {
  readonly timeoutMs?: number
  readonly cwd?: string
  readonly env?: Readonly<Record<string, string>>
  readonly input?: Uint8Array | string
  /** The user to run as. Requires root. */
  readonly user?: User
}

export interface User {
  readonly uid: number
  readonly gid: number
}

/**
 * Runs a program and resolves to its output, one character per byte. Rejects with the output if the program fails.
 */
export function run(file: string, args: readonly string[], options: RunOptions = {}): Promise<string> {
  const { timeoutMs = RUN_MS, cwd, env, input, user } = options
  const how = {
    cwd,
    ...user,
    env: { ...process.env, PATH: `${process.env.PATH}${delimiter}${GO_BIN}`, ...env },
    encoding: 'latin1',
    maxBuffer: 64 * 1024 * 1024,
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  } as const
  return new Promise((resolve, reject) => {
    const child = execFile(file, args, how, (error, stdout, stderr) => {
      if (error === null) resolve(stdout)
      else {
        const why = error.killed ? `it took more than ${timeoutMs / 1000} s` : `exit code ${error.code}`
        reject(new Error(`${file}: ${why}\n${(stdout + stderr).slice(-2000)}`))
      }
    })
    // The program may exit without reading all of its input.
    child.stdin?.on('error', () => {})
    child.stdin?.end(input)
  })
}

/** Whether a program is installed and runs. */
export function isInstalled(file: string, ...args: string[]): Promise<boolean> {
  return run(file, args).then(
    () => true,
    () => false,
  )
}
