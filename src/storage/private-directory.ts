import { mkdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'

/** For files that others must not read, because they hold the hashes of passwords. */
export const PRIVATE_FILE = 0o600

/** File systems create this directory at their root. */
export const LOST_AND_FOUND = 'lost+found'

/** With a number, the name of a directory that `recover --set-aside` made. */
export const SET_ASIDE = 'damaged-'

const PRIVATE_DIRECTORY = 0o700
/** Everybody may enter the directory. */
const ENTERED_BY_ALL = 0o001

/**
 * Creates a directory that only its owner can enter, and missing parents with the usual rights. An existing directory keeps its
 * rights: perhaps a group is meant to read it. Returns the outermost new directory; undefined if there is none.
 */
export function makePrivateDirectory(path: string): string | undefined {
  const directory = resolve(path)
  const outermost = mkdirSync(dirname(directory), { recursive: true })
  try {
    mkdirSync(directory, { mode: PRIVATE_DIRECTORY })
    return outermost ?? directory
  } catch (error) {
    if (statSync(directory, { throwIfNoEntry: false })?.isDirectory()) return undefined
    throw error
  }
}

/** True if every user of this machine can read a directory, and its owner, who runs this process, can change that. */
export function isOpenToAll(path: string): boolean {
  if (statSync(path).uid !== process.getuid?.()) return false
  for (let at = resolve(path); ; at = dirname(at)) {
    if ((statSync(at).mode & ENTERED_BY_ALL) === 0) return false
    if (at === dirname(at)) return true
  }
}

/** False for the entries that an otherwise empty data directory may have if it is a mount point. */
export function countsAsData(name: string): boolean {
  return name !== LOST_AND_FOUND && !new RegExp(`^${SET_ASIDE}\\d+$`).test(name)
}
