import { randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, stat, unlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BackupSummary } from '../../backup/content.ts'
import type { CliContext } from '../context.ts'
import { UsageError } from '../failure.ts'
import { standardInput } from '../input/standard-input.ts'
import { reasonOf } from '../../common/system-errors.ts'
import { open } from '../../workarounds/file-handles.ts'

/** A backup opened for reading. */
export interface BackupSource {
  /** The name to use in messages. */
  readonly name: string
  /** In bytes, or 0 if unknown. */
  readonly size: number
  readonly bytes: AsyncIterable<Uint8Array>
}

/**
 * Opens a backup from a file, a pipe, or `-` for standard input. Throws UsageError if it cannot be read.
 * @param signal aborts reading, even while waiting for data
 */
export async function openBackupFile(
  path: string,
  context: CliContext,
  signal?: AbortSignal,
): Promise<BackupSource> {
  if (path === '-' || path === '/dev/stdin') {
    const stdin = standardInput(context)
    if (stdin.isTTY === true) throw new UsageError('cannot read a backup from a terminal: specify a file')
    return {
      name: 'standard input',
      size: 0,
      bytes: untilAborted(stdin as AsyncIterable<Uint8Array>, signal),
    }
  }
  try {
    const { size } = await stat(path)
    return { name: path, size, bytes: untilAborted(readFileChunks(path), signal) }
  } catch (error) {
    throw unreadableError(path, error)
  }
}

async function* readFileChunks(path: string): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(path, { highWaterMark: 1024 * 1024 }) as AsyncIterable<Uint8Array>
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? unreadableError(path, error) : error
  }
}

/** Reads until the signal aborts. Does not wait for a pending read, because a pipe may never deliver any data. */
async function* untilAborted(
  source: AsyncIterable<Uint8Array>,
  signal = new AbortController().signal,
): AsyncGenerator<Uint8Array> {
  signal.throwIfAborted()
  const chunks = source[Symbol.asyncIterator]()
  let interrupt: (reason: unknown) => void = () => {}
  signal.addEventListener('abort', () => interrupt(signal.reason), { once: true })
  try {
    for (;;) {
      signal.throwIfAborted()
      // Racing every read against one shared abort promise would retain every chunk in memory.
      const next = await new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
        interrupt = reject
        chunks.next().then(resolve, reject)
      })
      if (next.done === true) return
      yield next.value
    }
  } finally {
    void chunks.return?.()
  }
}

/** Reads at least `count` bytes, unless the source ends first. The returned source still includes them. */
export async function peek(
  source: BackupSource,
  count: number,
): Promise<{ start: Buffer; source: BackupSource & AsyncDisposable }> {
  const chunks = source.bytes[Symbol.asyncIterator]()
  const close = async () => void (await chunks.return?.())
  let start = Buffer.alloc(0)
  while (start.length < count) {
    const next = await chunks.next()
    if (next.done === true) break
    start = Buffer.concat([start, next.value])
  }
  async function* bytes(): AsyncGenerator<Uint8Array> {
    try {
      yield start
      yield* { [Symbol.asyncIterator]: () => chunks }
    } finally {
      await close()
    }
  }
  return { start, source: { ...source, bytes: bytes(), [Symbol.asyncDispose]: close } }
}

/** Opens a source for random access. Piped or decompressed input is copied to a temporary file first. */
export async function openSeekable({ name, size, bytes }: BackupSource): Promise<FileHandle> {
  if (size > 0) return open(name)
  const path = join(tmpdir(), `balsa-${randomUUID()}`)
  let file: FileHandle | undefined
  try {
    file = await open(path, 'wx+', 0o600)
    // Once unlinked, the copy disappears when the process exits, however it exits.
    await unlink(path)
    for await (const chunk of bytes) await file.writeFile(chunk)
    return file
  } catch (error) {
    await file?.close()
    if (!(error instanceof Error && 'syscall' in error)) throw error
    throw new UsageError(
      `cannot copy ${name} to ${tmpdir()}: ${reasonOf(error)}. Use an uncompressed file, or set TMPDIR`,
    )
  }
}

/** Passes the bytes through, reporting the running total after each chunk. */
export async function* withByteCount(
  bytes: AsyncIterable<Uint8Array>,
  onProgress: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  let count = 0
  for await (const chunk of bytes) {
    yield chunk
    onProgress((count += chunk.length))
  }
}

/** A summary for `--json`. */
export function summaryJson({ head, meta, tally, checksumsOnly }: BackupSummary): Record<string, unknown> {
  const { clusterName, clusterId, nodeId, version, createdAt } = head
  const { revision, compactedRevision, clusterTimeMs, stateHash, position } = meta
  return {
    clusterName,
    clusterId,
    createdAt,
    nodeId,
    version,
    revision,
    compactedRevision,
    index: position.index,
    term: position.term,
    clusterTimeMs,
    ...(checksumsOnly ? { checksumsOnly } : { stateHash, keys: tally.keys, sessions: tally.sessions }),
    rows: tally.rows,
  }
}

/** A human-readable, one-line summary. */
export function formatSummary({ head, meta, tally, checksumsOnly }: BackupSummary): string {
  const keys = `${tally.keys.toLocaleString('en')} ${tally.keys === 1 ? 'key' : 'keys'}`
  const sessions = `${tally.sessions} ${tally.sessions === 1 ? 'session' : 'sessions'}`
  const contents = checksumsOnly ? '' : `: ${keys}, ${sessions}`
  return `cluster "${head.clusterName}" at revision ${meta.revision}${contents}, created by ${head.nodeId} on ${head.createdAt}`
}

function unreadableError(path: string, error: unknown): UsageError {
  return new UsageError(`${path} cannot be read: ${reasonOf(error)}`)
}
