import { Command } from 'commander'
import { COMMANDS } from '../test/raft/support/script.ts'
import { ScriptError } from '../test/raft/support/script-words.ts'
import { record, type Frame } from './recorder.ts'
import { renderAll, renderScreen } from './screen.ts'
import { findScript, summaryOf, bundledScripts } from './scripts.ts'
import { runPager } from './terminal.ts'
import { paint, plain, wrap } from './text.ts'

const EXIT_USAGE = 2
const FALLBACK_WIDTH = 80

interface Flags {
  readonly all?: boolean
  readonly width?: string
}

const program = new Command('npm run explore --')
  .description('Step through a Raft script, showing what each server does and which rule it follows.')
  .argument('[script]', 'name or name prefix of a golden script, or the path of your own script')
  .option('--all', 'print all steps without waiting for keys (the default without a terminal)')
  .option('--width <columns>', 'output width (default: the terminal width)')
  .addHelpText('after', `\nScript commands:${COMMANDS}`)
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : EXIT_USAGE))
  .parse()

// Exit quietly if the reader closes the pipe, as `| head` does.
process.stdout.on('error', (error: NodeJS.ErrnoException) => process.exit(error.code === 'EPIPE' ? 0 : 1))

const { all = false, width: widthFlag } = program.opts<Flags>()
const width = Number(widthFlag ?? process.stdout.columns ?? FALLBACK_WIDTH)
const [scriptName] = program.args
if (!Number.isSafeInteger(width) || width < 20)
  fail(`--width must be an integer of at least 20, got ${widthFlag}`)
else if (scriptName === undefined) list()
else await explore(scriptName)

function fail(message: string): void {
  console.error(message)
  process.exitCode = EXIT_USAGE
}

function list(): void {
  console.log('Usage: npm run explore -- SCRIPT, where SCRIPT is a file path or one of these:\n')
  const directory = process.cwd()
  for (const name of bundledScripts()) {
    console.log(`${name}`)
    for (const line of wrap(`  ${summaryOf(findScript(name, directory).text)}`, width, '  '))
      console.log(line)
  }
}

async function explore(name: string): Promise<void> {
  let script: { name: string; frames: Frame[] }
  try {
    // npm runs scripts in the project root. INIT_CWD is the directory it was invoked from.
    const found = findScript(name, process.env['INIT_CWD'] ?? process.cwd())
    script = { name: found.name, frames: record(found.text) }
  } catch (error) {
    if (!(error instanceof ScriptError)) throw error
    fail(`${name}: ${error.message}`)
    return
  }
  const { stdin, stdout } = process
  const painter = stdout.isTTY && !process.env['NO_COLOR'] ? paint : plain
  if (all || !stdin.isTTY || !stdout.isTTY) {
    console.log(renderAll(script, width, painter).join('\n'))
    return
  }
  const draw = (at: number, columns: number, rows: number): string[] =>
    renderScreen(script, at, { width: columns, height: rows }, painter)
  await runPager(script.frames.length, draw, stdin, stdout)
}
