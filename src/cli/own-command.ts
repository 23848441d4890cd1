import { existsSync, realpathSync } from 'node:fs'
import { basename, delimiter, join, sep } from 'node:path'
import type { CliContext } from './context.ts'
import { quote } from './input/shell-words.ts'

const NPM_COMMANDS = join('node_modules', '.bin')

/**
 * The shortest command that runs this installation of Balsa from the user's shell, for hints. It never uses npx, which
 * would download an unrelated package if the hint were pasted in another directory.
 */
export function ownCommand({ self, env }: Pick<CliContext, 'self' | 'env'>): string {
  const program = self.at(-1)!
  // npm adds these directories only while it runs a command.
  const directories = (env.PATH?.split(delimiter) ?? []).filter((each) => !each.endsWith(NPM_COMMANDS))
  const nameOf = (file: string, names = [basename(file)]): string | undefined =>
    names.find((name) => {
      const first = directories.map((directory) => join(directory, name)).find(existsSync)
      return first !== undefined && existsSync(file) && realpathSync(first) === realpathSync(file)
    })
  const name = nameOf(program, ['balsa', basename(program)])
  if (name !== undefined || self.length === 1) return quote(name ?? program)
  // Backslashes would need quotes, which differ between the shells of Windows.
  return [nameOf(self[0]) ?? self[0], program.replaceAll(sep, '/')].map(quote).join(' ')
}
