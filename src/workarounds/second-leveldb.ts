import { createHash, randomUUID } from 'node:crypto'
import {
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { compileFunction } from 'node:vm'
import type { Level } from 'level'
import { ClassicLevel as SecondLevel } from 'second-level'

interface SecondCopy {
  readonly Level: typeof Level<Uint8Array, Uint8Array>
  /** Why `Level` may be only the first copy again. */
  readonly problem?: string
}

type CommonJsModule = (exports: object, require: (id: string) => unknown) => void

/**
 * A second copy of the native library behind `level`. Each copy has its own LevelDB, with a single thread that flushes
 * and compacts the tables of all its databases. With only one copy, log appends stalled for two seconds or more while
 * the state was being compacted.
 */
export const SECOND_COPY = loadSecondCopy()

/**
 * npm installs the copy under an alias, so a node needs no writable directory for it. Other package managers link both
 * names to one file, which the system loads only once.
 */
function loadSecondCopy(): SecondCopy {
  const aliased = SecondLevel as unknown as typeof Level
  try {
    const require = createRequire(import.meta.url)
    const first = createRequire(require.resolve('level')).resolve('classic-level')
    const isShared = identityOf(addonOf(first)) === identityOf(addonOf(require.resolve('second-level')))
    return { Level: isShared ? loadPrivateCopy(first, tmpdir()) : aliased }
  } catch (error) {
    return { Level: aliased, problem: (error as Error).message }
  }
}

/**
 * Evaluates `classic-level` again, with a copy of its addon.
 *
 * @param main the package's main file
 * @param parent where to create the directory for the copy
 */
export function loadPrivateCopy(main: string, parent: string): SecondCopy['Level'] {
  const require = createRequire(main)
  const addon = { exports: {} }
  process.dlopen(addon, copyAddon(addonOf(main), parent))
  const load = (id: string): unknown => {
    if (id === './binding') return addon.exports
    if (!id.startsWith('.')) return require(id)
    const filename = require.resolve(id)
    const code = readFileSync(filename, 'utf8')
    const define = compileFunction(code, ['exports', 'require'], { filename }) as CommonJsModule
    const exports = {}
    define(exports, load)
    return exports
  }
  return (load('./index') as { ClassicLevel: SecondCopy['Level'] }).ClassicLevel
}

/** The path is stable, because worker threads must share one copy for LevelDB's locks to exclude each other. */
function copyAddon(addon: string, parent: string): string {
  // On Windows, there is no id, and each user has a temporary directory.
  const user = process.geteuid?.()
  const directory = join(parent, `balsa-leveldb-${user ?? 'user'}`)
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  const stats = lstatSync(directory)
  if (!stats.isDirectory() || (user !== undefined && (stats.uid !== user || (stats.mode & 0o077) !== 0)))
    throw new Error(`${directory} is not private to this user`)

  const bytes = readFileSync(addon)
  const path = join(directory, `${createHash('sha256').update(bytes).digest('hex')}.node`)
  if (!existsSync(path)) createOnce(path, bytes)
  if (!readFileSync(path).equals(bytes)) throw new Error(`${path} is damaged: delete it`)
  return path
}

/** Creates a file atomically. Unlike a rename, a link never replaces one that another thread has loaded. */
function createOnce(path: string, bytes: Uint8Array): void {
  const temporary = `${path}.${randomUUID()}`
  try {
    writeFileSync(temporary, bytes, { flush: true })
    linkSync(temporary, path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  } finally {
    rmSync(temporary, { force: true })
  }
}

function addonOf(main: string): string {
  const finder = createRequire(main)('node-gyp-build/node-gyp-build.js') as {
    path(directory: string): string
  }
  return finder.path(dirname(main))
}

function identityOf(path: string): string {
  const { dev, ino } = statSync(path, { bigint: true })
  return `${dev}:${ino}`
}
