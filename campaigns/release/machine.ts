// The release's files, and a machine without Node.js to run them on.
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { ClusterStatus } from '../../src/index.ts'
import { until } from '../../test/support/until.ts'

export const ROOT = join(import.meta.dirname, '..', '..')
export const RELEASE = join(ROOT, 'release')

export const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
export const executable = (arch: string): string => join(RELEASE, `balsa-${version}-linux-${arch}`)
export const DEBIAN_PACKAGE = join(RELEASE, `balsa_${version}_amd64.deb`)
export const work = mkdtempSync(join(tmpdir(), 'balsa-artifacts-'))
process.once('exit', () => rmSync(work, { recursive: true, force: true, maxRetries: 5 }))

/** A machine with only a shell. */
export const BARE = { PATH: join(work, 'bin'), HOME: work }
mkdirSync(BARE.PATH)
for (const name of ['sh', 'echo', 'rm']) symlinkSync(`/bin/${name}`, join(BARE.PATH, name))

export type Program = readonly [file: string, ...args: string[]]

export async function run([file, ...args]: Program, env = process.env, cwd = work): Promise<string> {
  return (await promisify(execFile)(file, args, { env, cwd, maxBuffer: 2 ** 26, timeout: 600_000 })).stdout
}

export function succeeds([file, ...args]: Program): boolean {
  return spawnSync(file, args, { stdio: 'ignore' }).status === 0
}

/** Those that an interrupted campaign must still stop. */
const running = new Set<ChildProcess>()
process.once('exit', () => running.forEach((child) => child.kill()))

export class Background implements AsyncDisposable {
  readonly child: ChildProcess
  /** Standard output and standard error so far. */
  output = ''
  readonly #ended: Promise<unknown>

  constructor([file, ...args]: Program, env: NodeJS.ProcessEnv) {
    this.child = spawn(file, args, { env, cwd: work, stdio: ['ignore', 'pipe', 'pipe'], timeout: 600_000 })
    for (const stream of [this.child.stdout!, this.child.stderr!])
      stream.on('data', (chunk) => (this.output += String(chunk)))
    running.add(this.child)
    this.#ended = once(this.child, 'exit').finally(() => running.delete(this.child))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.kill()
    await this.#ended
  }
}

export function statusWhen(
  balsa: (...args: string[]) => Promise<string>,
  holds: (status: ClusterStatus) => boolean,
) {
  const look = () =>
    balsa('status', '--json').then(
      (text) => {
        const status = JSON.parse(text) as ClusterStatus
        return status.nodes.every(({ health }) => health === 'serving') && holds(status) && status
      },
      () => undefined,
    )
  // An emulated node on a busy machine takes minutes to start.
  return until('the cluster', look, { timeoutMs: 300_000 })
}

/** Installs a Debian package under a root directory, by default a new one, and returns that. */
export async function installPackage(
  file = DEBIAN_PACKAGE,
  root = mkdtempSync(join(work, 'system-')),
): Promise<string> {
  for (const name of ['info', 'updates']) mkdirSync(join(root, 'var/lib/dpkg', name), { recursive: true })
  const dpkg = ['dpkg', `--root=${root}`, `--log=${root}/log`, '--force-depends', '--force-not-root'] as const
  await run([...dpkg, '--force-script-chrootless', '--install', file])
  return root
}
