import type { Command } from 'commander'
import { fullNameOf } from './examples.ts'
import { UsageError } from './failure.ts'

/** The operands and options, by command, that may be empty. Most are values, or prefixes that are only read. */
export const MAY_BE_EMPTY: Readonly<Record<string, readonly string[]>> = Object.freeze({
  put: ['pairs'],
  get: ['--prefix'],
  ls: ['prefix'],
  count: ['prefix'],
  cas: ['values'],
  export: ['prefix'],
  import: ['--prefix'],
  changes: ['prefix'],
  watch: ['prefix'],
  lock: ['--prefix'],
  'job ls': ['prefix'],
  elect: ['--value'],
  du: ['prefix'],
  'members add': ['--peer-address', '--client-address'],
  'members update': ['--peer-address', '--client-address'],
  'transfer-leader': ['id'],
  'archive log': ['prefix'],
  'archive get': ['prefix'],
  'role revoke': ['key'],
  'issuer add': ['--jwks-url'],
  completion: ['--line'],
  // These refuse it themselves, with better advice.
  'role grant': ['key'],
  'quota set': ['prefix'],
  'quota rm': ['prefix'],
  delete: ['--prefix'],
  copy: ['from', 'to'],
  move: ['from', 'to'],
})

/**
 * Refuses empty operands and option values, which are what an unset shell variable expands to. An empty path would mean
 * the current directory, and an empty name would match whatever has none.
 *
 * @param emptyFlags the options whose value is empty
 * @throws UsageError
 */
export function assertNotEmpty(
  command: Command,
  operands: readonly string[],
  emptyFlags: readonly string[],
): void {
  const commandName = fullNameOf(command)
  // Settings have their own rules, which also apply to variables and files.
  if (commandName === 'serve' || commandName === 'init') return
  const declared = command.registeredArguments
  // The arguments of a command to run are that command's business.
  const rest = declared.find((each) => each.variadic && each.name() !== 'command')
  const emptyOperands = operands.flatMap((text, i) =>
    text === '' ? ((declared[i] ?? rest)?.name() ?? []) : [],
  )
  const name = [...emptyOperands, ...emptyFlags].find((each) => !MAY_BE_EMPTY[commandName]?.includes(each))
  if (name === undefined) return
  throw new UsageError(
    `${name.startsWith('-') ? name : `the argument <${name}>`} is empty. If it comes from a variable, check that it is set`,
  )
}
