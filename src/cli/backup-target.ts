import { randomBytes } from 'node:crypto'
import { constants, createWriteStream, fstatSync, openSync } from 'node:fs'
import { link, open, readdir, rename, rm, stat, type FileHandle } from 'node:fs/promises'
import { Socket } from 'node:net'
import { basename, dirname, join } from 'node:path'
import type { Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { writeFailure } from '../storage/disk-failure.ts'
import { PRIVATE_FILE } from '../storage/private-directory.ts'
import { syncDirectory } from '../storage/sync.ts'
import { resolveLink } from './files.ts'
import { write, type CliContext } from './context.ts'
import { UsageError } from './failure.ts'

/** Interval between attempts to open a named pipe that has no reader yet. */
const PIPE_POLL_MS = 100

/** The group read and write permission bits. */
const GROUP = 0o060

/** A partial backup that has not been written to for this long is considered abandoned. */
const ABANDONED_MS = 60 * 60_000

/** Matches a path to one of this process's file descriptors. */
const DESCRIPTOR = /^\/(?:dev|proc\/self)\/fd\/(\d+)$/

/** The destination of a backup. */
export interface BackupTarget {
  /** True if the backup goes to standard output, in which case nothing else may be printed there. */
  readonly isStandardOutput: boolean
  /** The directory that contains the file. Absent for a pipe or a device. */
  readonly directory?: string
  write(bytes: Uint8Array): Promise<void>
  /** Call when the backup is complete. Makes it durable and moves it to its final name. */
  finish(): Promise<void>
  /** Call if the backup failed. Removes everything that was written. */
  abandon(): Promise<void>
}

interface TargetOptions {
  /** Overwrite an existing file. */
  readonly force: boolean
  /** Aborts waiting for the reader of a pipe. */
  readonly signal: AbortSignal
}

/**
 * Opens the destination of a backup: a new file, or an existing pipe or device. `-` and `/dev/stdout` mean standard
 * output. The reader of a pipe must verify for itself that the backup is complete.
 *
 * @throws UsageError if the file already exists (unless `force` is set), or cannot be written
 */
export async function openBackupTarget(
  name: string,
  context: CliContext,
  options: TargetOptions,
): Promise<BackupTarget> {
  const descriptor = name === '-' || name === '/dev/stdout' ? 1 : Number(DESCRIPTOR.exec(name)?.[1] ?? -1)
  if (descriptor === 1) {
    if (context.stdout.isTTY !== true) return new StreamTarget(context.stdout, options.signal, true)
    throw new UsageError('cannot write a backup to a terminal: specify a file, or use a pipe')
  }
  if (descriptor >= 0) return new StreamTarget(streamOn(descriptor, name), options.signal)
  const path = await resolveLink(name)
  const found = await stat(path).catch(() => undefined)
  if (found?.isDirectory()) throw new UsageError(`${name} is a directory: specify a file name`)
  if (found?.isFIFO()) return new StreamTarget(await openPipe(path, context, options.signal), options.signal)
  if (found !== undefined && !found.isFile()) {
    return new StreamTarget(createWriteStream('', { fd: openOr(path, constants.O_WRONLY) }), options.signal)
  }
  if (found !== undefined && !options.force) throw taken(name)
  return FileTarget.open(path, options.force)
}

/** A new file. It has a temporary name until it is complete and durable. */
class FileTarget implements BackupTarget {
  readonly isStandardOutput = false
  readonly #path: string
  readonly #partial: string
  readonly #file: FileHandle
  readonly #force: boolean

  private constructor(path: string, partial: string, file: FileHandle, force: boolean) {
    this.#path = path
    this.#partial = partial
    this.#file = file
    this.#force = force
  }

  static async open(path: string, force: boolean): Promise<FileTarget> {
    await removeAbandoned(path)
    const partial = `${path}.${randomBytes(4).toString('hex')}.partial`
    try {
      return new FileTarget(path, partial, await openLike(path, partial), force)
    } catch (error) {
      throw new UsageError(`${path} cannot be written: ${(error as Error).message}`)
    }
  }

  get directory(): string {
    return dirname(this.#path)
  }

  write(bytes: Uint8Array): Promise<void> {
    return this.#attempt(async () => {
      for (let done = 0; done < bytes.length;) done += (await this.#file.write(bytes, done)).bytesWritten
    })
  }

  finish(): Promise<void> {
    return this.#attempt(async () => {
      await this.#file.sync()
      await this.#file.close()
      if (this.#force) await rename(this.#partial, this.#path)
      else await nameIt(this.#partial, this.#path)
      await syncDirectory(dirname(this.#path))
    })
  }

  async abandon(): Promise<void> {
    await this.#file.close()
    await rm(this.#partial, { force: true })
  }

  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      throw error instanceof UsageError ? error : writeFailure(error, `${this.#path} cannot be written`)
    }
  }
}

/**
 * Creates a file that only its owner can read. If it replaces another file, that file's group permissions are
 * preserved.
 */
async function openLike(path: string, partial: string): Promise<FileHandle> {
  const file = await open(partial, 'wx', PRIVATE_FILE)
  const old = await stat(path).catch(() => undefined)
  if (old === undefined || (old.mode & GROUP) === 0) return file
  try {
    await file.chown(-1, old.gid)
    await file.chmod(PRIVATE_FILE | (old.mode & GROUP))
  } catch {
    // The user is not in that group, so the file stays private.
  }
  return file
}

/** A pipe, a socket or a device. */
class StreamTarget implements BackupTarget {
  readonly isStandardOutput: boolean
  readonly #stream: Writable
  readonly #signal: AbortSignal

  constructor(stream: Writable, signal: AbortSignal, isStandardOutput = false) {
    this.#stream = stream
    this.#signal = signal
    this.isStandardOutput = isStandardOutput
    // The failed write reports the error.
    stream.on('error', () => {})
  }

  write(bytes: Uint8Array): Promise<void> {
    return this.#until((done) => this.#stream.write(bytes, done))
  }

  async finish(): Promise<void> {
    if (!this.isStandardOutput) await this.#until((done) => this.#stream.end(done))
  }

  async abandon(): Promise<void> {
    if (!this.isStandardOutput) this.#stream.destroy()
  }

  /** Waits for a write. The signal aborts the wait, because the reader may have stopped reading. */
  #until(begin: (done: (error?: Error | null) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = () => reject(this.#signal.reason as Error)
      if (this.#signal.aborted) return end()
      this.#signal.addEventListener('abort', end, { once: true })
      begin((error) => {
        this.#signal.removeEventListener('abort', end)
        if (error) reject(writeFailure(error, 'Cannot write the backup'))
        else resolve()
      })
    })
  }
}

/**
 * Opens a pipe once it has a reader. Polls, because a blocking `open` cannot be interrupted, even by `process.exit`.
 */
async function openPipe(path: string, { stderr }: CliContext, signal: AbortSignal): Promise<Socket> {
  for (let tries = 0; ; tries++) {
    try {
      const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK)
      return new Socket({ fd, readable: false, writable: true })
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENXIO') throw notWritable(path, error)
    }
    if (tries === 0) await write(stderr, `Waiting for a reader of ${path} …\n`)
    await sleep(PIPE_POLL_MS, undefined, { signal })
  }
}

function openOr(path: string, flags: number): number {
  try {
    return openSync(path, flags)
  } catch (error) {
    throw notWritable(path, error)
  }
}

function streamOn(fd: number, name: string): Writable {
  try {
    const found = fstatSync(fd)
    if (found.isFIFO() || found.isSocket()) return new Socket({ fd, readable: false, writable: true })
    return createWriteStream('', { fd })
  } catch (error) {
    throw new UsageError(
      `${name} cannot be written: ${(error as Error).message}. ` + 'npx does not pass on extra file descriptors, so use - for standard output',
    )
  }
}

/** Removes partial backups of this file left behind by killed runs. */
async function removeAbandoned(path: string): Promise<void> {
  const directory = dirname(path)
  const names = await readdir(directory).catch(() => [])
  for (const name of names) {
    const suffix = name.startsWith(`${basename(path)}.`) ? name.slice(basename(path).length) : ''
    if (!/^\.[0-9a-f]{8}\.partial$/.test(suffix)) continue
    const partial = join(directory, name)
    const found = await stat(partial).catch(() => undefined)
    if (found !== undefined && Date.now() - found.mtimeMs > ABANDONED_MS) await rm(partial, { force: true })
  }
}

async function nameIt(partial: string, path: string): Promise<void> {
  try {
    // Unlike a rename, a link never overwrites a file that was created in the meantime.
    await link(partial, path)
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code
    if (code === 'EEXIST') throw taken(path)
    if (code === 'ENOENT') throw error
    // Not every file system supports links.
    if ((await stat(path).catch(() => undefined)) !== undefined) throw taken(path)
    await rename(partial, path)
    return
  }
  await rm(partial)
}

function taken(path: string): UsageError {
  return new UsageError(`${path} already exists. Choose another file, or use --force to overwrite it`)
}

function notWritable(path: string, error: unknown): UsageError {
  return new UsageError(`${path} cannot be written: ${(error as Error).message}`)
}
