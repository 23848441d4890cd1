import { spawn, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { basename, delimiter, join } from 'node:path'
import { convertProcessSignalToExitCode } from 'node:util'
import {
  bundleClient,
  bundleGrpcJsStack,
  bundleProgram,
  bundleTesting,
  bundleTypes,
  compile,
  hasTypes,
} from './bundles.ts'
import { takeLock } from './lock.mjs'

const ON_WINDOWS = process.platform === 'win32'

/** What a build depends on, besides the packages. */
const SOURCES = ['src', 'protos', 'tsconfig.json', 'tsconfig.build.json', 'package-lock.json']

/**
 * Installs the packages and builds `dist`, if they are out of date. Each is prepared in a temporary directory and
 * renamed into place, so a node running from this clone never sees a partial result, and a failure changes nothing.
 * Concurrent calls wait for each other.
 *
 * @param root the clone
 * @param options `rebuild`: build even if nothing changed. `types`: also
 *   build the type declarations, which only packages need
 * @returns whether it succeeded; errors have already been printed
 */
export async function setUp(
  root: string,
  options: { rebuild?: boolean; types?: boolean } = {},
): Promise<boolean> {
  const isTyped = () => !options.types || hasTypes(root)
  if (!options.rebuild && !installProblem(root) && hasCommand(root) && !buildProblem(root) && isTyped())
    return true
  const cache = join(root, '.cache')
  mkdirSync(cache, { recursive: true })
  const release = await takeLock(join(cache, 'setup.lock'), {
    onWait: (pid) => log(`waiting for another process (pid ${pid}) to finish setting up this clone`),
  })
  try {
    removeLeftovers(root)
    const missing = installProblem(root)
    if (missing && !(await timed(`npm ci (${missing})`, () => install(root)))) return false
    linkCommand(root)
    const stale = options.rebuild ? 'forced' : buildProblem(root)
    if (stale && !(await timed(`building (${stale})`, () => build(root)))) return false
    return isTyped() || (await timed('building the type declarations', () => buildTypes(root)))
  } finally {
    removeLeftovers(root)
    release()
  }
}

function log(text: string): void {
  // Standard output belongs to the calling command, such as `npm pack --json`.
  console.error(`balsa: ${text}`)
}

async function timed(what: string, work: () => Promise<boolean>): Promise<boolean> {
  const startedAt = performance.now()
  log(`${what} …`)
  const done = await work()
  if (done) log(`done in ${((performance.now() - startedAt) / 1000).toFixed(1)} s`)
  return done
}

// ---- packages ----

interface LockedPackage {
  version?: string
  integrity?: string
  optional?: boolean
  os?: string[]
  cpu?: string[]
  libc?: string[]
}

/**
 * Returns why the packages must be installed, or `undefined` if they match the lock file. Relies on
 * `node_modules/.package-lock.json`, which npm writes last, so a manual `npm ci` counts too.
 */
export function installProblem(root: string): string | undefined {
  const modules = join(root, 'node_modules')
  if (!existsSync(modules)) return 'nothing is installed yet'
  const installed = readPackages(join(modules, '.package-lock.json'))
  if (!installed) return 'the last installation was not finished'
  const locked = readPackages(join(root, 'package-lock.json')) ?? {}
  for (const [path, expected] of Object.entries(locked)) {
    const found = installed[path]
    if (path === '' || (!found && expected.optional && !isNeededHere(expected))) continue
    if (found?.version !== expected.version || found?.integrity !== expected.integrity)
      return 'the lock file changed'
  }
  for (const path of Object.keys(installed)) {
    if (!locked[path]) return 'the lock file changed'
    if (!existsSync(join(root, path, 'package.json'))) return `${path} is missing`
  }
  return undefined
}

function readPackages(file: string): Record<string, LockedPackage> | undefined {
  const text = readText(file)
  return text === undefined
    ? undefined
    : (JSON.parse(text) as { packages: Record<string, LockedPackage> }).packages
}

/** Whether npm is sure to install an optional package. It chooses among the builds for different C libraries by itself. */
function isNeededHere(expected: LockedPackage): boolean {
  return (
    expected.libc === undefined &&
    (expected.os ?? [process.platform]).includes(process.platform) &&
    (expected.cpu ?? [process.arch]).includes(process.arch)
  )
}

function commandFile(root: string): string {
  return join(root, 'node_modules', '.bin', ON_WINDOWS ? 'balsa.cmd' : 'balsa')
}

function hasCommand(root: string): boolean {
  return lstatSync(commandFile(root), { throwIfNoEntry: false }) !== undefined
}

/**
 * Links `balsa` to this clone. npm links only the commands of dependencies, so `npx` would keep its own copy or
 * look for a package of that name in the registry.
 */
function linkCommand(root: string): void {
  rmSync(commandFile(root), { force: true })
  // Windows restricts symlinks, and cannot execute JavaScript files directly.
  if (ON_WINDOWS) writeFileSync(commandFile(root), '@node "%~dp0..\\..\\dist\\cli\\main.js" %*\r\n')
  else symlinkSync(join('..', '..', 'dist', 'cli', 'main.js'), commandFile(root))
}

async function install(root: string): Promise<boolean> {
  const tempDir = join(root, '.cache', `install-${process.pid}`)
  mkdirSync(tempDir, { recursive: true })
  for (const file of ['package.json', 'package-lock.json', '.npmrc'])
    copyFileSync(join(root, file), join(tempDir, file))
  // Dev dependencies are needed even if NODE_ENV is production.
  const flags = ['ci', '--include=dev', '--prefer-offline', '--no-audit', '--no-fund', '--loglevel=error']
  const code = await runNpm(flags, tempDir)
  if (code !== 0) {
    log(`npm ci failed with exit code ${code}; nothing was changed. Fix the error above and try again.`)
    return false
  }
  replaceDirectory(root, join(tempDir, 'node_modules'), 'node_modules')
  // Nothing else limits the growth of the caches.
  removeEntries(join(root, '.cache'), /^compiled$/)
  return true
}

// ---- dist ----

/** Returns why `dist` must be built, or `undefined` if it is up to date. */
export function buildProblem(root: string): string | undefined {
  const stamp = readText(stampFile(join(root, 'dist')))
  if (stamp === undefined) return 'there is no build yet'
  return stamp === hashOfSources(root) ? undefined : 'the sources changed'
}

function stampFile(dir: string): string {
  return join(dir, '.sources')
}

async function build(root: string): Promise<boolean> {
  // At the same depth as dist, because source maps contain relative paths.
  const tempDir = `.build-${process.pid}`
  const before = hashOfSources(root)
  const commit = commitOf(root)
  if (!(await compile(root, join(root, tempDir)))) {
    log('the build failed; see the compiler errors above. dist was not changed.')
    return false
  }
  await bundleProgram(join(root, tempDir))
  await bundleClient(join(root, tempDir), join(root, tempDir), 'cjs')
  await bundleGrpcJsStack(join(root, tempDir))
  await bundleTesting(join(root, tempDir))
  writeFileSync(join(root, tempDir, 'commit'), commit)
  // Use the hash from before the build, so that edits made during the build trigger another one.
  writeFileSync(stampFile(join(root, tempDir)), before)
  replaceDirectory(root, join(root, tempDir), 'dist')
  return true
}

async function buildTypes(root: string): Promise<boolean> {
  const compiler = join(root, 'node_modules', '@typescript', 'native', 'bin', 'tsc')
  const args = [compiler, '-p', 'tsconfig.build.json', '--noCheck']
  return (await run(process.execPath, args, root)) === 0 && bundleTypes(root)
}

/** The commit that the sources are from, with `-dirty` if they differ from it. Empty if unknown. */
export function commitOf(root: string): string {
  // Git would otherwise report the commit of any repository that contains this directory.
  if (!existsSync(join(root, '.git'))) return ''
  const git = (...args: string[]) =>
    spawnSync('git', ['--no-optional-locks', ...args], { cwd: root, encoding: 'utf8' })
  const head = git('rev-parse', 'HEAD')
  if (head.status !== 0) return ''
  const isDirty = git('status', '--porcelain', '--', ...SOURCES).stdout !== ''
  return head.stdout.slice(0, 8) + (isDirty ? '-dirty' : '')
}

/** A hash of all build inputs. */
export function hashOfSources(root: string): string {
  const hash = createHash('sha256')
  for (const source of SOURCES) {
    for (const file of listFiles(join(root, source))) {
      const bytes = readFileSync(join(root, source, file))
      hash.update(`${source}/${file} ${bytes.length}\n`).update(bytes)
    }
  }
  return hash.digest('hex')
}

/** Lists a directory's files recursively, as sorted relative paths. Returns `['']` if `path` is a file. */
function listFiles(path: string): string[] {
  try {
    const entries = readdirSync(path, { recursive: true, withFileTypes: true })
    const files = entries.filter((entry) => entry.isFile())
    return files.map((entry) => join(entry.parentPath, entry.name).slice(path.length + 1)).sort()
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOTDIR') return ['']
    throw error
  }
}

// ---- helpers ----

/** Replaces the directory `name` with `finished`. It is missing for a few microseconds between the two renames. */
function replaceDirectory(root: string, finished: string, name: string): void {
  const old = join(root, '.cache', `old-${name}-${process.pid}`)
  if (existsSync(join(root, name))) renameSync(join(root, name), old)
  renameSync(finished, join(root, name))
  rmSync(old, { recursive: true, force: true })
}

/** Cleans up after an interrupted setup. The caller must hold the lock. */
function removeLeftovers(root: string): void {
  removeEntries(join(root, '.cache'), /^(install|old)-/)
  removeEntries(root, /^\.build-/)
}

function removeEntries(directory: string, pattern: RegExp): void {
  for (const name of readdirSync(directory))
    if (pattern.test(name)) rmSync(join(directory, name), { recursive: true, force: true })
}

/**
 * Runs npm, preferring the one that started this script.
 *
 * @returns its exit code
 */
export async function runNpm(args: string[], cwd: string): Promise<number> {
  const script = npmScript()
  if (script !== undefined) return run(process.execPath, [script, ...args], cwd)
  try {
    return await run('npm', args, cwd)
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ENOENT')) throw error
    log('npm is not on the PATH. Install it (it comes with Node.js), and run the same command again.')
    return 1
  }
}

/** @returns npm's main file, or `undefined` to run the `npm` on the PATH */
function npmScript(): string | undefined {
  // pnpm, Yarn and Bun set this variable too, but cannot install from npm's lock file.
  const starter = process.env['npm_execpath'] ?? ''
  if (basename(starter) === 'npm-cli.js') return starter
  if (!ON_WINDOWS) return undefined
  // Only a shell can run npm.cmd.
  return (process.env['PATH'] ?? '')
    .split(delimiter)
    .map((directory) => join(directory, 'node_modules', 'npm', 'bin', 'npm-cli.js'))
    .find((path) => existsSync(path))
}

/**
 * Runs a program on this terminal. If this process receives a termination signal, the program is stopped too.
 *
 * @returns its exit code
 */
async function run(program: string, args: string[], cwd: string): Promise<number> {
  const child = spawn(program, args, { cwd, stdio: ['ignore', process.stderr, 'inherit'] })
  const stop = (signal: NodeJS.Signals) => {
    child.kill()
    // The next setup takes over the lock and removes the leftovers.
    process.exit(convertProcessSignalToExitCode(signal))
  }
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP']
  for (const signal of signals) process.on(signal, stop)
  const [code] = (await once(child, 'close')) as [number | null]
  for (const signal of signals) process.off(signal, stop)
  return code ?? 1
}

/** @returns `undefined` if there is no such file */
function readText(file: string): string | undefined {
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined
}
