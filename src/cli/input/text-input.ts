import { isUtf8 } from 'node:buffer'
import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { shellPath } from '../../config/shell-path.ts'
import { TextError, decodeText, encodingOf, TextReader } from '../../common/text.ts'
import type { CliContext } from '../context.ts'
import { UsageError } from '../failure.ts'
import { readStandardInput, standardInput } from './standard-input.ts'
import { reasonOf } from '../../common/system-errors.ts'

/** The name to use for a text source in messages. */
export function sourceName(path: string): string {
  return path === '-' ? 'standard input' : path
}

/**
 * Reads text from a file, or from standard input for `-`. Throws UsageError if it cannot be read or has an unknown
 * encoding.
 */
export async function readText(path: string, context: CliContext): Promise<string> {
  return withInputErrors(path, async () =>
    decodeText(path === '-' ? await readStandardInput(context) : await readFile(path)),
  )
}

/** Like `readText`, but streams the text in chunks, for input that may be large. */
export async function* textChunks(path: string, context: CliContext): AsyncGenerator<string> {
  const reader = new TextReader()
  const bytes = path === '-' ? standardInput(context) : createReadStream(path)
  const chunks = bytes[Symbol.asyncIterator]()
  try {
    for (;;) {
      const next = await withInputErrors(path, () => chunks.next())
      if (next.done === true) break
      yield await withInputErrors(path, () => reader.read(Buffer.from(next.value as Uint8Array | string)))
    }
    yield await withInputErrors(path, () => reader.end())
  } finally {
    await chunks.return?.()
  }
}

/** Like `textChunks`, but reads text that is not valid UTF-8 as ISO 8859-1. Throws UsageError beyond `maxBytes`. */
export async function* utf8OrLatin1(
  path: string,
  context: CliContext,
  maxBytes: number,
): AsyncGenerator<string> {
  yield await withInputErrors(path, async () => {
    const chunks: Buffer[] = []
    let length = 0
    for await (const chunk of path === '-' ? standardInput(context) : createReadStream(path)) {
      chunks.push(Buffer.from(chunk as Uint8Array | string))
      if ((length += chunks.at(-1)!.length) > maxBytes)
        throw new UsageError(`${sourceName(path)} is too large for settings: split it`)
    }
    const bytes = Buffer.concat(chunks)
    return encodingOf(bytes) === 'utf-8' && !isUtf8(bytes) ? bytes.toString('latin1') : decodeText(bytes)
  })
}

/** Converts errors about the source or its encoding to a UsageError, because the user can fix them. */
export async function withInputErrors<T>(path: string, work: () => T | Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (error instanceof TextError) throw new UsageError(`${sourceName(path)}: ${reasonOf(error)}`)
    if (!(error instanceof Error && 'syscall' in error)) throw error
    const unexpanded = shellPath(path)
    const hint = unexpanded === undefined ? '' : `. The name ${unexpanded.why}: use ${unexpanded.expanded}`
    throw new UsageError(`${sourceName(path)} cannot be read: ${reasonOf(error)}${hint}`)
  }
}
