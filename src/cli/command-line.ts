import { Argument, Option, type Command } from 'commander'
import { UsageError } from './failure.ts'

/**
 * An operand that can be any text: a key or a value. A command that has one refuses options between its operands,
 * because a script's `put k "$value"` may have any value.
 */
export class TextArgument extends Argument {}

/** An option in the place of such an operand, as in `cas KEY --absent NEW`. */
export class OptionInPlace extends Option {}

/** Accepted short names of commands. */
const ALIASES: Readonly<Record<string, string>> = Object.freeze({
  del: 'delete',
  rm: 'delete',
  cp: 'copy',
  mv: 'move',
})

/** Names of commands in other stores. They are refused with a hint to Balsa's name. */
const OTHER_NAMES: Readonly<Record<string, string>> = Object.freeze({
  set: 'put',
  write: 'put',
  read: 'get',
  cat: 'get',
  remove: 'delete',
  unset: 'delete',
  start: 'cluster start',
  dump: 'backup',
  save: 'backup',
  list: 'ls',
  keys: 'ls',
  dir: 'ls',
  scan: 'get --prefix',
  rename: 'move',
})

/** Matches words that look like an option. `-5` and `-----BEGIN` do not. */
const OPTION = /^(--?[A-Za-z][A-Za-z0-9-]*)(?:=.*)?$/s

/** Options that print something instead of running the command. */
const ASKS_FOR_HELP = /^(?:-[hV].*|--help|--version)$/

/** An option with its value, or an operand. */
interface Part {
  /** The option's name; undefined for an operand. */
  readonly flag: string | undefined
  readonly words: readonly string[]
  /** True for an option that needs a value but is the last word. */
  readonly lacksValue: boolean
}

/** The name of the command in a command line, in its long form. Undefined if there is none. */
export function commandIn(args: readonly string[], program: Command): string | undefined {
  const name = partsOf(args, program.options).find(({ flag }) => flag === undefined)?.words[0]
  return name === undefined ? undefined : longName(name)
}

/**
 * Rearranges the words of a command line for commander, so that it never takes a key or value for an option. Options
 * must come before the first operand or after the last. `--help` is refused next to operands, because the command would
 * write nothing and still succeed. After `--` everything is an operand.
 *
 * @param args the words without the names of Node and script
 * @throws UsageError if a word could be an option or an operand
 */
export function readCommandLine(args: readonly string[], program: Command): string[] {
  const lossy = args.find((word) => word.includes('\uFFFD'))
  if (lossy !== undefined) throw notText(lossy)
  const name = commandIn(args, program)
  if (name === undefined) return [...args]
  if (name === 'help') return helpOn(args, program)
  const command = commandOf(program, name)
  if (command === undefined) {
    assertNoOtherName(name, program)
    return [...args]
  }
  if (!command.registeredArguments.some((argument) => argument instanceof TextArgument)) return [...args]
  const options: string[] = []
  const operands: string[] = []
  let between: string | undefined
  let asked: string | undefined
  const [, ...parts] = withNameFirst(partsOf(args, [...program.options, ...command.options]))
  for (const { flag, words, lacksValue } of parts) {
    if (flag === undefined) {
      if (between !== undefined) throw misplaced(between, command)
      operands.push(...words)
      continue
    }
    const replaces = command.options.some((option) => option instanceof OptionInPlace && option.long === flag)
    if (replaces && operands.length > 1) throw misplaced(flag, command)
    if (!replaces && operands.length > 0) between ??= flag
    if (ASKS_FOR_HELP.test(flag)) asked ??= flag
    if (lacksValue) throw withoutValue(flag, command)
    options.push(...words)
  }
  if (operands.length === 0) return [command.name(), ...options]
  if (asked !== undefined) throw misplaced(asked, command)
  return [command.name(), ...options, '--', ...operands]
}

/** Sorts the words of a command line into options and operands. */
export function partsOf(args: readonly string[], options: readonly Option[]): Part[] {
  const parts: Part[] = []
  for (let at = 0; at < args.length; at++) {
    const word = args[at]!
    if (word === '--') {
      for (const operand of args.slice(at + 1))
        parts.push({ flag: undefined, words: [operand], lacksValue: false })
      break
    }
    const flag = OPTION.exec(word)?.[1]
    const takesNext =
      flag === word &&
      options.some(({ required, long, short }) => required && (long === flag || short === flag))
    const lacksValue = takesNext && at + 1 === args.length
    parts.push({ flag, words: args.slice(at, at + (takesNext ? 2 : 1)), lacksValue })
    if (takesNext) at++
  }
  return parts
}

/** Moves the command's name, which is the first operand, before the options. */
function withNameFirst(parts: readonly Part[]): Part[] {
  const at = parts.findIndex(({ flag }) => flag === undefined)
  return [parts[at]!, ...parts.slice(0, at), ...parts.slice(at + 1)]
}

function longName(name: string): string {
  return Object.hasOwn(ALIASES, name) ? ALIASES[name]! : name
}

/** Finds a command by its long or short name. */
export function commandOf(parent: Command, name: string): Command | undefined {
  return parent.commands.find((command) => command.name() === longName(name))
}

/**
 * Turns `help cluster start` into `cluster start --help`. An unknown name is passed on alone, for commander to refuse.
 */
function helpOn(args: readonly string[], program: Command): string[] {
  const [, ...names] = partsOf(args, program.options).flatMap(({ flag, words }) => (flag ? [] : words))
  let command = program
  for (const [at, name] of names.entries()) {
    const next = commandOf(command, name)
    if (next === undefined) {
      if (command === program) assertNoOtherName(name, program)
      // If the command takes operands, it would take the name for one and run.
      const isUnknown = command.commands.length > 0 && command.registeredArguments.length === 0
      return isUnknown ? names.slice(0, at + 1) : [...names.slice(0, at), '--help']
    }
    command = next
    names[at] = next.name()
  }
  return [...names, '--help']
}

function assertNoOtherName(name: string, program: Command): void {
  const meant = Object.hasOwn(OTHER_NAMES, name) ? OTHER_NAMES[name]! : undefined
  if (meant === undefined || commandOf(program, meant.split(' ')[0]!) === undefined) return
  throw new UsageError(`unknown command '${name}': use \`balsa ${meant}\``)
}

function notText(word: string): UsageError {
  return new UsageError(
    `"${word}" is not UTF-8, or contains the character U+FFFD, which stands for lost bytes. Give keys and values ` +
      'with --hex or --base64, or write - and send the value to standard input. A file needs another name',
  )
}

function withoutValue(flag: string, command: Command): UsageError {
  const name = command.name()
  return new UsageError(
    `${flag} needs a value: see balsa help ${name}. If it is itself a key or value, write: balsa ${name} -- KEY …`,
  )
}

function misplaced(flag: string, command: Command): UsageError {
  const name = command.name()
  const way = ASKS_FOR_HELP.test(flag)
    ? `For help write: balsa help ${name}`
    : 'Options go before the first key or after everything else'
  return new UsageError(
    `${flag} can be an option or a key or value, so nothing was done. ${way}. ` +
      `Keys and values that look like options go after "--": balsa ${name} -- KEY …`,
  )
}
