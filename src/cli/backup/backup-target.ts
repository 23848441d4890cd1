import { randomBytes } from 'node:crypto'
import { constants, createWriteStream, fstatSync, openSync } from 'node:fs'
import { link, readdir, rename, rm, stat, type FileHandle } from 'node:fs/promises'
import { Socket } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { PassThrough, type Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { AGE } from '../../backup/encryption.ts'
import { fileWriteFailure, writeFailure } from '../../storage/disk-failure.ts'
import { PRIVATE_FILE_MODE } from '../../storage/private-directory.ts'
import { syncDirectory } from '../../storage/sync.ts'
import { resolveLink } from './files.ts'
import { type CliContext, writeLines } from '../context.ts'
import { UsageError } from '../failure.ts'
import { reasonOf } from '../../common/system-errors.ts'
import { FileWriter } from './file-writer.ts'
import { open } from '../../workarounds/file-handles.ts'

/** Interval between attempts to open a named pipe that has no reader yet. */
const PIPE_POLL_MS = 100

/** The group read and write permission bits. */
const GROUP_READ_WRITE = 0o060

/** A partial backup that has not been written to for this long is considered abandoned. */
const ABANDONED_MS = 60 * 60_000

/** Matches a path to one of this process's file descriptors. */
const DESCRIPTOR_PATH = /^\/(?:dev|proc\/self)\/fd\/(\d+)$/

/** The destination of a backup. */
export interface BackupTarget {
  /** True if the backup goes to standard output, in which case nothing else may be printed there. */
  readonly isStandardOutput: boolean
  /** The directory that contains the file. Absent for a pipe or a device. */
  readonly directory?: string
  /** The bytes must not be modified afterward. A failure may be reported only by a later call. */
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
  const descriptor =
    name === '-' || name === '/dev/stdout' ? 1 : Number(DESCRIPTOR_PATH.exec(name)?.[1] ?? -1)
  if (descriptor === 1) {
    if (context.stdout.isTTY !== true) return new StreamTarget(context.stdout, options.signal, true)
    throw new UsageError('cannot write a backup to a terminal: specify a file, or use a pipe')
  }
  if (descriptor >= 0) return new StreamTarget(streamForDescriptor(descriptor, name), options.signal)
  const path = await resolveLink(name)
  const stats = await stat(path).catch(() => undefined)
  if (stats?.isDirectory()) throw new UsageError(`${name} is a directory: specify a file name`)
  if (stats?.isFIFO()) return new StreamTarget(await openPipe(path, context, options.signal), options.signal)
  if (stats !== undefined && !stats.isFile()) {
    return new StreamTarget(
      createWriteStream('', { fd: openOrThrow(path, constants.O_WRONLY) }),
      options.signal,
    )
  }
  if (stats !== undefined && !options.force) throw alreadyExistsError(name)
  return FileTarget.open(path, options.force)
}

/** A new file. It has a temporary name until it is complete and durable. */
class FileTarget implements BackupTarget {
  readonly isStandardOutput = false
  readonly #path: string
  readonly #partialPath: string
  readonly #file: FileHandle
  readonly #force: boolean
  readonly #writer: FileWriter

  private constructor(path: string, partialPath: string, file: FileHandle, force: boolean) {
    this.#path = path
    this.#partialPath = partialPath
    this.#file = file
    this.#force = force
    this.#writer = new FileWriter(file)
  }

  static async open(path: string, force: boolean): Promise<FileTarget> {
    await removeAbandoned(path)
    const partialPath = `${path}.${randomBytes(4).toString('hex')}.partial`
    try {
      return new FileTarget(path, partialPath, await createPrivateFile(path, partialPath), force)
    } catch (error) {
      throw new UsageError(`${path} cannot be written: ${reasonOf(error)}`)
    }
  }

  get directory(): string {
    return dirname(this.#path)
  }

  write(bytes: Uint8Array): Promise<void> {
    return this.#withWriteErrors(() => this.#writer.write(bytes))
  }

  finish(): Promise<void> {
    return this.#withWriteErrors(async () => {
      await this.#writer.finish()
      await this.#file.close()
      if (this.#force) await rename(this.#partialPath, this.#path)
      else await renameExclusive(this.#partialPath, this.#path)
      await syncDirectory(dirname(this.#path))
    })
  }

  async abandon(): Promise<void> {
    await this.#file.close()
    await rm(this.#partialPath, { force: true })
  }

  async #withWriteErrors(work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      throw error instanceof UsageError ? error : fileWriteFailure(error, this.#path)
    }
  }
}

/**
 * Creates a file that only its owner can read. If it replaces another file, that file's group permissions are
 * preserved.
 */
async function createPrivateFile(path: string, partialPath: string): Promise<FileHandle> {
  const file = await open(partialPath, 'wx', PRIVATE_FILE_MODE)
  const existing = await stat(path).catch(() => undefined)
  if (existing === undefined || (existing.mode & GROUP_READ_WRITE) === 0) return file
  try {
    await file.chown(-1, existing.gid)
    await file.chmod(PRIVATE_FILE_MODE | (existing.mode & GROUP_READ_WRITE))
  } catch {
    // The user is not in that group, so the file stays private.
  }
  return file
}

/** Encrypts everything before it reaches the target. An abandoned stream lacks its final chunk, so it never decrypts. */
export function encrypting(target: BackupTarget, recipients: readonly string[]): BackupTarget {
  const plaintext = new PassThrough()
  const written = (async () => {
    for await (const chunk of AGE.encrypt(recipients, plaintext)) await target.write(chunk)
  })()
  // The pending or next call reports the error.
  let onFailure = (): void => {}
  let hasFailed = false
  written.catch(() => {
    hasFailed = true
    onFailure()
  })
  return {
    isStandardOutput: target.isStandardOutput,
    async write(bytes) {
      if (hasFailed) return written
      // Racing every write against `written` would retain one promise per write.
      const isAccepted = await new Promise<boolean>((resolve) => {
        onFailure = () => resolve(false)
        plaintext.write(bytes, (error) => resolve(!error))
      })
      if (!isAccepted) await written
    },
    async finish() {
      plaintext.end()
      await written
      await target.finish()
    },
    async abandon() {
      plaintext.destroy()
      await target.abandon()
    },
  }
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
    return this.#waitForWrite((done) => this.#stream.write(bytes, done))
  }

  async finish(): Promise<void> {
    if (!this.isStandardOutput) await this.#waitForWrite((done) => this.#stream.end(done))
  }

  async abandon(): Promise<void> {
    if (!this.isStandardOutput) this.#stream.destroy()
  }

  /** Waits for a write. The signal aborts the wait, because the reader may have stopped reading. */
  #waitForWrite(startWrite: (done: (error?: Error | null) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const onAbort = () => reject(this.#signal.reason as Error)
      if (this.#signal.aborted) return onAbort()
      this.#signal.addEventListener('abort', onAbort, { once: true })
      startWrite((error) => {
        this.#signal.removeEventListener('abort', onAbort)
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
      if ((error as NodeJS.ErrnoException).code !== 'ENXIO') throw notWritableError(path, error)
    }
    if (tries === 0) await writeLines(stderr, `Waiting for a reader of ${path} …`)
    await sleep(PIPE_POLL_MS, undefined, { signal })
  }
}

function openOrThrow(path: string, flags: number): number {
  try {
    return openSync(path, flags)
  } catch (error) {
    throw notWritableError(path, error)
  }
}

function streamForDescriptor(fd: number, name: string): Writable {
  try {
    const stats = fstatSync(fd)
    if (stats.isFIFO() || stats.isSocket()) return new Socket({ fd, readable: false, writable: true })
    return createWriteStream('', { fd })
  } catch (error) {
    throw new UsageError(
      `${name} cannot be written: ${reasonOf(error)}. ` +
        'npx does not pass on extra file descriptors, so use - for standard output',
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
    const partialPath = join(directory, name)
    const stats = await stat(partialPath).catch(() => undefined)
    if (stats !== undefined && Date.now() - stats.mtimeMs > ABANDONED_MS)
      await rm(partialPath, { force: true })
  }
}

async function renameExclusive(partialPath: string, path: string): Promise<void> {
  try {
    // Unlike a rename, a link never overwrites a file that was created in the meantime.
    await link(partialPath, path)
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code
    if (code === 'EEXIST') throw alreadyExistsError(path)
    if (code === 'ENOENT') throw error
    // Not every file system supports links.
    if ((await stat(path).catch(() => undefined)) !== undefined) throw alreadyExistsError(path)
    await rename(partialPath, path)
    return
  }
  await rm(partialPath)
}

function alreadyExistsError(path: string): UsageError {
  return new UsageError(`${path} already exists. Choose another file, or use --force to overwrite it`)
}

function notWritableError(path: string, error: unknown): UsageError {
  return new UsageError(`${path} cannot be written: ${reasonOf(error)}`)
}
