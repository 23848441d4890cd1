import { existsSync, lchownSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { LOG } from './data-directory.ts'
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
 * Runs work on a stopped node's directory, then gives its owner the files that root created, even if the work failed. Merely
 * opening LevelDB creates files, which the node could not open. Leaves a directory alone that is not a node's.
 */
export async function keepingOwner<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = isNodeDirectory(directory) ? otherOwnerOf(directory) : undefined
  try {
    return await work()
  } finally {
    giveTo(owner, directory)
  }
}

/** True if a directory has files of a node. `log` alone is too common a name. */
export function isNodeDirectory(directory: string): boolean {
  return [IDENTITY_FILE, MARK_FILE, join(LOG, 'CURRENT')].some((name) => existsSync(join(directory, name)))
}

/** The owner of a directory; undefined unless this process is root and the owner is not. */
export function otherOwnerOf(directory: string): Owner | undefined {
  if (process.geteuid?.() !== ROOT) return undefined
  // A volume may belong to root, and let the node write through its group.
  return [statSync(directory), lstatSync(join(directory, LOG), { throwIfNoEntry: false })].find(
    (stats) => stats !== undefined && stats.uid !== ROOT,
  )
}

/** Gives an owner everything that root has in a directory. The directory may be a link; links inside it are not followed. */
export function giveTo(owner: Owner | undefined, directory: string): void {
  if (owner === undefined) return
  const visit = (path: string): void => {
    try {
      const stats = lstatSync(path)
      // A file with a second hard link may be one of root's from elsewhere.
      const isOwn = stats.isDirectory() || (stats.isFile() && stats.nlink === 1)
      if (isOwn && stats.uid === ROOT) lchownSync(path, owner.uid, owner.gid)
      if (stats.isDirectory()) visitAll(path)
    } catch (error) {
      // If the node turned out to be running, its files come and go.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
  const visitAll = (path: string): void => {
    for (const name of readdirSync(path)) if (name !== LOST_AND_FOUND) visit(join(path, name))
  }
  visitAll(realpathSync(directory))
}
