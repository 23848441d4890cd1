import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { etcdDirectory } from '../../scripts/checks/needs.mjs'
import { isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { MissingDependencyError } from './suite.ts'

/** A Kubernetes API server consists of a thousand packages. */
const BUILD_TIMEOUT_MS = 30 * 60_000

/** Runs Go in a directory. Go caches its builds, so only the first run takes minutes. */
export async function go(dir: string, ...args: readonly string[]): Promise<string> {
  if (!(await isInstalled('go', 'version'))) throw new MissingDependencyError('Go is not installed')
  const flags = `${process.env.GOFLAGS ?? ''} -mod=mod -buildvcs=false`
  return run('go', args, { cwd: dir, env: { GOFLAGS: flags, GOBIN: dir }, timeoutMs: BUILD_TIMEOUT_MS })
}

/** The directory with `etcd`, `etcdctl` and `etcdutl`. */
export function etcdPrograms(): string {
  const dir = etcdDirectory(process.env)
  if (dir === undefined) throw new MissingDependencyError('Go cannot build etcd')
  return dir
}

/** Returns a writable copy of a module's source. @param module such as `k8s.io/api@v0.37.2` */
export async function sourceOf(module: string): Promise<string> {
  const dir = temporaryDirectory()
  await go(dir, 'mod', 'init', 'balsa.invalid/source')
  const { Dir } = JSON.parse(await fetched(module, go(dir, 'mod', 'download', '-json', module))) as {
    readonly Dir: string
  }
  const copy = join(dir, 'source')
  cpSync(Dir, copy, { recursive: true })
  await run('chmod', ['-R', 'u+w', copy])
  return copy
}

/** Replaces text in a file. The text must be present. */
export function edit(file: string, from: string | RegExp, to: string): void {
  const text = readFileSync(file, 'utf8')
  const edited = text.replace(from, to)
  if (edited === text) throw new Error(`${file} has no ${String(from)}`)
  writeFileSync(file, edited)
}

/** An unreachable registry is not a Balsa failure. */
function fetched(what: string, fetching: Promise<string>): Promise<string> {
  return fetching.catch((error: unknown) => {
    throw error instanceof MissingDependencyError
      ? error
      : new MissingDependencyError(`cannot fetch ${what}: ${(error as Error).message}`)
  })
}
