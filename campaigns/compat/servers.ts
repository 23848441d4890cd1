import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { INSTALL_MS, isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { MissingDependencyError } from './suite.ts'

/** Finds a program, or installs it from conda-forge. @param version the argument that makes it print its version */
export async function programOf(name: string, version: string, condaPackage = name): Promise<string> {
  if (await isInstalled(name, version)) return name
  if (!(await isInstalled('micromamba', '--version')))
    throw new MissingDependencyError(`${name} is not installed`)
  const dir = temporaryDirectory()
  const install = ['create', '--yes', '--quiet', '--prefix', dir, '--channel', 'conda-forge', condaPackage]
  await run('micromamba', install, { timeoutMs: INSTALL_MS }).catch((error: Error) => {
    throw new MissingDependencyError(`cannot install ${name}: ${error.message}`)
  })
  return join(dir, 'bin', name)
}

/** A server that is stopped when this process exits, for whatever reason. */
export class ServerProcess implements Disposable {
  readonly #log: string
  readonly #child: ChildProcess
  readonly #terminate = (): void => void this.#child.kill('SIGTERM')

  constructor(program: string, args: readonly string[], dir: string, env: NodeJS.ProcessEnv = {}) {
    this.#log = join(dir, 'log')
    const log = openSync(this.#log, 'a')
    this.#child = spawn(program, args, {
      cwd: dir,
      env: { ...process.env, HOME: dir, XDG_CONFIG_HOME: dir, XDG_DATA_HOME: dir, ...env },
      stdio: ['ignore', log, log],
    })
    this.#child.on('error', (error) => appendFileSync(this.#log, error.message))
    process.once('exit', this.#terminate)
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** The tail of its log. */
  get log(): string {
    return readFileSync(this.#log, 'utf8').slice(-2000)
  }

  /** Kills it, simulating a crash. */
  async kill(): Promise<void> {
    process.off('exit', this.#terminate)
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'exit')
  }

  [Symbol.dispose](): void {
    process.off('exit', this.#terminate)
    this.#terminate()
  }
}
