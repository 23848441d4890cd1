// Relates command lines to a release's own list of commands, so that none can be forgotten.
import type { Command } from 'commander'
import type * as Program from '../../src/cli/program.ts'
import type * as Run from '../../src/cli/run.ts'
import type { CliContext } from '../../src/cli/context.ts'

/** The flags of each command, by its full name, such as `job ls`. */
export type CommandList = ReadonlyMap<string, readonly string[]>

/** @param modules a release's `cli/program` and `cli/run` */
export async function listCommands(modules: typeof Program & typeof Run): Promise<CommandList> {
  const context = { version: '0.0.0' } as CliContext
  const program = modules.newProgram(context)
  await modules.addCommands(program, { context, exitCode: 0 }, modules.COMMANDS)
  const list = new Map<string, string[]>()
  const visit = (command: Command, path: readonly string[], inherited: readonly string[]): void => {
    const flags = [...inherited, ...command.options.flatMap(({ long }) => long ?? [])]
    // Commander has no public way to tell a mere group, such as `job`, from one that also runs, such as `members`.
    if (command.commands.length === 0 || Reflect.get(command, '_actionHandler'))
      list.set(path.join(' '), flags)
    for (const inner of command.commands) visit(inner, [...path, inner.name()], flags)
  }
  visit(program, [], [])
  return list
}

/** The command or flag in this line that the release lacks, if any. */
export function missingIn(list: CommandList, line: string, newer: CommandList): string | undefined {
  const name = commandOf(line, newer) ?? commandOf(line, list) ?? line
  const known = list.get(name)
  if (known === undefined) return name
  const words = line.split(' -- ')[0]!.split(' ')
  return words.find((word) => word.startsWith('--') && !known.includes(word))
}

/** Requires each command to be either run or excluded. */
export function coverageProblems(
  list: CommandList,
  lines: readonly string[],
  excluded: readonly string[],
): string[] {
  const used = new Set(lines.map((line) => commandOf(line, list)))
  return [
    ...[...list.keys()]
      .filter((name) => !used.has(name) && !excluded.includes(name))
      .map((name) => `"${name}" has neither a scenario nor a reason for exclusion`),
    ...excluded
      .filter((name) => used.has(name) || !list.has(name))
      .map((name) => `"${name}" is excluded, but has a scenario or is not a command`),
  ]
}

/** Subcommands follow their parent in the list, so the last match is the innermost. */
function commandOf(line: string, list: CommandList): string | undefined {
  return [...list.keys()].findLast((name) => `${line} `.startsWith(`${name} `))
}
