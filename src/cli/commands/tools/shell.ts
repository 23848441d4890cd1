import { createInterface, type CompleterResult } from 'node:readline'
import type { Command } from 'commander'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { ReadStream } from 'node:tty'
import { isDeepStrictEqual } from 'node:util'
import { homeDirectory } from '../../../config/shell-path.ts'
import { candidatesFor, filesFor } from '../../completion/candidates.ts'
import { write, type CliClient, type CliContext, writeRaw } from '../../context.ts'
import { ExitCode, explain, formatFailure, UsageError } from '../../failure.ts'
import { globalOptions, type GlobalOptions } from '../../global-options.ts'
import { type AddCommand, addCommands, type Commands, newProgram, run } from '../../run.ts'
import { parseLine, restOfWord, splitWords } from '../../input/shell-words.ts'
import { InterruptedError, SIGNALS } from '../../signals.ts'
import { textChunks } from '../../input/text-input.ts'
import { createColors } from '../../output/terminal.ts'

/**
 * `balsa shell`: an interactive prompt for these commands. All lines share one client, and an error does not end the
 * session.
 */
export function shellCommand(commands: Commands): AddCommand {
  return (program, invocation) => {
    program
      .command('shell')
      .description('start an interactive shell; Tab completes, Ctrl-C cancels a command')
      .action(async () => {
        const { context } = invocation
        await using shell = new Shell(program, context, commands)
        if (context.stdin.isTTY === true && context.stdout.isTTY === true) await shell.runInteractive()
        else invocation.exitCode = await shell.runScript()
      })
  }
}

class Shell {
  /** Holds the options that the shell was started with. */
  readonly #program: Command
  readonly #context: CliContext
  readonly #commands: Commands
  readonly #options: GlobalOptions
  #client: Promise<CliClient> | undefined

  constructor(program: Command, context: CliContext, commands: Commands) {
    this.#program = program
    this.#context = context
    this.#commands = commands
    this.#options = globalOptions(program, context.env)
  }

  /** Runs each line of standard input. Resolves to the last nonzero exit code, so that scripts can detect errors. */
  async runScript(): Promise<number> {
    const lines = createInterface({ input: Readable.from(textChunks('-', this.#context)) })
    let lastFailureCode: number = ExitCode.Ok
    for await (const line of lines) {
      const code = await this.#runUntilSignal(line)
      if (code === 'exit') break
      if (code !== ExitCode.Ok) lastFailureCode = code
    }
    lines.close()
    return lastFailureCode
  }

  /** Prompts for lines until `exit` or Ctrl-D. */
  async runInteractive(): Promise<void> {
    const { stdin, stdout, env, version } = this.#context
    await write(stdout, `Balsa ${version}, ${this.#options.endpoints.join(', ')}.\nType help or exit.\n`)
    const historyPath = historyFile(env)
    const lines = createInterface({
      input: stdin,
      output: stdout,
      terminal: true,
      prompt: createColors(this.#context).strong('balsa> '),
      history: historyPath === undefined ? [] : loadHistory(historyPath),
      historySize: MAX_HISTORY_LINES,
      removeHistoryDuplicates: true,
      completer: (text: string, done: (error: Error | null, result?: CompleterResult) => void) =>
        void this.#complete(text).then((result) => done(null, result), done),
    })
    let isOpen = true
    lines.on('close', () => (isOpen = false))
    if (historyPath !== undefined)
      lines.on('history', (history: string[]) => saveHistory(historyPath, history))
    // Ctrl-C discards the line, as in other shells.
    lines.on('SIGINT', () => {
      lines.write(null, { ctrl: true, name: 'e' })
      lines.write(null, { ctrl: true, name: 'u' })
    })
    lines.prompt()
    for await (const line of lines) {
      // Hand the terminal to the command: Ctrl-C becomes a signal again, and a program run by `lock` can read input.
      if (isOpen) lines.pause()
      if (stdin instanceof ReadStream) stdin.setRawMode(false)
      if ((await this.#runUntilSignal(line, 'SIGINT')) === 'exit') break
      if (!isOpen) continue
      if (stdin instanceof ReadStream) stdin.setRawMode(true)
      lines.prompt()
    }
    lines.close()
    await write(stdout, '\n')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#disconnect()
  }

  /**
   * Runs a line. A command that handles signals gets to clean up first.
   * @param cancelSignal the signal that cancels only the command, not the shell
   * @throws InterruptedError on any other signal
   */
  async #runUntilSignal(line: string, cancelSignal?: string): Promise<number | 'exit'> {
    const { signals, stdout } = this.#context
    let fatal: InterruptedError | undefined
    const { promise: abandoned, resolve: abandon } = Promise.withResolvers<'exit'>()
    const listeners = [...SIGNALS, 'SIGHUP'].map((name) => {
      const baseListenerCount = signals.listenerCount(name) + 1
      const onSignal = (): void => {
        if (name === cancelSignal) void write(stdout, '\n')
        else fatal = new InterruptedError(name)
        if (signals.listenerCount(name) > baseListenerCount) return
        if (fatal !== undefined) abandon('exit')
        else void this.#disconnect()
      }
      signals.on(name, onSignal)
      return { name, heard: onSignal }
    })
    const code = await Promise.race([this.#run(line), abandoned])
    for (const { name, heard: onSignal } of listeners) signals.off(name, onSignal)
    if (fatal !== undefined) throw fatal
    return code
  }

  async #run(line: string): Promise<number | 'exit'> {
    const { json } = this.#options
    try {
      const words = splitWords(line)
      if (words.length === 0) return ExitCode.Ok
      if (words[0] === 'exit' || words[0] === 'quit') return 'exit'
      if (words[0] === 'help' && words.length === 1) {
        await write(this.#context.stdout, await this.#helpText())
        return ExitCode.Ok
      }
      const args = json ? ['--json', ...words] : words
      return await run(args, await this.#lineContext(), this.#commands, this.#lineProgram())
    } catch (error) {
      const failure = explain(error)
      await writeRaw(this.#context.stderr, formatFailure(failure, json))
      return failure.exitCode
    }
  }

  async #lineContext(): Promise<CliContext> {
    const { endpoints, timeoutMs, tls, login } = this.#options
    this.#client ??= this.#context.connect({ endpoints, timeoutMs, tls, login, name: 'balsa shell' })
    const client = this.#client
    const { stderr } = this.#context
    const isInterrupted = () => this.#client !== client
    return {
      ...this.#context,
      shellClient: await client,
      // After Ctrl-C, the command's only error would be that its client is closed.
      get stderr() {
        return isInterrupted() ? new PassThrough().resume() : stderr
      },
    }
  }

  /** Cancels all calls and watches. The next line reconnects. */
  async #disconnect(): Promise<void> {
    const client = this.#client
    this.#client = undefined
    await (await client)?.close()
  }

  /**
   * A program preset with the shell's options. A line can override any of them except those used to create the
   * client.
   */
  #lineProgram(): Command {
    const program = newProgram(this.#context)
    for (const [name, value] of Object.entries(this.#program.opts()))
      program.setOptionValueWithSource(name, value, this.#program.getOptionValueSource(name))
    return program.hook('preAction', () => {
      const lineOptions = globalOptions(program, this.#context.env)
      const fixed = ['endpoints', 'tls', 'login'] as const
      if (fixed.every((name) => isDeepStrictEqual(lineOptions[name], this.#options[name]))) return
      throw new UsageError(
        'cannot change the endpoints, certificates or user in a shell: start a new shell with these options',
      )
    })
  }

  async #complete(text: string): Promise<CompleterResult> {
    const line = parseLine(text)
    const { words, last = '', openQuote = '' } = line
    const candidates = await candidatesFor(
      words,
      last,
      await this.#lineContext(),
      this.#commands,
      this.#lineProgram(),
    )
    const completions = (candidates === 'files' ? await filesFor(last) : candidates).map(({ word }) => word)
    if (words.length === 0 && 'exit'.startsWith(last)) completions.push('exit')
    const typed = text.slice(line.lastWordIndex)
    const end = completions.length === 1 && !completions[0]!.endsWith('/') ? `${openQuote} ` : ''
    return [
      completions.flatMap((word) => restOfWord(line, word) ?? []).map((rest) => typed + rest + end),
      typed,
    ]
  }

  /** Lists the shell's commands by group, with their descriptions. */
  async #helpText(): Promise<string> {
    const program = newProgram(this.#context)
    await addCommands(program, { context: this.#context, exitCode: ExitCode.Ok }, this.#commands)
    const help = program.createHelp()
    const width = help.longestSubcommandTermLength(program, help)
    const lines = program.commands.flatMap((command, index, all) => [
      ...(command.helpGroup() === all[index - 1]?.helpGroup() ? [] : [command.helpGroup()]),
      help.formatItem(command.name(), width, help.subcommandDescription(command), help),
    ])
    const footer = [
      'Type "help COMMAND" for details. Tab completes. Type exit or press Ctrl-D to quit.',
      'Quote arguments that contain spaces: put greeting "hello world"',
    ]
    return [...lines, '', ...footer, ''].join('\n')
  }
}

const MAX_HISTORY_LINES = 1000

/** Matches lines that may contain a password or token. These are not saved. */
const HAS_SECRET =
  /(?:^|\s)(?:user\s(?:.*\s)?(?:add|password|passwd|revoke-token)\s|issuer\s(?:.*\s)?explain\s|--(?:user|token)[\s=])/

/** Matches one of Balsa's tokens or a JSON Web Token, even after a mistyped command. */
const HAS_TOKEN = /[\w-]\.(?:\d{10}\+?|eyJ[\w-]+)\.[\w-]{43}/

/** The path of the shell's history file: in XDG_STATE_HOME if set, otherwise in the home directory, if any. */
export function historyFile(env: Readonly<Record<string, string | undefined>>): string | undefined {
  if (env.XDG_STATE_HOME) return join(env.XDG_STATE_HOME, 'balsa_history')
  const home = env.HOME || homeDirectory()
  return home && join(home, '.balsa_history')
}

/** Reads a history file, newest line first as readline expects. Returns an empty list if it cannot be read. */
export function loadHistory(path: string): string[] {
  try {
    const lines = readFileSync(path, 'utf8').split('\n')
    return lines.filter((line) => line !== '').reverse()
  } catch {
    return []
  }
}

/** Saves the lines, which are passed newest first. Ignores errors, because the history is not essential. */
export function saveHistory(path: string, lines: readonly string[]): void {
  try {
    mkdirSync(dirname(path), { recursive: true })
    const text = lines
      .filter((line) => !HAS_SECRET.test(line) && !HAS_TOKEN.test(line))
      .slice(0, MAX_HISTORY_LINES)
      .reverse()
      .join('\n')
    // Values may be secrets, so only the owner may read the file.
    writeFileSync(path, `${text}\n`, { mode: 0o600 })
  } catch {
    return
  }
}
