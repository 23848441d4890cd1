import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, readdir, realpath, rename, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { WrongDirectoryError } from '../../common/errors.ts'
import { LOG } from '../log/segment-files.ts'
import { transferOwnership, isNodeDirectory, nonRootOwnerOf } from '../directory-owner.ts'
import { IDENTITY_FILE } from '../identity.ts'
import { syncDirectory } from '../sync.ts'
import { countsAsData, SET_ASIDE_PREFIX } from '../private-directory.ts'

/** The error codes from renaming a mount point, or a directory whose parent we cannot write to. */
const CANNOT_RENAME = Object.freeze(['EBUSY', 'EXDEV', 'EACCES', 'EPERM', 'EROFS'])

/**
 * Moves a stopped node's data aside, leaving an empty directory with the same owner and mode. If the path is a
 * symlink, as under systemd, this applies to its target. Returns the data's new location: next to the directory, or
 * inside it if it cannot be renamed. Throws WrongDirectoryError if it is not a node's data directory.
 */
export async function setDirectoryAside(path: string): Promise<string> {
  const directory = await realpath(path)
  if (!isNodeDirectory(directory)) throw new WrongDirectoryError(`${path} is not a node's data directory`)
  const { mode, uid, gid } = await stat(directory)
  transferOwnership(nonRootOwnerOf(directory), directory)
  const aside = unusedPath(`${directory}.${SET_ASIDE_PREFIX}`)
  try {
    await rename(directory, aside)
  } catch (error) {
    if (!CANNOT_RENAME.includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    return moveInside(directory)
  }
  await mkdir(directory, { mode: 0o700 })
  if (process.geteuid?.() === 0) await chown(directory, uid, gid)
  await chmod(directory, mode)
  await syncDirectory(dirname(directory))
  return aside
}

/** Returns the copies that were set aside earlier and still exist. */
export async function setAsideCopies(path: string): Promise<string[]> {
  const directory = await realpath(path)
  const copiesOf = async (stem: string): Promise<string[]> => {
    const names = await readdir(dirname(stem)).catch(() => [])
    const paths = names.map((name) => join(dirname(stem), name))
    return paths.filter((each) => each.startsWith(stem) && /^\d+$/.test(each.slice(stem.length)))
  }
  const stems = [`${directory}.${SET_ASIDE_PREFIX}`, join(directory, SET_ASIDE_PREFIX)]
  return (await Promise.all(stems.map(copiesOf))).flat()
}

/**
 * This is not atomic. A node refuses to start with an identity but no log, or with a used log but no identity, so one
 * of them is moved first and the other last. After an interruption, the only way forward is to repeat the move.
 */
async function moveInside(directory: string): Promise<string> {
  const names = (await readdir(directory)).filter(countsAsData)
  const last = names.includes(IDENTITY_FILE) ? IDENTITY_FILE : LOG
  const rank = (name: string): number => (name === last ? 2 : name === LOG ? 0 : 1)
  const aside = unusedPath(join(directory, SET_ASIDE_PREFIX))
  await mkdir(aside, { mode: 0o700 })
  for (const name of names.sort((a, b) => rank(a) - rank(b))) {
    await rename(join(directory, name), join(aside, name))
    await syncDirectory(aside)
    await syncDirectory(directory)
  }
  return aside
}

function unusedPath(stem: string): string {
  for (let suffix = 1; ; suffix++) if (!existsSync(`${stem}${suffix}`)) return `${stem}${suffix}`
}
