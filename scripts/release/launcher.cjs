// The entry point of the single executable. LevelDB's addons must be files, so it unpacks the program into a private
// directory on first use. Everything then runs exactly as it does from the npm package.
/* eslint-disable @typescript-eslint/no-require-imports, @typescript-eslint/unbound-method,
   @typescript-eslint/no-unsafe-assignment -- It must be plain CommonJS. */
const fs = require('node:fs')
const { createRequire } = require('node:module')
const { tmpdir } = require('node:os')
const { dirname, isAbsolute, join } = require('node:path')
const { getAsset } = require('node:sea')

const START = 'start.cjs'

/** @param {string} target */
function unpack(target) {
  const content = require('node:zlib').gunzipSync(getAsset('content'))
  /** @type {[path: string, size: number][]} */
  const files = JSON.parse(getAsset('files', 'utf8'))
  const partial = fs.mkdtempSync(`${target}.partial-`)
  try {
    let offset = 0
    for (const [path, size] of files) {
      fs.mkdirSync(dirname(join(partial, path)), { recursive: true })
      fs.writeFileSync(join(partial, path), content.subarray(offset, (offset += size)), { mode: 0o700 })
    }
    fs.renameSync(partial, target)
  } catch (error) {
    fs.rmSync(partial, { recursive: true, force: true })
    // Another process may have been faster.
    if (!fs.existsSync(target)) throw error
  }
}

/**
 * Node's recursive mkdir reports a read-only file system as "no such file or directory".
 *
 * @param {string} path
 */
function makeDirectory(path) {
  if (!fs.existsSync(dirname(path))) makeDirectory(dirname(path))
  try {
    fs.mkdirSync(path, 0o700)
  } catch (error) {
    if (!fs.existsSync(path)) throw error
  }
}

/** @param {string} base */
function installIn(base) {
  const own = join(base, `balsa-${process.getuid?.()}`)
  makeDirectory(own)
  const stats = fs.lstatSync(own)
  if (!stats.isDirectory() || stats.uid !== process.getuid?.() || (stats.mode & 0o077) !== 0)
    throw new Error(`${own} must be a directory that only you can access`)
  const target = join(own, getAsset('id', 'utf8'))
  if (fs.existsSync(target) && !isIntact(target)) fs.rmSync(target, { recursive: true, force: true })
  if (!fs.existsSync(target)) unpack(target)
  try {
    fs.accessSync(join(target, START), fs.constants.X_OK)
  } catch {
    throw new Error('it is mounted noexec')
  }
  return target
}

/**
 * A cleaner of old files, or a power cut soon after unpacking, may have left only a part.
 *
 * @param {string} target
 */
function isIntact(target) {
  /** @type {[path: string, size: number][]} */
  const files = JSON.parse(getAsset('files', 'utf8'))
  return files.every(
    ([path, size]) => fs.statSync(join(target, path), { throwIfNoEntry: false })?.size === size,
  )
}

function install() {
  const { XDG_CACHE_HOME, HOME } = process.env
  const problems = []
  for (const base of [XDG_CACHE_HOME || (HOME && join(HOME, '.cache')), tmpdir()]) {
    try {
      if (base && isAbsolute(base)) return installIn(base)
    } catch (error) {
      problems.push(`  ${base}: ${/** @type {Error} */ (error).message}\n`)
    }
  }
  const advice = 'Set XDG_CACHE_HOME to a writable directory that allows executables, or install the .deb.'
  console.error(`balsa: cannot unpack the program:\n${problems.join('')}${advice}`)
  return process.exit(2)
}

const directory = install()
const main = join(directory, 'dist', 'cli', 'main.js')
const args = process.argv.slice(2)
// For hints, and for starting the nodes of a local cluster.
process.env.BALSA_EXECUTABLE = process.execPath
// Every option before the command except --json takes a value.
const command = args.find((arg, i) => !arg.startsWith('-') && !/^--(?!json$)[^=]+$/.test(args[i - 1] ?? ''))
// The allocator reads its settings only when a process starts.
if (command === 'serve' && process.env.MALLOC_ARENA_MAX === undefined && process.channel === undefined) {
  const { execve } = /** @type {{ execve(file: string, args: string[], env: object): never }} */ (
    /** @type {unknown} */ (process)
  )
  execve(process.execPath, [process.argv0, ...args], { ...process.env, MALLOC_ARENA_MAX: '2' })
}
process.argv = [process.execPath, main, ...args]
createRequire(main)(join(directory, START))
