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
import { constants } from 'node:os'
import { join } from 'node:path'
import { bundleClient, bundleProgram, bundleTesting, bundleTypes, hasTypes } from './bundles.mjs'
import { takeLock } from './lock.mjs'

const ON_WINDOWS = process.platform === 'win32'

/** What a build depends on, besides the packages. */
const SOURCES = ['src', 'protos', 'tsconfig.json', 'tsconfig.build.json', 'package-lock.json']

/**
 * Installs the packages and builds `dist`, each only if it is out of date. What is new is made in a folder of
 * its own and put in place by renaming, so that a node that runs from this clone never sees half of it, and a
 * failure leaves what was there. Several at once wait for each other.
 *
 * @param {string} root the clone
 * @param {{ rebuild?: boolean, types?: boolean }} [options] `rebuild`: build even if nothing changed. `types`: also make
 *   the declarations that only packages need
 * @returns {Promise<boolean>} whether all is in place; if not, it has said why
 */
export async function setUp(root, options = {}) {
  const isTyped = () => !options.types || hasTypes(root)
  if (!options.rebuild && !installProblem(root) && hasCommand(root) && !buildProblem(root) && isTyped())
    return true
  const cache = join(root, '.cache')
  mkdirSync(cache, { recursive: true })
  const release = await takeLock(join(cache, 'setup.lock'), {
    onWait: (pid) => say(`another start, test or build of this clone is setting up (pid ${pid}): waiting`),
  })
  try {
    removeLeftovers(root)
    const missing = installProblem(root)
    if (missing && !(await timed(`npm ci (${missing})`, () => install(root)))) return false
    linkCommand(root)
    const stale = options.rebuild ? 'asked for' : buildProblem(root)
    if (stale && !(await timed(`building (${stale})`, () => build(root)))) return false
    return isTyped() || (await timed('bundling the types', () => bundleTypes(root)))
  } finally {
    removeLeftovers(root)
    release()
  }
}

/** @param {string} text */
function say(text) {
  // Standard output belongs to the command that needs this, such as `npm pack --json`.
  console.error(`balsa: ${text}`)
}

/**
 * @param {string} what
 * @param {() => Promise<boolean>} work
 */
async function timed(what, work) {
  const began = performance.now()
  say(`${what} …`)
  const done = await work()
  if (done) say(`done in ${((performance.now() - began) / 1000).toFixed(1)} s`)
  return done
}

// ---- packages ----

/**
 * @typedef {object} LockedPackage
 * @property {string} [version]
 * @property {string} [integrity]
 * @property {boolean} [optional]
 * @property {string[]} [os]
 * @property {string[]} [cpu]
 */

/**
 * Why the packages must be installed, or `undefined` if they are as the lock file says. What npm wrote down
 * about its last installation (`node_modules/.package-lock.json`, its last act) is what this goes by, so that
 * an `npm ci` by hand counts as well as one from here.
 *
 * @param {string} root
 * @returns {string | undefined}
 */
export function installProblem(root) {
  const modules = join(root, 'node_modules')
  if (!existsSync(modules)) return 'nothing is installed yet'
  const installed = readPackages(join(modules, '.package-lock.json'))
  if (!installed) return 'the last installation was not finished'
  const locked = readPackages(join(root, 'package-lock.json')) ?? {}
  for (const [path, wanted] of Object.entries(locked)) {
    const found = installed[path]
    if (path === '' || (!found && wanted.optional && !isForThisPlatform(wanted))) continue
    if (found?.version !== wanted.version || found?.integrity !== wanted.integrity)
      return 'the lock file changed'
  }
  for (const path of Object.keys(installed)) {
    if (!locked[path]) return 'the lock file changed'
    if (!existsSync(join(root, path, 'package.json'))) return `${path} is missing`
  }
  return undefined
}

/**
 * @param {string} file
 * @returns {Record<string, LockedPackage> | undefined}
 */
function readPackages(file) {
  const text = readText(file)
  return text === undefined ? undefined : JSON.parse(text).packages
}

/** @param {LockedPackage} wanted */
function isForThisPlatform(wanted) {
  return (
    (wanted.os ?? [process.platform]).includes(process.platform) &&
    (wanted.cpu ?? [process.arch]).includes(process.arch)
  )
}

/** @param {string} root */
function commandFile(root) {
  return join(root, 'node_modules', '.bin', ON_WINDOWS ? 'balsa.cmd' : 'balsa')
}

/** @param {string} root */
function hasCommand(root) {
  return lstatSync(commandFile(root), { throwIfNoEntry: false }) !== undefined
}

/**
 * Makes `npx balsa` run this clone. npm links only the commands of dependencies, so `npx` would keep its own copy or
 * look for a package of that name in the registry.
 * @param {string} root
 */
function linkCommand(root) {
  rmSync(commandFile(root), { force: true })
  // Windows lets only some users make links, and runs no JavaScript by itself.
  if (ON_WINDOWS) writeFileSync(commandFile(root), '@node "%~dp0..\\..\\dist\\cli\\main.js" %*\r\n')
  else symlinkSync(join('..', '..', 'dist', 'cli', 'main.js'), commandFile(root))
}

/** @param {string} root */
async function install(root) {
  const place = join(root, '.cache', `install-${process.pid}`)
  mkdirSync(place, { recursive: true })
  for (const file of ['package.json', 'package-lock.json', '.npmrc'])
    copyFileSync(join(root, file), join(place, file))
  // The packages that build and test are wanted even where NODE_ENV says production.
  const flags = ['ci', '--include=dev', '--prefer-offline', '--no-audit', '--no-fund', '--loglevel=error']
  const code = await runNpm(flags, place)
  if (code !== 0) {
    say(`npm ci failed with exit code ${code}; nothing was changed. Fix the error above and try again.`)
    return false
  }
  replaceFolder(root, join(place, 'node_modules'), 'node_modules')
  // Nothing else limits the growth of the caches.
  removeEntries(join(root, '.cache'), /^(erased$|tests-)/)
  return true
}

// ---- dist ----

/**
 * Why `dist` must be built, or `undefined` if it is what the sources make.
 *
 * @param {string} root
 * @returns {string | undefined}
 */
export function buildProblem(root) {
  const stamp = readText(stampFile(join(root, 'dist')))
  if (stamp === undefined) return 'there is no build yet'
  return stamp === hashOfSources(root) ? undefined : 'the sources changed'
}

/** @param {string} folder */
function stampFile(folder) {
  return join(folder, '.sources')
}

/** @param {string} root */
async function build(root) {
  // Beside dist, not deeper: the source maps hold relative paths.
  const place = `.build-${process.pid}`
  const before = hashOfSources(root)
  const commit = commitOf(root)
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc')
  const code = await run(process.execPath, [compiler, '-p', 'tsconfig.build.json', '--outDir', place], root)
  if (code !== 0) {
    say('the build failed; what the compiler says stands above. The last good build, if any, stays in dist.')
    return false
  }
  await bundleProgram(join(root, place))
  await bundleClient(join(root, place), join(root, place, 'index.cjs'), 'cjs')
  await bundleTesting(join(root, place))
  writeFileSync(join(root, place, 'commit'), commit)
  // Of the sources as they were before: what changed during the build is found the next time.
  writeFileSync(stampFile(join(root, place)), before)
  replaceFolder(root, join(root, place), 'dist')
  return true
}

/**
 * The commit that the sources are from, with `-dirty` if they differ from it. Empty if unknown.
 * @param {string} root
 */
export function commitOf(root) {
  // Git would otherwise report the commit of any repository that contains this directory.
  if (!existsSync(join(root, '.git'))) return ''
  /** @param {string[]} args */
  const git = (...args) => spawnSync('git', ['--no-optional-locks', ...args], { cwd: root, encoding: 'utf8' })
  const head = git('rev-parse', 'HEAD')
  if (head.status !== 0) return ''
  const isDirty = git('status', '--porcelain', '--', ...SOURCES).stdout !== ''
  return head.stdout.slice(0, 8) + (isDirty ? '-dirty' : '')
}

/**
 * A hash of everything that the build is made from.
 * @param {string} root
 */
export function hashOfSources(root) {
  const hash = createHash('sha256')
  for (const source of SOURCES) {
    for (const file of filesBelow(join(root, source))) {
      const bytes = readFileSync(join(root, source, file))
      hash.update(`${source}/${file} ${bytes.length}\n`).update(bytes)
    }
  }
  return hash.digest('hex')
}

/**
 * The files of a folder and its folders, sorted, relative to it; of a file, only itself, as ''.
 * @param {string} path
 * @returns {string[]}
 */
function filesBelow(path) {
  try {
    const entries = readdirSync(path, { recursive: true, withFileTypes: true })
    const files = entries.filter((entry) => entry.isFile())
    return files.map((entry) => join(entry.parentPath, entry.name).slice(path.length + 1)).sort()
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOTDIR') return ['']
    throw error
  }
}

// ---- both ----

/**
 * Puts a finished folder in the place of `name`. Between the two renames there is nothing, for some microseconds.
 * @param {string} root
 * @param {string} finished
 * @param {string} name
 */
function replaceFolder(root, finished, name) {
  const old = join(root, '.cache', `old-${name}-${process.pid}`)
  if (existsSync(join(root, name))) renameSync(join(root, name), old)
  renameSync(finished, join(root, name))
  rmSync(old, { recursive: true, force: true })
}

/**
 * Removes what an interrupted set-up left. Only the holder of the lock may.
 * @param {string} root
 */
function removeLeftovers(root) {
  removeEntries(join(root, '.cache'), /^(install|old)-/)
  removeEntries(root, /^\.build-/)
}

/**
 * @param {string} directory
 * @param {RegExp} pattern
 */
function removeEntries(directory, pattern) {
  for (const name of readdirSync(directory))
    if (pattern.test(name)) rmSync(join(directory, name), { recursive: true, force: true })
}

/**
 * Runs npm: the one that runs this, if one does.
 *
 * @param {string[]} args
 * @param {string} cwd
 * @returns {Promise<number>} its exit code
 */
export function runNpm(args, cwd) {
  const npm = process.env['npm_execpath']
  return npm ? run(process.execPath, [npm, ...args], cwd) : run('npm', args, cwd)
}

/**
 * Runs a program on this terminal. If this process is told to end meanwhile, the program is too.
 *
 * @param {string} program
 * @param {string[]} args
 * @param {string} cwd
 * @returns {Promise<number>} its exit code
 */
async function run(program, args, cwd) {
  const child = spawn(program, args, { cwd, stdio: ['ignore', process.stderr, 'inherit'] })
  /** @param {NodeJS.Signals} signal */
  const stop = (signal) => {
    child.kill()
    // The next setup takes over the lock and removes the leftovers.
    process.exit(128 + constants.signals[signal])
  }
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP']
  for (const signal of signals) process.on(signal, stop)
  const [code] = await once(child, 'close')
  for (const signal of signals) process.off(signal, stop)
  return code ?? 1
}

/**
 * @param {string} file
 * @returns {string | undefined} `undefined` if there is no such file
 */
function readText(file) {
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined
}
