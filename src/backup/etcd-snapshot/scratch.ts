import { randomUUID } from 'node:crypto'
import { type FileHandle, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { DiskError, DiskFullError } from '../../common/errors.ts'
import { writeFailure } from '../../storage/disk-failure.ts'
import { SpaceProbe } from '../../storage/disk-space.ts'
import { PRIVATE_FILE_MODE } from '../../storage/private-directory.ts'
import { open } from '../../workarounds/file-handles.ts'

/** Files are synced after this many bytes, because a large backlog would delay the syncs of a log on the same disk. */
const SYNC_BYTES = 16 * 1024 * 1024

export interface ScratchOptions {
  readonly directory: string
  /** A write that would leave less free space than this fails with DiskFullError. */
  readonly reserveBytes: number
  /** Once aborted, all further reads and writes fail. */
  readonly signal: AbortSignal
}

export interface ScratchFile {
  /** Appends the bytes and returns their offset. */
  append(bytes: Uint8Array): Promise<number>
  read(position: number, length: number): Promise<Buffer>
  /** Frees the space. */
  close(): Promise<void>
}

/** Temporary files. They are unlinked while still empty, so that their space is freed even if the process is killed. */
export class Scratch implements AsyncDisposable {
  readonly #options: ScratchOptions
  readonly #space: SpaceProbe
  readonly #handles: Promise<FileHandle>[] = []
  #isClosed = false

  constructor(options: ScratchOptions) {
    this.#options = options
    this.#space = new SpaceProbe(options.directory)
  }

  /** Returns a new file, which is created on first use. */
  file(): ScratchFile {
    let handle: Promise<FileHandle> | undefined
    let size = 0
    let synced = 0
    const use = async <T>(work: (file: FileHandle) => Promise<T>): Promise<T> => {
      this.#options.signal.throwIfAborted()
      if (this.#isClosed) throw new DiskError('the temporary files are closed')
      if (handle === undefined) this.#handles.push((handle = this.#create()))
      return handle.then(work).catch((error: unknown) => {
        throw writeFailure(error, `a temporary file in ${this.#options.directory}`)
      })
    }
    return {
      append: (bytes) =>
        use(async (file) => {
          await this.#checkFreeSpace(bytes.length)
          await file.appendFile(bytes)
          size += bytes.length
          if (size - synced >= SYNC_BYTES) {
            await file.datasync()
            synced = size
          }
          return size - bytes.length
        }),
      read: (position, length) =>
        use(async (file) => {
          const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, position)
          if (bytesRead < length) throw new Error('unexpected end of file')
          return buffer
        }),
      close: async () => (await handle)?.close(),
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled(this.#handles.map(async (handle) => (await handle).close()))
  }

  async #create(): Promise<FileHandle> {
    const path = join(this.#options.directory, `.balsa-${randomUUID()}`)
    const handle = await open(path, 'ax+', PRIVATE_FILE_MODE)
    try {
      await unlink(path)
    } catch (error) {
      await handle.close()
      throw error
    }
    return handle
  }

  async #checkFreeSpace(bytes: number): Promise<void> {
    const { directory, reserveBytes } = this.#options
    const { freeBytes } = await this.#space.space()
    if (freeBytes - bytes < reserveBytes)
      throw new DiskFullError(
        `${directory} does not have enough free space for the snapshot's temporary files`,
      )
  }
}
