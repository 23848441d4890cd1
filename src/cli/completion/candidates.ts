import { readdir } from 'node:fs/promises'
import type { Command, Option } from 'commander'
import { commandNameIn, expandAliases, placeAfter } from '../command-line.ts'
import type { CliContext } from '../context.ts'
import { ExitCode } from '../failure.ts'
import { addCommands, type Commands, newProgram } from '../run.ts'
import { jobsAmong, keysFor } from './keys.ts'

/** A completion for the word under the cursor. One that ends in `/` is a directory, and gets no trailing space. */
export interface Candidate {
  readonly word: string
  readonly description?: string
}

/** The kind of word expected at a position in a command line. */
type Expected = readonly Candidate[] | 'keys' | 'jobs' | 'files'

/** Operands are recognized by their names in the help, so new commands get completion automatically. */
const KEY_NAMES = /^(?:keys?|prefix|from|to)$/
const FILE_NAMES = /^(?:file|dir|folder|path)\b/

/** Characters that a terminal would interpret, or that the CLI rejects. */
const UNTYPABLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\uFFFD]/u

/**
 * Completes one word of a command line. Never runs the command.
 * @param before the preceding words, without `balsa`
 * @param typed the part of the word typed so far
 * @returns 'files' if a file name is expected, which is best left to the shell
 */
export async function candidatesFor(
  before: readonly string[],
  typed: string,
  context: CliContext,
  commands: Commands,
  program = newProgram(context),
): Promise<readonly Candidate[] | 'files'> {
  const isHelp = commandNameIn(before, program) === 'help'
  const takesOptions = !before.includes('--')
  // `--prefix=a` is completed like `--prefix a`.
  const [lead = '', flag] = (takesOptions ? /^(--[^=]+)=/.exec(typed) : null) ?? []
  const start = typed.slice(lead.length)
  const named = expandAliases(isHelp ? before.toSpliced(before.indexOf('help'), 1) : before, program)
  const words = [...named, ...(flag ? [flag] : [])]

  const name = commandNameIn(words, program)
  const needed = Object.entries(commands).filter(([each]) =>
    name === undefined ? each.startsWith(typed) : each === name,
  )
  await addCommands(program, { context, exitCode: ExitCode.Ok }, Object.fromEntries(needed))

  const { command, options, operands, awaitsValue: pendingOption } = placeAfter(words, program)
  let expected: Expected = []
  let subcommands: Candidate[] = []
  if (pendingOption !== undefined) expected = valuesOf(pendingOption)
  else if (takesOptions && typed.startsWith('-')) expected = flagsOf(options.filter(({ hidden }) => !hidden))
  else {
    if (operands.length === 0)
      subcommands = subcommandsOf(command).filter(({ word }) => word.startsWith(typed))
    if (!isHelp) expected = operandOf(command, operands.length)
  }

  // `backup` takes a file or a subcommand.
  if (expected === 'files') return typed !== '' && subcommands.length > 0 ? subcommands : 'files'
  if (expected === 'keys' || expected === 'jobs') {
    // Ignore errors such as an unreachable cluster, a missing permission or a bad option. The command itself will
    // report them.
    const keys = await keysFor(start, words, program, context).catch(() => [])
    const names = expected === 'jobs' ? jobsAmong(keys) : keys
    // A key named `--prefix` must not turn into an option of another user's `delete`.
    expected = names.filter((key) => !takesOptions || !key.startsWith('-')).map((word) => ({ word }))
  }
  return matching([...subcommands, ...expected], start).map((each) => ({ ...each, word: lead + each.word }))
}

/** Completes a file name. */
export async function filesFor(typed: string): Promise<Candidate[]> {
  const dir = typed.slice(0, typed.lastIndexOf('/') + 1)
  const entries = await readdir(dir || '.', { withFileTypes: true }).catch(() => [])
  const files = entries.map((entry) => ({ word: dir + entry.name + (entry.isDirectory() ? '/' : '') }))
  return matching(files, typed)
}

function matching(candidates: readonly Candidate[], typed: string): Candidate[] {
  return candidates.filter(({ word }) => word.startsWith(typed) && !UNTYPABLE.test(word))
}

function subcommandsOf(command: Command): Candidate[] {
  const help = command.createHelp()
  return help
    .visibleCommands(command)
    .map((each) => ({ word: each.name(), description: help.subcommandDescription(each) }))
}

function flagsOf(options: readonly Option[]): Candidate[] {
  const byFlag = new Map(options.map(({ long, short, description }) => [(long ?? short)!, description]))
  return Array.from(byFlag, ([word, description]) => ({ word, description }))
}

function valuesOf({ long, flags, argChoices }: Option): Expected {
  return long === '--prefix' ? 'keys' : expectedFor(/<(.*)>/.exec(flags)?.[1] ?? '', argChoices)
}

function operandOf({ registeredArguments: all }: Command, index: number): Expected {
  const argument = all[index] ?? all.find(({ variadic }) => variadic)
  if (argument === undefined) return []
  if (argument.name() === 'pairs') return index % 2 === 0 ? 'keys' : []
  return expectedFor(argument.name(), argument.argChoices)
}

function expectedFor(name: string, choices: readonly string[] | undefined): Expected {
  if (KEY_NAMES.test(name)) return 'keys'
  if (name === 'job-id') return 'jobs'
  if (FILE_NAMES.test(name)) return 'files'
  return (choices ?? (name.includes('|') ? name.split('|') : [])).map((word) => ({ word }))
}
