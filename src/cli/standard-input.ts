import { fstatSync, statSync } from 'node:fs'
import { devNull } from 'node:os'
import { type CliContext, write } from './context.ts'
import { UsageError } from './failure.ts'

/**
 * The stream that `-` stands for.
 * @throws UsageError if standard input is closed or /dev/null, or if a shell reads it
 */
export function standardInput({ stdin, shellClient }: CliContext): CliContext['stdin'] {
  if (shellClient !== undefined)
    throw new UsageError(
      '"-" cannot read standard input in the shell; for a literal dash, use --hex 2d',
    )
  if (stdin.isTTY === true || stdin.fd === undefined || isSource(stdin.fd)) return stdin
  throw new UsageError('"-" reads from standard input, but it is closed or not readable')
}

/** The longest accepted standard input, in bytes. Far more than any request can have. */
const LONGEST_INPUT = 256 * 1024 * 1024

/** Reads all of standard input. Throws UsageError if there is none, or too much. */
export async function readStandardInput(context: CliContext): Promise<Buffer> {
  const stdin = standardInput(context)
  if (stdin.isTTY === true) {
    await write(context.stderr, 'Type the value, then press Ctrl-D on a new line.\n')
  }
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of stdin) {
    const bytes = Buffer.from(chunk as Uint8Array | string)
    length += bytes.length
    if (length > LONGEST_INPUT) throw new UsageError('standard input is too large for a value')
    chunks.push(bytes)
  }
  return Buffer.concat(chunks)
}

/** True if the descriptor can be read. Node replaces a closed standard input by /dev/null. */
function isSource(fd: number): boolean {
  try {
    const found = fstatSync(fd)
    return found.isCharacterDevice() ? found.rdev !== statSync(devNull).rdev : !found.isDirectory()
  } catch {
    return false
  }
}
