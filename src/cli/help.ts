// The layout of `balsa help` and `balsa help COMMAND`.
import { type Command, Help, type HelpConfiguration } from 'commander'

const COMMON_COMMANDS = `Common commands:
  balsa cluster start            run three nodes on this machine
  balsa status                   show the nodes and their problems
  balsa put greeting hello       set a key
  balsa get greeting             print its value
  balsa ls config/               list the keys under a prefix
  balsa watch config/            print their changes as they happen
  balsa delete greeting          delete a key
  balsa lock report -- ./report  run a command while holding a lock
  balsa backup nightly.balsa     back up the cluster to a file
  balsa help put                 show a command's options and examples
`

const GLOBAL_OPTIONS = `For --endpoints, --json, --timeout, logins and TLS, see \`balsa help\`.
`

export const EXIT_CODES = `
Exit codes: 0 success, 1 not found or condition not met, 2 usage error,
3 unavailable, timed out or outcome unknown. For nodes, see \`balsa help serve\`.`

/** With a longer term, the descriptions would not fit in 80 columns. */
const MAX_TERM_LENGTH = 29

/** A command to which the global options do not apply replaces all of this. */
export const HELP: HelpConfiguration = {
  showGlobalOptions: true,
  visibleGlobalOptions: () => [],
  formatHelp,
  subcommandTerm,
  subcommandDescription,
}

/** Commander would list the options first, which pushes all commands off the first screen. */
function formatHelp(command: Command, helper: Help): string {
  const text = Help.prototype.formatHelp.call(helper, command, helper)
  if (command.parent) return `${text}\n${GLOBAL_OPTIONS}`
  const [usage, description, options, ...groups] = text.trimEnd().split('\n\n')
  return `${[usage, description, COMMON_COMMANDS.trimEnd(), ...groups, options].join('\n\n')}\n`
}

/** The top-level list shows only command names, so that most entries fit on one line. */
function subcommandTerm(command: Command): string {
  if (!command.parent?.parent) return command.name()
  const term = new Help().subcommandTerm(command)
  return term.length > MAX_TERM_LENGTH ? `${command.name()} ...` : term
}

/** In the top-level list, the text after a semicolon is omitted. It appears in the command's own help. */
function subcommandDescription(command: Command): string {
  return command.parent?.parent ? command.description() : command.description().split(';')[0]!
}
