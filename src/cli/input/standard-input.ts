import { fstatSync, statSync } from 'node:fs'
import { devNull } from 'node:os'
import { type CliContext, writeLines } from '../context.ts'
import { UsageError } from '../failure.ts'

/**
 * Returns the stream that `-` refers to.
 * @throws UsageError if standard input is closed or /dev/null, or if `balsa shell` is reading it
 */
export function standardInput({ stdin, shellClient }: CliContext): CliContext['stdin'] {
  if (shellClient !== undefined)
    throw new UsageError('"-" cannot read standard input in the shell; for a literal dash, use --hex 2d')
  if (stdin.isTTY === true || stdin.fd === undefined || isReadable(stdin.fd)) return stdin
  throw new UsageError('"-" reads from standard input, but it is closed or not readable')
}

/** Maximum size of standard input in bytes. Far larger than any request can be. */
const MAX_INPUT_BYTES = 256 * 1024 * 1024

/** Reads all of standard input. Throws UsageError if it is unavailable or too large. */
export async function readStandardInput(context: CliContext): Promise<Buffer> {
  const stdin = standardInput(context)
  if (stdin.isTTY === true)
    await writeLines(context.stderr, 'Type the value, then press Ctrl-D on a new line.')
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of stdin) {
    const bytes = Buffer.from(chunk as Uint8Array | string)
    length += bytes.length
    if (length > MAX_INPUT_BYTES) throw new UsageError('standard input is too large for a value')
    chunks.push(bytes)
  }
  return Buffer.concat(chunks)
}

/** True if the descriptor is readable. Node replaces a closed standard input with /dev/null. */
function isReadable(fd: number): boolean {
  try {
    const stats = fstatSync(fd)
    return stats.isCharacterDevice() ? stats.rdev !== statSync(devNull).rdev : !stats.isDirectory()
  } catch {
    return false
  }
}
