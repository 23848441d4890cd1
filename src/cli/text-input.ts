import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { shellPath } from '../config/shell-path.ts'
import { TextError, textIn, TextReader } from '../text.ts'
import type { CliContext } from './context.ts'
import { UsageError } from './failure.ts'
import { readStandardInput, standardInput } from './standard-input.ts'

/** The name of a source of text in messages. */
export function sourceName(path: string): string {
  return path === '-' ? 'standard input' : path
}

/** Reads the text of a file, or of standard input for `-`. Throws UsageError if it cannot be read, or is in an unknown encoding. */
export async function readText(path: string, context: CliContext): Promise<string> {
  return usable(path, async () =>
    textIn(path === '-' ? await readStandardInput(context) : await readFile(path)),
  )
}

/** The same text in pieces as they come, for what may be long. */
export async function* textPieces(path: string, context: CliContext): AsyncGenerator<string> {
  const reader = new TextReader()
  const bytes = path === '-' ? standardInput(context) : createReadStream(path)
  const pieces = bytes[Symbol.asyncIterator]()
  try {
    for (;;) {
      const next = await usable(path, () => pieces.next())
      if (next.done === true) break
      yield await usable(path, () => reader.read(Buffer.from(next.value as Uint8Array | string)))
    }
    yield await usable(path, () => reader.end())
  } finally {
    await pieces.return?.()
  }
}

/** Turns errors about the source or its encoding into a UsageError, because the caller can correct them. */
async function usable<T>(path: string, work: () => T | Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (error instanceof TextError) throw new UsageError(`${sourceName(path)}: ${error.message}`)
    if (!(error instanceof Error && 'syscall' in error)) throw error
    const found = shellPath(path)
    const hint = found === undefined ? '' : `. The name ${found.why}: use ${found.meant}`
    throw new UsageError(`${sourceName(path)} cannot be read: ${error.message}${hint}`)
  }
}
