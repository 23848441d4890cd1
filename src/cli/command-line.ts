import { Argument, CommanderError, Option, type Command } from 'commander'
import { nearest } from '../config/spelling.ts'
import { ALIASES, COMMAND_HINTS, OPTION_COMMANDS, OPTION_HINTS } from './aliases.ts'
import { assertNotEmpty } from './empty-arguments.ts'
import { UsageError } from './failure.ts'

/**
 * An operand that can be arbitrary text: a key or a value. A command that has one rejects options between its
 * operands, because `$value` in a script's `put k "$value"` could be anything.
 */
export class TextArgument extends Argument {}

/** An option that takes the place of such an operand, as in `cas KEY --absent NEW`. */
export class OperandOption extends Option {}

/** A `--prefix` that replaces the key operand. As in etcdctl, it can also be a switch that turns the key into a prefix. */
export class PrefixOption extends Option {}

/** Matches arguments that look like an option. `-5` and `-----BEGIN` do not. */
const OPTION_PATTERN = /^(--?[A-Za-z][A-Za-z0-9-]*)(?:=.*)?$/s

/** Options that print something instead of running the command. */
export const HELP_OPTION = /^(?:-[hV].*|--help|--version)$/

const VERSION_OPTION = /^(?:-V.*|--version)$/s

/** An option with its value, or an operand. */
export interface Token {
  /** The option's name, or undefined for an operand. */
  readonly flag: string | undefined
  readonly words: readonly string[]
  /** The index of its first word in the command line. */
  readonly at: number
  /** True for an option that requires a value but is the last argument. */
  readonly isMissingValue: boolean
}

/** The command name in a command line, with aliases resolved. Undefined if there is none. */
export function commandNameIn(args: readonly string[], program: Command): string | undefined {
  return operandsOf(tokenize(expandAliases(args, program), program.options))[0]
}

/**
 * Rearranges the words of a command line for commander, so that it never takes a key or value for an option. Options
 * must come before the first operand or after the last. `--help` is refused next to operands, because the command would
 * write nothing and still succeed. After `--` everything is an operand.
 *
 * @param given the arguments, without the Node and script paths
 * @throws UsageError if a word could be an option or an operand
 */
export function normalizeArgs(given: readonly string[], program: Command): string[] {
  const args = expandAliases(given, program)
  const lossy = args.find((arg) => arg.includes('\uFFFD'))
  if (lossy !== undefined) throw invalidUtf8Error(lossy)
  const name = commandNameIn(args, program)
  assertNoHint(args, program)
  if (name === 'help') return rewriteHelpArgs(args, program)
  const place = placeAfter(args, program)
  const { command } = place
  // Commander reports an unknown command, unless it is really the value of an unknown option.
  const isUnknown = command.commands.length > 0 && command.registeredArguments.length === 0
  if (isUnknown && place.operands.length > 0) {
    assertKnownOptions(args.slice(0, place.operands[0]!.at), place)
    return args
  }
  const words = attachValues(normalizePrefix(args, place), place)
  assertKnownOptions(words, place)
  assertNoEmptyWords(words, program)
  if (!command.registeredArguments.some((argument) => argument instanceof TextArgument)) return words
  return separateOperands(words, command, program)
}

function separateOperands(args: readonly string[], command: Command, program: Command): string[] {
  const options: string[] = []
  const operands: string[] = []
  let flagBetweenOperands: string | undefined
  let helpFlag: string | undefined
  const [, ...tokens] = withNameFirst(tokenize(args, [...program.options, ...command.options]))
  for (const { flag, words, isMissingValue } of tokens) {
    if (flag === undefined) {
      if (flagBetweenOperands !== undefined) throw ambiguousArgumentError(flagBetweenOperands, command)
      operands.push(...words)
      continue
    }
    const isOperandOption = command.options.some(
      (option) => option instanceof OperandOption && option.long === flag,
    )
    if (isOperandOption && operands.length > 1) throw ambiguousArgumentError(flag, command)
    if (!isOperandOption && operands.length > 0) flagBetweenOperands ??= flag
    if (HELP_OPTION.test(flag)) helpFlag ??= flag
    if (isMissingValue) throw missingValueError(flag, command)
    options.push(...words)
  }
  if (operands.length === 0) return [command.name(), ...options]
  if (helpFlag !== undefined) throw ambiguousArgumentError(helpFlag, command)
  return [command.name(), ...options, '--', ...operands]
}

/** Splits a command line into options and operands. */
export function tokenize(args: readonly string[], options: readonly Option[]): Token[] {
  const tokens: Token[] = []
  for (let index = 0; index < args.length; index++) {
    const arg = args[index]!
    if (arg === '--') {
      while (++index < args.length)
        tokens.push({ flag: undefined, words: [args[index]!], at: index, isMissingValue: false })
      break
    }
    const flag = OPTION_PATTERN.exec(arg)?.[1]
    const takesNext =
      flag === arg &&
      options.some(({ required, long, short }) => required && (long === flag || short === flag))
    const isMissingValue = takesNext && index + 1 === args.length
    tokens.push({ flag, words: args.slice(index, index + (takesNext ? 2 : 1)), at: index, isMissingValue })
    if (takesNext) index++
  }
  return tokens
}

/** Moves the command name, which is the first operand, ahead of the options. */
function withNameFirst(tokens: readonly Token[]): Token[] {
  const index = tokens.findIndex(({ flag }) => flag === undefined)
  return [tokens[index]!, ...tokens.slice(0, index), ...tokens.slice(index + 1)]
}

function operandsOf(tokens: readonly Token[]): string[] {
  return tokens.flatMap(({ flag, words }) => (flag === undefined ? words : []))
}

/** The operands that can name a command, which follow `help` if there is one. */
function namesIn(args: readonly string[], program: Command): Token[] {
  const operands = tokenize(args, program.options).filter(({ flag }) => flag === undefined)
  return operands.slice(operands[0]?.words[0] === 'help' ? 1 : 0)
}

/** Looks up the first two names in a table, or else the first one. */
function lookUp(table: ReadonlyMap<string, string>, names: readonly Token[]) {
  for (const tokens of [names.slice(0, 2), names.slice(0, 1)]) {
    const name = operandsOf(tokens).join(' ')
    const value = table.get(name)
    if (value !== undefined) return { parts: tokens, name, value }
  }
  return undefined
}

/** Replaces an alias such as `del` or `member list` with the command that it stands for. */
export function expandAliases(args: readonly string[], program: Command): string[] {
  const { parts: tokens = [], value = '' } = lookUp(ALIASES, namesIn(args, program)) ?? {}
  return args.flatMap((arg, index) =>
    index === tokens[0]?.at ? value.split(' ') : index === tokens[1]?.at ? [] : arg,
  )
}

function findCommand(parent: Command, name: string): Command | undefined {
  return parent.commands.find((command) => command.name() === name || command.aliases().includes(name))
}

interface Place {
  /** The innermost command so far. */
  readonly command: Command
  /** Its options, and those of the commands around it. */
  readonly options: readonly Option[]
  /** The operands that follow its name. */
  readonly operands: readonly Token[]
  readonly awaitsValue: Option | undefined
}

/** Finds the command that these words select, which may be a subcommand. */
export function placeAfter(words: readonly string[], program: Command): Place {
  const options: Option[] = []
  for (let command = program, depth = 0; ; depth++) {
    options.push(
      ...command.createHelp().visibleOptions(command),
      ...command.options.filter(({ hidden }) => hidden),
    )
    const tokens = tokenize(words, options)
    const operands = tokens.filter(({ flag }) => flag === undefined).slice(depth)
    const inner = findCommand(command, operands[0]?.words[0] ?? '')
    if (inner === undefined) {
      const last = tokens.at(-1)
      const awaitsValue = last?.isMissingValue
        ? options.find(({ long, short }) => [long, short].includes(last.flag))
        : undefined
      return { command, options, operands, awaitsValue }
    }
    command = inner
  }
}

/** Rewrites `P --prefix`, `--prefix P` and `--prefix=P` to the form that the command declares. */
function normalizePrefix(args: string[], { command, options, operands }: Place): string[] {
  const [prefix, another] = tokenize(args, options).filter(({ flag }) => flag === '--prefix')
  if (prefix === undefined || another !== undefined) return args
  const isSwitch = args[prefix.at] === '--prefix'
  const others = args.toSpliced(prefix.at, 1)

  // Without an operand, `--prefix` always takes a value. So the switch never changes what `delete --prefix X` deletes.
  if (command.options.some((option) => option instanceof PrefixOption)) {
    if (!isSwitch || operands.length === 0) return args
    const [key, ...more] = operandsOf(tokenize(others, options)).slice(1)
    if (key === undefined || more.length > 0) throw new UsageError('--prefix needs exactly one prefix')
    const rest = tokenize(others, options).filter(({ flag }) => flag !== undefined)
    return [command.name(), `--prefix=${key}`, ...rest.flatMap(({ words }) => words)]
  }

  if (!['prefix', 'from'].includes(command.registeredArguments[0]?.name() ?? '')) return args
  const before = operands.filter(({ at: index }) => index < prefix.at).length
  if (before === 0 && !isSwitch) {
    const value = args[prefix.at]!.slice('--prefix='.length)
    if (!value.startsWith('-')) return args.with(prefix.at, value)
  }
  // In `export a --prefix b`, either operand could be the prefix.
  if (isSwitch && (before === 0 || before === operands.length)) return others
  throw new UsageError(`pass the prefix as the first argument, without --prefix`)
}

/** Commander would print the version for `--value -V1`, because it looks for the program's options first. */
function attachValues(args: readonly string[], { options }: Place): string[] {
  const attached = [...args]
  for (const { flag, words, at } of tokenize(args, options).reverse()) {
    const name = options.find(({ short }) => short !== undefined && short === flag)?.long ?? flag
    if (VERSION_OPTION.test(words[1] ?? '')) attached.splice(at, 2, `${name}=${words[1]}`)
  }
  return attached
}

function assertNoEmptyWords(args: readonly string[], program: Command): void {
  const { command, options, operands } = placeAfter(args, program)
  const emptyFlags = tokenize(args, options).flatMap(({ flag, words }) =>
    flag !== undefined && (words[1] === '' || words[0] === `${flag}=`) ? flag : [],
  )
  assertNotEmpty(command, operandsOf(operands), emptyFlags)
}

function assertKnownOptions(args: readonly string[], { command, options }: Place): void {
  const flags = tokenize(args, options).flatMap(({ flag }) => flag ?? [])
  if (flags.some((flag) => HELP_OPTION.test(flag))) return
  const unknown = flags.find((flag) => !options.some(({ long, short }) => long === flag || short === flag))
  if (unknown === undefined) return
  const known = options.flatMap(({ long, hidden }) => (hidden ? [] : (long ?? [])))
  const similar =
    OPTION_HINTS.get(unknown)?.find((flag) => known.includes(flag)) ??
    nearest(unknown, known) ??
    known.find((flag) => unknown.length > 3 && flag.startsWith(unknown))
  const instead = command.name() === 'get' ? OPTION_COMMANDS.get(unknown) : undefined
  if (instead) throw new UsageError(`unknown option ${unknown}; use \`balsa ${instead}\``)
  if (similar) throw new UsageError(`unknown option ${unknown}; did you mean ${similar}?`)
  throw new CommanderError(1, 'commander.unknownOption', `unknown option ${unknown}`)
}

/**
 * Rewrites `help cluster start` as `cluster start --help`. An unknown name is passed on without `--help`, for
 * commander to reject.
 */
function rewriteHelpArgs(args: readonly string[], program: Command): string[] {
  const [, ...names] = tokenize(args, program.options).flatMap(({ flag, words }) => (flag ? [] : words))
  let command = program
  for (const [index, name] of names.entries()) {
    const next = findCommand(command, name)
    if (next === undefined) {
      // A command that takes operands would treat the name as one, and run.
      const isUnknown = command.commands.length > 0 && command.registeredArguments.length === 0
      return isUnknown ? names.slice(0, index + 1) : [...names.slice(0, index), '--help']
    }
    command = next
  }
  return [...names, '--help']
}

function assertNoHint(args: readonly string[], program: Command): void {
  const hint = lookUp(COMMAND_HINTS, namesIn(args, program))
  if (hint) throw new UsageError(`unknown command '${hint.name}': ${hint.value}`)
}

function invalidUtf8Error(arg: string): UsageError {
  return new UsageError(
    `"${arg}" is not UTF-8, or contains the replacement character U+FFFD. Pass keys and values ` +
      'with --hex or --base64, or use - to read the value from standard input. If it is a file, rename it',
  )
}

function missingValueError(flag: string, command: Command): UsageError {
  const name = command.name()
  return new UsageError(
    `${flag} requires a value: see balsa help ${name}. If it is meant as a key or value, use: balsa ${name} -- KEY …`,
  )
}

function ambiguousArgumentError(flag: string, command: Command): UsageError {
  const name = command.name()
  const hint = HELP_OPTION.test(flag)
    ? `For help, run: balsa help ${name}`
    : 'Options go before the first key or after the last argument'
  return new UsageError(
    `${flag} could be either an option or a key or value, so nothing was done. ${hint}. ` +
      `Keys and values that look like options go after "--": balsa ${name} -- KEY …`,
  )
}
