import { randomUUID } from 'node:crypto'
import { createReadStream, type Dirent } from 'node:fs'
import { mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises'
import { dirname, join, posix, resolve } from 'node:path'
import { InvalidArgumentError, PermissionDeniedError, UnavailableError } from '../../errors.ts'
import { PRIVATE_FILE } from '../../storage/private-directory.ts'
import { MissingObjectError, type Content, type ObjectStore, type StoredObject } from './object-store.ts'

/** Files are written in this subfolder, and moved up when they are complete. */
const UNFINISHED = '.unfinished'

/** An unfinished file that has not grown for this long was left by a crash. */
const ABANDONED_MS = 3_600_000

/** Objects as files that only their owner can read. It uses neither locks nor links, which network shares may lack. */
export class FolderStore implements ObjectStore {
  readonly location: string

  constructor(path: string) {
    this.location = resolve(path)
  }

  async put(name: string, content: Content): Promise<void> {
    const path = join(this.location, name)
    const temporary = join(dirname(path), UNFINISHED, randomUUID())
    await makeFolder(dirname(temporary)).catch(this.#fail)
    const file = await open(temporary, 'wx', PRIVATE_FILE).catch(this.#fail)
    try {
      // Only housekeeping: it must not keep a change out of the archive.
      await removeAbandoned(temporary).catch(() => {})
      for await (const piece of content) await file.writeFile(piece).catch(this.#fail)
      await file.sync().catch(this.#fail)
      await file.close().catch(this.#fail)
      await rename(temporary, path).catch(this.#fail)
      await syncFolder(dirname(path)).catch(this.#fail)
    } catch (error) {
      await Promise.allSettled([file.close(), rm(temporary, { force: true })])
      throw error
    }
  }

  async *get(name: string): AsyncGenerator<Uint8Array> {
    try {
      yield* createReadStream(join(this.location, name), { highWaterMark: 256 * 1024 })
    } catch (error) {
      if (isGone(error)) throw new MissingObjectError(this, name)
      this.#fail(error)
    }
  }

  async list(folder: string): Promise<StoredObject[]> {
    const objects: StoredObject[] = []
    // One by one, so that a share that hangs does not take all the threads that the log needs, too.
    for (const entry of await this.#entries(folder)) {
      const name = posix.join(folder, entry.name)
      const stats = await stat(join(this.location, name)).catch((error) =>
        isGone(error) ? undefined : this.#fail(error),
      )
      if (stats?.isFile()) objects.push({ name, bytes: stats.size })
    }
    return objects
  }

  async folders(): Promise<string[]> {
    const folders = (await this.#entries('')).filter((entry) => entry.isDirectory())
    return folders.map(({ name }) => name).filter((name) => name !== UNFINISHED)
  }

  async delete(name: string): Promise<void> {
    await rm(join(this.location, name), { force: true }).catch(this.#fail)
  }

  #entries(folder: string): Promise<Dirent[]> {
    return readdir(join(this.location, folder), { withFileTypes: true }).catch((error) =>
      hasCode(error, 'ENOENT') ? [] : this.#fail(error),
    )
  }

  readonly #fail = (cause: unknown): never => {
    const problem = `The folder ${this.location} cannot be used (${(cause as Error).message}).`
    if (hasCode(cause, 'EACCES', 'EPERM', 'EROFS'))
      throw new PermissionDeniedError(`${problem} Give the user that runs Balsa access to it.`, { cause })
    if (hasCode(cause, 'ENOTDIR', 'EEXIST'))
      throw new InvalidArgumentError(`${problem} A file is in the way: name a folder.`, { cause })
    throw new UnavailableError(`${problem} Check that it is mounted and has space.`, { cause })
  }
}

async function makeFolder(path: string): Promise<void> {
  const outermost = await mkdir(path, { recursive: true, mode: 0o700 })
  if (outermost === undefined) return
  for (let made = path; made.startsWith(outermost); made = dirname(made)) await syncFolder(dirname(made))
}

async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r')
  try {
    await folder.sync()
  } catch (error) {
    // Some network shares cannot sync a folder.
    if (!hasCode(error, 'EINVAL', 'ENOTSUP', 'EPERM')) throw error
  } finally {
    await folder.close()
  }
}

/** Goes by the time of a new file beside them, because a share has a clock of its own. */
async function removeAbandoned(newFile: string): Promise<void> {
  const { mtimeMs: nowMs } = await stat(newFile)
  for (const name of await readdir(dirname(newFile))) {
    const path = join(dirname(newFile), name)
    if (nowMs - (await stat(path)).mtimeMs > ABANDONED_MS) await rm(path)
  }
}

/** NFS says ESTALE of a file that another machine has deleted. */
function isGone(error: unknown): boolean {
  return hasCode(error, 'ENOENT', 'ESTALE')
}

function hasCode(error: unknown, ...codes: string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException).code ?? '')
}
