import { Argument, Option } from 'commander'
import { homeDirectory } from '../../../config/shell-path.ts'
import { candidatesFor } from '../../completion/candidates.ts'
import { SCRIPTS } from '../../completion/scripts.ts'
import { type CliContext, print } from '../../context.ts'
import type { AddCommand, Commands } from '../../run.ts'
import { parseLine, restOfWord, type TypedLine } from '../../input/shell-words.ts'

type ShellName = keyof typeof SCRIPTS

const SETUP_HELP = `
To enable completion, add one line to your shell's startup file:
  ~/.bashrc                    eval "$(balsa completion bash)"
  ~/.zshrc, after compinit     eval "$(balsa completion zsh)"
  ~/.config/fish/config.fish   balsa completion fish | source`

/**
 * `balsa completion SHELL`: prints a completion script for these commands. The script calls back with `--line` to get
 * the candidates.
 */
export function completionCommand(commands: Commands): AddCommand {
  return (program, { context }) => {
    program
      .command('completion')
      .description('print a completion script for bash, zsh or fish; it completes commands, options and keys')
      .addArgument(new Argument('<shell>', 'shell to generate the script for').choices(Object.keys(SCRIPTS)))
      .addOption(new Option('--line <text>', 'the command line up to the cursor').hideHelp())
      .addHelpText('after', SETUP_HELP)
      .action(async (shell: ShellName, { line }: { readonly line?: string }) => {
        const text =
          line === undefined ? SCRIPTS[shell] : await completeLine(shell, parseLine(line), context, commands)
        await print(context.stdout, text)
      })
  }
}

async function completeLine(
  shell: ShellName,
  line: TypedLine,
  context: CliContext,
  commands: Commands,
): Promise<string> {
  // The shell has not yet expanded `--tls-ca ~/ca.pem`.
  const home = homeDirectory() ?? '~'
  const before = line.words.slice(1).map((word) => (word.startsWith('~/') ? home + word.slice(1) : word))
  const candidates = await candidatesFor(before, line.last ?? '', context, commands)
  if (candidates === 'files') return 'files\n'
  const lines = candidates.flatMap(({ word, description }) => {
    if (shell === 'bash') return forBash(line, word) ?? []
    return description ? `${word}\t${description.replaceAll(/\s+/g, ' ')}` : word
  })
  return ['words', ...lines, ''].join('\n')
}

/** Bash does not quote completions and has its own rules for word boundaries, so it gets only the text to append. */
function forBash(line: TypedLine, word: string): string | undefined {
  const rest = restOfWord(line, word)
  // Bash closes an open quote itself, unless the last character already looks like the closing quote.
  return line.openQuote !== undefined && rest?.endsWith(line.openQuote) ? rest + line.openQuote : rest
}
