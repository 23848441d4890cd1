import { mkdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'

/** The mode for files that other users must not read because they contain password hashes. */
export const PRIVATE_FILE_MODE = 0o600

/** File systems create this directory at their root. */
export const LOST_AND_FOUND = 'lost+found'

/** The name of a directory created by `recover --set-aside`, without its trailing number. */
export const SET_ASIDE_PREFIX = 'damaged-'

const PRIVATE_DIRECTORY_MODE = 0o700
/** The permission bit that lets any user enter a directory. */
const WORLD_EXECUTABLE = 0o001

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
 * True if every user on this machine can read a directory, and this process runs as its owner and so could change
 * that.
 */
export function isWorldAccessible(path: string): boolean {
  if (statSync(path).uid !== process.getuid?.()) return false
  for (let current = resolve(path); ; current = dirname(current)) {
    if ((statSync(current).mode & WORLD_EXECUTABLE) === 0) return false
    if (current === dirname(current)) return true
  }
}

/** False for entries that an otherwise empty data directory may contain if it is a mount point. */
export function countsAsData(name: string): boolean {
  return name !== LOST_AND_FOUND && !new RegExp(`^${SET_ASIDE_PREFIX}\\d+$`).test(name)
}
