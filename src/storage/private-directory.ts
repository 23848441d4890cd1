import { chmodSync, lstatSync, mkdirSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'

/** The mode for files that other users must not read because they contain password hashes. */
export const PRIVATE_FILE_MODE = 0o600

/** File systems create this directory at their root. */
export const LOST_AND_FOUND = 'lost+found'

/** The name of a directory created by `recover --set-aside`, without its trailing number. */
export const SET_ASIDE_PREFIX = 'damaged-'

const PRIVATE_DIRECTORY_MODE = 0o700
const OTHERS = 0o007
const DATABASE_NAME = /^(log|(log|state|damaged)-\d.*)$/

/**
 * Creates a directory that only its owner can access, and any missing parents with default permissions. An existing
 * directory keeps its permissions, since a group may be meant to read it. Returns the outermost directory created, or
 * undefined if there is none.
 */
export function makePrivateDirectory(path: string): string | undefined {
  const directory = resolve(path)
  const outermost = mkdirSync(dirname(directory), { recursive: true })
  try {
    mkdirSync(directory, { mode: PRIVATE_DIRECTORY_MODE })
    return outermost ?? directory
  } catch (error) {
    if (statSync(directory, { throwIfNoEntry: false })?.isDirectory()) return undefined
    throw error
  }
}

/**
 * The mode for a new database, whose files are readable by all. If the data directory keeps others out, its group may
 * depend on their permissions further down.
 */
export function databaseModeIn(directory: string): number {
  return statSync(directory).mode & OTHERS ? 0o770 : 0o777
}

/**
 * Denies other users access to the databases in a data directory, which a copy or an older release may have left open.
 * The directory itself keeps its mode: it may be the root of a volume, or have other files.
 */
export function protectDatabases(directory: string): void {
  if (databaseModeIn(directory) & OTHERS) return
  for (const name of readdirSync(directory).filter((each) => DATABASE_NAME.test(each))) {
    try {
      const stats = lstatSync(join(directory, name))
      if (stats.isDirectory() && stats.mode & OTHERS) chmodSync(join(directory, name), stats.mode & ~OTHERS)
    } catch {
      // Only its owner can change it, and only if the file system has modes.
    }
  }
}

/** False for entries that an otherwise empty data directory may contain if it is a mount point. */
export function countsAsData(name: string): boolean {
  return name !== LOST_AND_FOUND && !new RegExp(`^${SET_ASIDE_PREFIX}\\d+$`).test(name)
}
