// Command lines that are valid, but rarely do what their author meant.
import type { Command } from 'commander'
import { type CliContext, writeLines } from './context.ts'
import { UsageError } from './failure.ts'
import { quote } from './input/shell-words.ts'

/** Subcommands of other commands. */
const VERBS: ReadonlySet<string> = new Set([
  'ls',
  'list',
  'status',
  'show',
  'info',
  'help',
  'create',
  'restore',
  'start',
  'stop',
])

export function isVerb(name: string): boolean {
  return VERBS.has(name)
}

/** Unlike other notes, a warning is printed with `--json` too. */
export function warn({ stderr }: CliContext, message: string): Promise<void> {
  return writeLines(stderr, `balsa: warning: ${message}`)
}

/** Warns about each prefix on the command line that ends like a pattern. */
export async function checkPrefixes(command: Command, context: CliContext): Promise<void> {
  const isKeyPrefix = (name: string): boolean =>
    ['prefix', 'from', 'to'].includes(name) || (name === 'key' && command.name() === 'grant')
  const operands = command.registeredArguments.map((argument, i): unknown =>
    isKeyPrefix(argument.name()) ? command.processedArgs[i] : undefined,
  )
  for (const prefix of [...operands, command.opts()['prefix']]) {
    const start = typeof prefix === 'string' ? prefix.replace(/[*\u2026]+$/, '') : undefined
    if (start === undefined || start === prefix) continue
    const flag = command.name() === 'grant' ? ' --prefix' : ''
    await warn(
      context,
      `"${prefix as string}" is taken literally, because there are no wildcards. For all keys that start with "${start}", use ${quote(start)}${flag}`,
    )
  }
}

/**
 * Catches a word such as `ls` where a name is expected. A path of that name is refused.
 *
 * @param meaning what the word is taken for, if not a file
 */
export async function checkName(
  context: CliContext,
  name: string,
  meaning?: string,
  advice?: string,
): Promise<void> {
  if (!isVerb(name)) return
  const message = `"${name}" is not a subcommand here, but ${meaning ?? 'a path to write to'}. ${advice ?? `If you mean that, write ./${name}`}`
  if (meaning === undefined) throw new UsageError(message)
  await warn(context, message)
}
