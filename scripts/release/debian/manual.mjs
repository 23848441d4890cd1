// Prints balsa(1), from the definitions of the commands. Usage: manual.mjs VERSION DATE
import { fullNameOf } from '../../../src/cli/examples.ts'
import { COMMANDS } from '../../../src/cli/program.ts'
import { addCommands, newProgram } from '../../../src/cli/run.ts'

/** @import { Command } from 'commander' */
/** @import { CliContext } from '../../../src/cli/context.ts' */

const FILES = {
  '/etc/balsa/node.json': 'The settings of balsa.service. /usr/share/balsa/node.json is an example.',
  '/etc/balsa/environment': 'Optional environment variables of balsa.service.',
  '/var/lib/balsa': "A link to the node's data, /var/lib/private/balsa. Purging the package keeps both.",
  '/usr/share/doc/balsa/NEWS.gz': 'The changes in each release, and the steps to take before an upgrade.',
}

/**
 * The characters that roff would interpret, or replace with ones that a shell does not accept.
 *
 * @type {Readonly<Record<string, string>>}
 */
const ESCAPES = {
  '\\': '\\e',
  '-': '\\-',
  "'": '\\(aq',
  '"': '\\(dq',
  '`': '\\(ga',
  '~': '\\(ti',
  '^': '\\(ha',
}

/** @param {string} text */
function roff(text) {
  return text.replace(/[\\'"`~^-]/g, (character) => ESCAPES[character] ?? character).replace(/^\./gm, '\\&.')
}

/** @param {string} term @param {string} description */
function item(term, description) {
  return `.TP\n\\fB${roff(term)}\\fR\n${roff(description)}`
}

/** Prose is reflowed, and text with indented lines keeps its layout. @param {string} text */
function paragraph(text) {
  return /^ /m.test(text) ? `.PP\n.nf\n${roff(text)}\n.fi` : `.PP\n${roff(text)}`
}

/** @param {Command} command */
function optionsOf(command) {
  const help = command.createHelp()
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help' || !command.parent)
  const headings = new Set(options.map(({ helpGroupHeading }) => helpGroupHeading))
  return [...headings].flatMap((heading) => [
    ...(heading ? [paragraph(heading)] : []),
    ...options
      .filter(({ helpGroupHeading }) => helpGroupHeading === heading)
      .map((option) => item(option.flags, help.optionDescription(option))),
  ])
}

/** The examples and notes after the options, which commander reveals only by printing them. @param {Command} command */
function notesOf(command) {
  let text = ''
  command.configureOutput({ writeOut: (more) => void (text += more) }).outputHelp()
  const notes = text.replace(command.helpInformation(), '').trim()
  return notes.split(/\n{2,}/).map(paragraph)
}

/** @param {Command} parent @returns {string[]} */
function commandsOf(parent) {
  const visible = parent.createHelp().visibleCommands(parent)
  return parent.commands
    .filter((command) => visible.includes(command))
    .flatMap((command) => {
      const help = command.createHelp()
      return [
        `.SS "balsa ${roff(fullNameOf(command))}"`,
        roff(help.commandUsage(command)).replace(/\n */g, '\n.br\n'),
        paragraph(command.description()),
        ...help.visibleArguments(command).map((each) => item(each.name(), help.argumentDescription(each))),
        ...optionsOf(command),
        ...notesOf(command),
        ...commandsOf(command),
      ]
    })
}

const [version, date] = process.argv.slice(2)
// No command runs, and the builder's environment must not show in the defaults.
const context = /** @type {CliContext} */ ({ version, env: {} })
const program = newProgram(context)
await addCommands(program, { context, exitCode: 0 }, COMMANDS)

const page = [
  `.TH BALSA 1 ${date} "Balsa ${version}" "User Commands"`,
  '.nh\n.ad l',
  '.SH NAME\nbalsa \\- key-value store replicated by Raft',
  `.SH SYNOPSIS\n.B balsa\n${roff(program.usage())}`,
  `.SH DESCRIPTION\n${roff(program.description())}`,
  ...notesOf(program),
  '.SH OPTIONS',
  ...optionsOf(program),
  '.SH COMMANDS',
  ...commandsOf(program),
  '.SH FILES',
  ...Object.entries(FILES).map(([path, description]) => item(path, description)),
  '.SH "SEE ALSO"\n.BR systemctl (1),\n.BR journalctl (1)',
]
console.log(page.join('\n'))
