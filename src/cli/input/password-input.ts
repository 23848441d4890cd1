import { createInterface } from 'node:readline'
import { Writable } from 'node:stream'
import { MAX_PASSWORD_BYTES } from '../../client/access/access-control.ts'
import { type CliContext, writeRaw, writeLines } from '../context.ts'
import { UsageError } from '../failure.ts'
import { InterruptedError } from '../signals.ts'
import { readText } from './text-input.ts'
import { escapeLine } from '../output/escape.ts'

/** `$(cat FILE)` strips trailing newlines, so logging in with the same file that set such a password would fail. */
const PADDED_PASSWORD_WARNING = [
  'balsa: warning: the password begins or ends with whitespace, such as a blank line, and every login must include it.',
  'If that is a mistake, set it again with `balsa user password`.',
] as const

/**
 * Resolves to a user's new password: the argument itself or, for `-`, standard input. A terminal is prompted.
 *
 * @param hint added to the prompt
 * @throws UsageError if it cannot be read, and InterruptedError on Ctrl-C
 */
export async function readNewPassword(
  argument: string,
  user: string,
  context: CliContext,
  hint = '',
): Promise<string> {
  const password =
    argument !== '-'
      ? argument
      : context.stdin.isTTY === true
        ? await promptTwice(`New password for ${user}${hint}: `, context)
        : (await readText('-', context)).replace(/\r?\n$/, '')
  if (password !== password.trim()) await writeLines(context.stderr, ...PADDED_PASSWORD_WARNING)
  return password
}

/** Reads the argument of `--root-password`. */
export async function readRootPassword(argument: string, context: CliContext): Promise<string> {
  const password = await readNewPassword(argument, 'root', context)
  if (password === '') throw new UsageError('--root-password must not be empty')
  if (Buffer.byteLength(password) > MAX_PASSWORD_BYTES)
    throw new UsageError(`--root-password is too long: the maximum is ${MAX_PASSWORD_BYTES} bytes`)
  return password
}

/** An empty password is not confirmed. */
async function promptTwice(prompt: string, { stdin, stderr }: CliContext): Promise<string> {
  // `balsa shell` listens to the same keys, and would echo the password and run it as a command.
  const listeners = stdin.listeners('keypress') as (() => void)[]
  stdin.removeAllListeners('keypress')
  const output = new Writable({ write: (_chunk, _encoding, done) => done() })
  const editor = createInterface({ input: stdin, output, terminal: true, historySize: 0 })
  let ended: Error = new UsageError('no password was entered')
  editor.on('SIGINT', () => {
    ended = new InterruptedError('SIGINT')
    editor.close()
  })
  editor.on('SIGCONT', () => editor.resume())
  const lines = editor[Symbol.asyncIterator]()
  const ask = async (text: string): Promise<string> => {
    await writeRaw(stderr, escapeLine(text))
    const line = await lines.next()
    await writeLines(stderr, '')
    if (line.done === true) throw ended
    return line.value
  }
  try {
    const password = await ask(prompt)
    if (password === '' || password === (await ask('Repeat it: '))) return password
    throw new UsageError('the passwords do not match, so nothing was changed')
  } finally {
    editor.close()
    for (const listener of listeners) stdin.on('keypress', listener)
  }
}
