// `lock`, `elect` and `once` run a command of the user's, which belongs after `--`. Without that, Balsa takes its own
// options out of the command. Scripts may rely on this, so it gets a warning instead of an error.
import type { Command } from 'commander'
import { HELP_OPTION, placeAfter, tokenize } from './command-line.ts'
import { UsageError } from './failure.ts'
import { isVerb } from './mistakes.ts'

export interface CheckedArgs {
  readonly args: readonly string[]
  readonly warnings: readonly string[]
}

/**
 * Checks a command line in which the user's command does not follow `--`.
 *
 * @throws UsageError if Balsa would take a word of the user's command for a request for help, or cannot parse it
 */
export function checkUserCommand(args: readonly string[], program: Command): CheckedArgs {
  const { command, options, operands } = placeAfter(args, program)
  const [name, first] = operands
  const separator = args.includes('--') ? args.indexOf('--') : args.length
  const runsCommand = command.registeredArguments[1]?.name() === 'command' && operands.length > 1
  if (!runsCommand || first!.at > separator) return { args, warnings: [] }

  const [subject, word] = [name!.words[0]!, first!.words[0]!]
  const hasPrefix = tokenize(args, options).some(({ flag }) => flag === '--prefix')
  const isList = command.name() === 'lock' && subject === 'ls' && !hasPrefix
  // No program has such a name.
  if (isList && operands.length === 2 && word.endsWith('/'))
    return { args: args.with(first!.at, `--prefix=${word}`), warnings: [] }

  const advice = `Put -- before the command: balsa ${command.name()} [options] NAME -- COMMAND …`
  const tail = tokenize(args.slice(first!.at + 1, separator), options)
  for (const { flag, words } of tail) {
    const isHelp = HELP_OPTION.test(words[0]!)
    const isKnown = options.some(({ long, short }) => [long, short].includes(flag))
    if (isHelp || (flag !== undefined && !isKnown))
      throw new UsageError(
        `${flag ?? words[0]!.slice(0, 2)} follows the command, so nothing was run. ${advice}`,
      )
  }
  // Values are left out, because they may be passwords.
  const taken = [...tail.flatMap(({ flag }) => flag ?? []), ...args.slice(separator, separator + 1)]
  const warnings: string[] = []
  if (isVerb(subject)) {
    const list =
      command.name() === 'once'
        ? 'jobs, use `balsa job ls PREFIX`'
        : 'locks, use `balsa lock ls --prefix PREFIX`'
    warnings.push(`"${subject}" is taken as a name, and "${word}" as the command to run. To list ${list}`)
  }
  if (taken.length > 0)
    warnings.push(`Balsa takes ${taken.join(', ')} for itself, so ${word} does not get that. ${advice}`)
  return { args, warnings }
}
