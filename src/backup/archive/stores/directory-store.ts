import { randomUUID } from 'node:crypto'
import type { Dirent } from 'node:fs'
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { dirname, join, posix, resolve } from 'node:path'
import { InvalidArgumentError, PermissionDeniedError, UnavailableError } from '../../../common/errors.ts'
import { PRIVATE_FILE_MODE } from '../../../storage/private-directory.ts'
import { syncDirectory } from '../../../storage/sync.ts'
import { runQueued } from './file-queue.ts'
import { MissingObjectError, type Content, type ObjectStore, type StoredObject } from './object-store.ts'
import { open } from '../../../workarounds/file-handles.ts'

/** Files are written to this subdirectory and moved up once complete. */
const UNFINISHED_DIR = '.unfinished'

/** The names that `randomUUID` returns. Anything else in that subdirectory is someone else's. */
const UNFINISHED_NAME = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/

/** An unfinished file that has not grown for this long was left behind by a crash. */
const ABANDONED_MS = 3_600_000

const READ_BYTES = 256 * 1024

/** A base is synced in increments of this size, because segment writes queue behind each call. */
const SYNC_BYTES = 16 * 1024 * 1024

/**
 * Stores objects as files that only their owner can read. Avoids locks and links, which network shares may not
 * support.
 */
export class DirectoryStore implements ObjectStore {
  readonly location: string
  readonly #signal: AbortSignal | undefined

  /** @param signal aborts the wait for a hung directory */
  constructor(path: string, signal?: AbortSignal) {
    this.location = resolve(path)
    this.#signal = signal
  }

  async put(name: string, content: Content): Promise<void> {
    const path = join(this.location, name)
    const temporary = join(dirname(path), UNFINISHED_DIR, randomUUID())
    await this.#call(() => makeDir(dirname(temporary))).catch(this.#fail)
    const file = await this.#call(() => open(temporary, 'wx', PRIVATE_FILE_MODE)).catch(this.#fail)
    try {
      // Best-effort cleanup: a failure must not keep changes from being archived.
      await this.#call(() => removeAbandoned(temporary)).catch(() => {})
      let unsynced = 0
      for await (const chunk of content) {
        await this.#call(() => file.writeFile(chunk)).catch(this.#fail)
        unsynced += chunk.length
        if (unsynced < SYNC_BYTES) continue
        await this.#call(() => file.datasync()).catch(this.#fail)
        unsynced = 0
      }
      await this.#call(async () => {
        await file.sync()
        await file.close()
        await rename(temporary, path)
        await syncDirIfSupported(dirname(path))
      }).catch(this.#fail)
    } catch (error) {
      await this.#cleanUp(() => file.close().finally(() => rm(temporary, { force: true })))
      throw error
    }
  }

  async *get(name: string): AsyncGenerator<Uint8Array> {
    const fail = (error: unknown): never => {
      if (isMissing(error)) throw new MissingObjectError(this, name)
      return this.#fail(error)
    }
    const file = await this.#call(() => open(join(this.location, name))).catch(fail)
    try {
      const buffer = Buffer.allocUnsafe(READ_BYTES)
      for (;;) {
        const { bytesRead } = await this.#call(() => file.read({ buffer })).catch(fail)
        if (bytesRead === 0) return
        yield Buffer.from(buffer.subarray(0, bytesRead))
      }
    } finally {
      await this.#cleanUp(() => file.close())
    }
  }

  async list(dir: string): Promise<StoredObject[]> {
    const objects: StoredObject[] = []
    for (const entry of await this.#entries(dir)) {
      const name = posix.join(dir, entry.name)
      const stats = await this.#call(() => stat(join(this.location, name))).catch((error) =>
        isMissing(error) ? undefined : this.#fail(error),
      )
      if (stats?.isFile()) objects.push({ name, bytes: stats.size })
    }
    return objects
  }

  async directories(): Promise<string[]> {
    const folders = (await this.#entries('')).filter((entry) => entry.isDirectory())
    return folders.map(({ name }) => name).filter((name) => name !== UNFINISHED_DIR)
  }

  async delete(name: string): Promise<void> {
    await this.#call(() => rm(join(this.location, name), { force: true })).catch(this.#fail)
  }

  #entries(dir: string): Promise<Dirent[]> {
    return this.#call(() => readdir(join(this.location, dir), { withFileTypes: true })).catch((error) =>
      hasCode(error, 'ENOENT') ? [] : this.#fail(error),
    )
  }

  #call<T>(call: () => Promise<T>): Promise<T> {
    return runQueued(this.location, call, this.#signal)
  }

  /** Runs a call even if the signal is aborted, and ignores errors. */
  #cleanUp(call: () => Promise<void>): Promise<void> {
    return runQueued(this.location, call).catch(() => {})
  }

  readonly #fail = (cause: unknown): never => {
    this.#signal?.throwIfAborted()
    const problem = `Cannot use the directory ${this.location} (${(cause as Error).message}).`
    if (hasCode(cause, 'EACCES', 'EPERM', 'EROFS'))
      throw new PermissionDeniedError(`${problem} Make it accessible to the user that runs Balsa.`, { cause })
    if (hasCode(cause, 'ENOTDIR', 'EEXIST'))
      throw new InvalidArgumentError(`${problem} Part of the path is a file; specify a directory.`, { cause })
    throw new UnavailableError(`${problem} Check that it is mounted and has free space.`, { cause })
  }
}

async function makeDir(path: string): Promise<void> {
  const outermost = await mkdir(path, { recursive: true, mode: 0o700 })
  if (outermost === undefined) return
  for (let created = path; created.startsWith(outermost); created = dirname(created))
    await syncDirIfSupported(dirname(created))
}

async function syncDirIfSupported(path: string): Promise<void> {
  try {
    await syncDirectory(path)
  } catch (error) {
    // Some network shares cannot sync a directory.
    if (!hasCode(error, 'EINVAL', 'ENOTSUP', 'EPERM')) throw error
  }
}

/** Takes the current time from a new file in the same directory, because a network share has its own clock. */
async function removeAbandoned(newFile: string): Promise<void> {
  const { mtimeMs: nowMs } = await stat(newFile)
  for (const name of await readdir(dirname(newFile))) {
    if (!UNFINISHED_NAME.test(name)) continue
    const path = join(dirname(newFile), name)
    if (nowMs - (await stat(path)).mtimeMs > ABANDONED_MS) await rm(path)
  }
}

/** NFS returns ESTALE for a file that another machine has deleted. */
function isMissing(error: unknown): boolean {
  return hasCode(error, 'ENOENT', 'ESTALE')
}

function hasCode(error: unknown, ...codes: string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException).code ?? '')
}
