import { Command, CommanderError } from 'commander'
import { formatBuild } from './build.ts'
import { commandNameIn, expandAliases, normalizeArgs, placeAfter } from './command-line.ts'
import { type CliContext, type Invocation, writeRaw } from './context.ts'
import { examplesOf, fullNameOf } from './examples.ts'
import { ExitCode, explain, formatFailure } from './failure.ts'
import { addGlobalOptions, checkVariables } from './global-options.ts'
import { EXIT_CODES, HELP } from './help.ts'
import { warn } from './mistakes.ts'
import { checkUserCommand } from './user-command.ts'

export type AddCommand = (program: Command, invocation: Invocation) => void

/** Command loaders by name. Each module is loaded lazily, so that `balsa get` starts quickly. */
export type Commands = Readonly<Record<string, () => Promise<AddCommand>>>

/**
 * Runs the program.
 * @param args the arguments, without the Node executable and script
 * @param commands the available commands
 * @param program a program with no commands added yet
 * @returns the exit code. Never throws; errors are printed to standard error.
 */
export async function run(
  args: readonly string[],
  context: CliContext,
  commands: Commands,
  program = newProgram(context),
): Promise<number> {
  const invocation: Invocation = { context, exitCode: ExitCode.Ok }
  try {
    const name = commandNameIn(args, program) ?? ''
    const load = Object.hasOwn(commands, name) ? commands[name] : undefined
    // Help and unknown command names need all commands loaded.
    await addCommands(program, invocation, load ? { [name]: load } : commands)
    const checked = checkUserCommand(args, program)
    const words = normalizeArgs(checked.args, program)
    for (const warning of checked.warnings) await warn(context, warning)
    // A node checks its own variables, and the shell did so when it started.
    if (!['serve', 'init', 'completion'].includes(name) && context.shellClient === undefined)
      program.hook('preAction', (_, command) => checkVariables(command, context.env))
    await program.parseAsync(words, { from: 'user' })
    return invocation.exitCode
  } catch (error) {
    if (error instanceof CommanderError && isHelp(error)) return error.exitCode === 0 ? 0 : ExitCode.Usage
    const failure = explain(error, fullNameOf(placeAfter(expandAliases(args, program), program).command))
    await writeRaw(context.stderr, formatFailure(failure, wantsJson(args)))
    return failure.exitCode
  }
}

/** Loads the commands and adds them to the program. */
export async function addCommands(
  program: Command,
  invocation: Invocation,
  commands: Commands,
): Promise<void> {
  for (const add of await Promise.all(Object.values(commands).map((load) => load()))) add(program, invocation)
}

/** Groups commands under a heading in the help. */
export function group(heading: string, commands: Commands): Commands {
  const grouped = Object.entries(commands).map(([name, load]) => {
    const loadInGroup = async (): Promise<AddCommand> => {
      const add = await load()
      return (program, invocation) => add(program.commandsGroup(heading), invocation)
    }
    return [name, loadInGroup] as const
  })
  return Object.fromEntries(grouped)
}

/** Creates the program with its global options but no commands. */
export function newProgram({ stdout, stderr, version, buildCommit }: CliContext): Command {
  const program = new Command('balsa')
    .description('A small, trustworthy key-value store replicated by Raft.')
    .version(formatBuild({ version, buildCommit }))
    .commandsGroup('Help:')
    .helpCommand('help [command]', 'show help for a command')
    .configureHelp(HELP)
    .showSuggestionAfterError()
    .addHelpText('after', EXIT_CODES)
    .addHelpText('afterAll', ({ command }) => examplesOf(command))
    .exitOverride()
    .configureOutput({
      writeOut: (text) => void stdout.write(text),
      writeErr: (text) => void stderr.write(text),
      // Commander also throws the error. It is printed once, in `run`, which can format it as JSON.
      outputError: () => {},
    })
  addGlobalOptions(program)
  return program
}

function isHelp({ code }: CommanderError): boolean {
  return code === 'commander.help' || code === 'commander.helpDisplayed' || code === 'commander.version'
}

/** True if `--json` was passed. Works even if the arguments cannot be parsed. */
function wantsJson(args: readonly string[]): boolean {
  const end = args.indexOf('--')
  return (end < 0 ? args : args.slice(0, end)).includes('--json')
}
