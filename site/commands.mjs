// Writes the command reference from the definitions that `balsa help` prints: `commands.mjs DIRECTORY`.
// It runs as a program, because it imports TypeScript.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ALIASES } from '../src/cli/aliases.ts'
import { fullNameOf } from '../src/cli/examples.ts'
import { COMMANDS } from '../src/cli/program.ts'
import { addCommands, newProgram } from '../src/cli/run.ts'
import { slugify } from './markdown.mjs'

/** @import { Command } from 'commander' */
/** @import { CliContext } from '../src/cli/context.ts' */

const VARIABLE = /\bBALSA_[A-Z0-9_]*[A-Z0-9]\b/g

/** Code in a help text: anything in backticks, a flag, a variable or a URL. */
const CODE = /(`[^`]+`|(?<![\w-])--[a-z][\w-]*|\$?BALSA_[\w<>]+|\w+:\/\/\S*[\w/])/

/** The variables that no help text names. */
const OTHER_VARIABLES = [
  ['`BALSA_COMMAND_ID`', 'Set for a command that runs [under a lock](../docs/leases-and-locks.md)'],
  ['`BALSA_NODE`', 'The Node.js binary for the nodes of [`balsa cluster`](cluster.md)'],
  ['`NO_COLOR`', 'Turns off color'],
  ['`XDG_STATE_HOME`', 'The directory for the history of [`balsa shell`](shell.md)'],
]

const [out] = process.argv.slice(2)
if (out === undefined) throw new TypeError('Usage: commands.mjs DIRECTORY')

// Only a command that runs needs the rest of its context.
const context = /** @type {CliContext} */ ({ version: '', env: {} })
const program = newProgram(context)
await addCommands(program, { context, exitCode: 0 }, COMMANDS)

const groups = Array.from(new Set(program.commands.map((command) => command.helpGroup())), (heading) => ({
  title: heading.replace(/:$/, ''),
  commands: program.commands.filter((command) => command.helpGroup() === heading),
}))
const pages = {
  index: overview(),
  'global-options': [
    '# Global options',
    'These go before or after the name of a command.',
    ...optionsOf(program),
  ],
  variables: variables(),
  ...Object.fromEntries(
    program.commands.map((command) => [command.name(), treeOf(command).flatMap(sectionOf)]),
  ),
}
mkdirSync(out, { recursive: true })
for (const [name, blocks] of Object.entries(pages))
  writeFileSync(join(out, `${name}.md`), `${blocks.filter(Boolean).join('\n\n')}\n`)
writeFileSync(join(out, 'sidebar.json'), JSON.stringify(sidebar()))

function overview() {
  return [
    '# Command reference',
    'For an introduction, see [Command line](../docs/cli.md). In a terminal, run `balsa help COMMAND`.',
    'See also the [global options](global-options.md) and the [environment variables](variables.md).',
    ...notesOf(program),
    ...groups.flatMap(({ title, commands }) => [`## ${title}`, listOf(commands)]),
  ]
}

function sidebar() {
  const general = [
    { text: 'All commands', link: '/commands/' },
    { text: 'Global options', link: '/commands/global-options' },
    { text: 'Environment variables', link: '/commands/variables' },
  ]
  return [
    { text: 'Command reference', items: general },
    ...groups.map(({ title, commands }) => ({
      text: title,
      items: commands.map((command) => ({ text: command.name(), link: `/commands/${command.name()}` })),
    })),
  ]
}

function variables() {
  /** @type {Map<string, string[]>} */
  const places = new Map()
  /** @type {(text: string, place: string) => void} */
  const collect = (text, place) => {
    for (const name of new Set(text.match(VARIABLE))) places.set(name, [...(places.get(name) ?? []), place])
  }
  for (const command of treeOf(program)) {
    collect(command.description(), linkTo(command))
    for (const { description, long } of command.createHelp().visibleOptions(command))
      collect(description, linkTo(command, long))
  }
  const rows = Array.from(places, ([name, links]) => [`\`${name}\``, links.join(', ')])
  return [
    '# Environment variables',
    'Commands read these variables, or set them for the programs that they run. An option overrides its variable.',
    table(['Variable', 'Use'], [...rows, ...OTHER_VARIABLES].sort()),
  ]
}

/**
 * @param {Command} command
 * @returns {Command[]} the command and all those below it
 */
function treeOf(command) {
  return [command, ...command.commands.flatMap(treeOf)]
}

/** @param {Command} command */
function sectionOf(command) {
  const help = command.createHelp()
  const name = fullNameOf(command)
  const isFirst = command.parent === program
  const aliases = [...ALIASES].flatMap(([alias, target]) => (target === name ? `\`balsa ${alias}\`` : []))
  const operands = help
    .visibleArguments(command)
    .map((argument) => [`\`${argument.name()}\``, prose(help.argumentDescription(argument))])
  return [
    `${isFirst ? '#' : '##'} balsa ${name}`,
    prose(command.description())
      .replace(/^./, (letter) => letter.toUpperCase())
      .replace(/\.?$/, '.'),
    codeBlock(help.commandUsage(command).replaceAll(/^ +/gm, '')),
    aliases.length > 0 ? `Also available as ${aliases.join(', ')}.` : '',
    table(['Argument', 'Description'], operands),
    ...optionsOf(command),
    isFirst && help.showGlobalOptions ? 'See also the [global options](global-options.md).' : '',
    listOf(command.commands),
    ...notesOf(command),
  ]
}

/** @param {Command} command */
function optionsOf(command) {
  const help = command.createHelp()
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help' || command === program)
  return [...new Set(options.map((option) => option.helpGroupHeading ?? 'Options:'))].flatMap((heading) => {
    const rows = options
      .filter((option) => (option.helpGroupHeading ?? 'Options:') === heading)
      .map((option) => [
        `\`${option.flags}\`${option.mandatory ? ' (required)' : ''}`,
        prose(help.optionDescription(option).replace(/(?<=\. )\((BALSA_\w+)\)$/, 'Variable: $1.')),
      ])
    return [
      heading === 'Options:' ? '' : `### ${heading.replace(/:$/, '')}`,
      table(['Option', 'Description'], rows),
    ]
  })
}

/**
 * The text that ends a command's help, such as its examples. Commander reveals it only by printing it.
 *
 * @param {Command} command
 */
function notesOf(command) {
  let printed = ''
  command.configureOutput({ writeOut: (text) => void (printed += text), getOutHasColors: () => false })
  command.outputHelp()
  // The odd parts are runs of indented lines.
  return printed
    .replace(command.helpInformation(), '')
    .split(/((?:^ {2}.*\n)+)/m)
    .map((part, index) => (index % 2 === 1 ? codeBlock(part.replaceAll(/^ {2}/gm, '')) : prose(part.trim())))
}

/** @param {readonly Command[]} commands */
function listOf(commands) {
  const rows = commands.map((command) => [linkTo(command), prose(command.description().replace(/;.*/s, ''))])
  return table(['Command', 'Description'], rows)
}

/**
 * @param {Command} command
 * @param {string} [flag]
 */
function linkTo(command, flag) {
  const name = fullNameOf(command)
  const target = name === '' ? 'global-options.md' : `${name.split(' ')[0]}.md#${slugify(`balsa ${name}`)}`
  return `[\`${['balsa', name, flag].filter(Boolean).join(' ')}\`](${target})`
}

/**
 * Converts help text to Markdown.
 *
 * @param {string} text
 */
function prose(text) {
  return text
    .split(CODE)
    .map((part, index) =>
      index % 2 === 1 ? `\`${part.replaceAll('`', '')}\`` : part.replaceAll(/[\\<>*_[\]]/g, '\\$&'),
    )
    .join('')
}

/** @param {string} text */
function codeBlock(text) {
  return `\`\`\`sh\n${text.trimEnd()}\n\`\`\``
}

/**
 * @param {string[]} columns
 * @param {string[][]} rows
 */
function table(columns, rows) {
  if (rows.length === 0) return ''
  return [columns, columns.map(() => '---'), ...rows]
    .map(
      (cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|').replaceAll('\n', ' ')).join(' | ')} |`,
    )
    .join('\n')
}
