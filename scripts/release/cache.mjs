// The directory that the single executable unpacks its program into.
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { crc32, gunzipSync } from 'node:zlib'

/**
 * @typedef {object} Program
 * @property {string} id the version and a hash
 * @property {[path: string, size: number, checksum: number][]} files
 * @property {() => ArrayBuffer | Uint8Array} content the files, concatenated and compressed
 */

/** The first of a program's files. */
export const START = 'start.cjs'
const STAMP = '.verified'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const MAX_UNUSED_MS = 7 * DAY_MS

/**
 * Unpacks or repairs the program, if necessary, and returns its directory. Concurrent calls need no lock, because a file
 * is only ever replaced atomically, and with the right content.
 *
 * @param {string} base
 * @param {Program} program
 */
export function installIn(base, program) {
  const own = join(base, `balsa-${process.getuid?.()}`)
  makeDirectory(own)
  const stats = fs.lstatSync(own)
  if (!stats.isDirectory() || stats.uid !== process.getuid?.() || (stats.mode & 0o077) !== 0)
    throw new Error(`${own} must be a directory that only you can access`)
  const target = join(own, program.id)
  const markUsed = () => attempt(() => fs.utimesSync(target, new Date(), new Date()))
  markUsed()
  if (!attempt(() => fs.readFileSync(join(target, STAMP), 'utf8') === stampOf(target, program))) {
    removeUnused(own, program.id)
    const isNew = !fs.existsSync(target)
    try {
      repair(target, program)
    } catch (error) {
      // Gives the space back, unless another process has succeeded.
      if (isNew && !fs.existsSync(join(target, STAMP))) attempt(() => fs.rmSync(target, { recursive: true }))
      throw error
    }
    attempt(() => fs.writeFileSync(join(target, STAMP), stampOf(target, program)))
  }
  checkExecutable(target)
  setInterval(markUsed, HOUR_MS).unref()
  return target
}

/**
 * Reading every file would slow down each start, so that is done only when this changes. A write changes a file's ctime,
 * a power cut changes the boot id, and the date covers a failing disk.
 *
 * @param {string} target
 * @param {Program} program
 */
function stampOf(target, { files }) {
  const boot = fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  const times = Float64Array.from(files, ([path]) => fs.statSync(`${target}/${path}`).ctimeMs)
  return `${boot} ${Math.floor(Date.now() / DAY_MS)} ${crc32(times)}`
}

/** @param {string} target @param {Program} program */
function repair(target, program) {
  /** @type {Buffer | undefined} */
  let content
  let offset = 0
  for (const [path, size, checksum] of program.files) {
    const file = join(target, path)
    if (!isIntact(file, checksum)) {
      content ??= gunzipSync(program.content())
      replaceFile(file, content.subarray(offset, offset + size))
    }
    if (path === START) checkExecutable(target)
    offset += size
  }
}

/** @param {string} file @param {number} checksum */
function isIntact(file, checksum) {
  const mode = fs.statSync(file, { throwIfNoEntry: false })?.mode ?? 0
  return (mode & fs.constants.S_IXUSR) !== 0 && attempt(() => crc32(fs.readFileSync(file))) === checksum
}

/** @param {string} file @param {Buffer} bytes */
function replaceFile(file, bytes) {
  if (!fs.existsSync(dirname(file))) makeDirectory(dirname(file))
  // Containers that share the directory may have the same process id.
  const partial = `${file}.partial-${Math.random()}`
  try {
    fs.writeFileSync(partial, bytes, { mode: 0o700 })
    fs.renameSync(partial, file)
  } catch (error) {
    attempt(() => fs.unlinkSync(partial))
    throw error
  }
}

/** @param {string} target */
function checkExecutable(target) {
  try {
    fs.accessSync(join(target, START), fs.constants.X_OK)
  } catch {
    throw new Error('it is mounted noexec')
  }
}

/**
 * Removes the directories of other releases. Version 0.3.0 does not mark its own as used, but each of its starts reads
 * the first file, and its nodes have the addons mapped.
 *
 * @param {string} own
 * @param {string} id
 */
function removeUnused(own, id) {
  for (const name of fs.readdirSync(own)) {
    if (name === id || !/^\d+\.\d+\.\d+.*-[\da-f]{16}\b/.test(name)) continue
    const directory = join(own, name)
    const isOld = () => {
      const readAtMs = attempt(() => fs.statSync(join(directory, START)).atimeMs) ?? 0
      return Date.now() - Math.max(fs.statSync(directory).mtimeMs, readAtMs) > MAX_UNUSED_MS
    }
    attempt(() => {
      // That release may start during the search of the processes.
      if (!isOld() || isMapped(name) || !isOld()) return
      fs.renameSync(directory, `${directory}.removed`)
      fs.rmSync(`${directory}.removed`, { recursive: true })
    })
  }
}

/** @param {string} name of a directory, whose full path may differ in another mount namespace */
function isMapped(name) {
  return fs
    .readdirSync('/proc')
    .some((pid) => attempt(() => fs.readFileSync(`/proc/${pid}/maps`, 'utf8').includes(`/${name}/`)))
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

/**
 * For steps that may fail because a file is missing, or the directory is read-only.
 *
 * @template T
 * @param {() => T} step
 */
function attempt(step) {
  try {
    return step()
  } catch {
    return undefined
  }
}
