import { existsSync, lchownSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { LOG } from './log/segment-files.ts'
import { IDENTITY_FILE } from './identity.ts'
import { MARK_FILE } from './log/mark.ts'
import { LOST_AND_FOUND } from './private-directory.ts'

const ROOT = 0

/** The user and group that a node runs as. */
export interface Owner {
  readonly uid: number
  readonly gid: number
}

/**
 * Runs `work` on a stopped node's directory, then transfers any files that root created to the directory's owner,
 * even if `work` failed. Merely opening LevelDB creates files, which the node would otherwise be unable to open.
 * Directories that do not belong to a node are left alone.
 */
export async function preserveOwnership<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = isNodeDirectory(directory) ? nonRootOwnerOf(directory) : undefined
  try {
    return await work()
  } finally {
    transferOwnership(owner, directory)
  }
}

/** True if a directory contains a node's files. The name `log` is too common to count by itself. */
export function isNodeDirectory(directory: string): boolean {
  return [IDENTITY_FILE, MARK_FILE, join(LOG, 'CURRENT')].some((name) => existsSync(join(directory, name)))
}

/** Returns the directory's owner if this process is root and the owner is not; otherwise undefined. */
export function nonRootOwnerOf(directory: string): Owner | undefined {
  if (process.geteuid?.() !== ROOT) return undefined
  // A volume may be owned by root, with the node writing to it through group permissions.
  return [statSync(directory), lstatSync(join(directory, LOG), { throwIfNoEntry: false })].find(
    (stats) => stats !== undefined && stats.uid !== ROOT,
  )
}

/**
 * Transfers everything that root owns in a directory to `owner`. The directory may be a symlink, but symlinks inside
 * it are not followed.
 */
export function transferOwnership(owner: Owner | undefined, directory: string): void {
  if (owner === undefined) return
  const visit = (path: string): void => {
    try {
      const stats = lstatSync(path)
      // A file with multiple hard links may be a root-owned file from elsewhere.
      const isSafeToChown = stats.isDirectory() || (stats.isFile() && stats.nlink === 1)
      if (isSafeToChown && stats.uid === ROOT) lchownSync(path, owner.uid, owner.gid)
      if (stats.isDirectory()) visitAll(path)
    } catch (error) {
      // If the node turns out to be running, its files can disappear at any time.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
  const visitAll = (path: string): void => {
    for (const name of readdirSync(path)) if (name !== LOST_AND_FOUND) visit(join(path, name))
  }
  visitAll(realpathSync(directory))
}
