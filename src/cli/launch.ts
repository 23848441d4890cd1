// Decides how to start a user's command. On Windows, `npm` and many other commands are batch files, which only cmd.exe
// can run. A batch file may expand its arguments any number of times, so no escaping is right for all of them.
// Arguments that cmd.exe could interpret are refused instead.
import { existsSync, statSync } from 'node:fs'
import { win32 } from 'node:path'
import { NeedsShellError } from './failure.ts'

export interface Launch {
  readonly program: string
  readonly args: readonly string[]
  /** True if the arguments are already quoted for Windows. */
  readonly isVerbatim?: boolean
}

export interface Host {
  readonly platform: NodeJS.Platform
  readonly env: NodeJS.ProcessEnv
  isFile(path: string): boolean
}

const THIS_HOST: Host = Object.freeze({
  platform: process.platform,
  env: process.env,
  isFile: (path: string) => existsSync(path) && statSync(path).isFile(),
})

const INTERPRETED = /["%!^&|<>\p{Cc}]/u

/** A word that cmd.exe neither splits nor groups. */
const PLAIN_WORD = /^[\w#$*+./:?@\\-]+$/

const BUILT_IN = /^(call|cd|cls|copy|del|dir|exit|md|mkdir|mklink|move|pause|rd|ren|rmdir|set|start|type)$/i

/** @throws NeedsShellError if the arguments cannot reach the command unchanged */
export function launchOf([program = '', ...args]: readonly string[], host = THIS_HOST): Launch {
  if (host.platform !== 'win32' || isExecutable(program, host)) return { program, args }
  const file = findBatchFile(program, host)
  if (file !== undefined) {
    refuse(program, [file], /[%!^]/)
    refuse(program, args, INTERPRETED)
    // Before a closing quote, a backslash is an escape to programs, but not to batch files.
    refuse(
      program,
      args.filter((arg) => !PLAIN_WORD.test(arg)),
      /\\$/,
    )
    const words = args.map((arg) => (PLAIN_WORD.test(arg) ? arg : `"${arg}"`))
    return throughCmd([`"${file}"`, ...words].join(' '), host)
  }
  if (program.toLowerCase() === 'echo') {
    refuse(program, args, INTERPRETED)
    const text = args.join(' ')
    refuse(program, [text], /^\s*(on|off)\s*$|\/\?/i)
    // A bare echo prints its setting instead of an empty line.
    return throughCmd(text.trim() === '' ? 'echo:' : `echo ${text}`, host)
  }
  if (BUILT_IN.test(program))
    throw new NeedsShellError(
      `${program} is part of cmd.exe, not a program: run it as \`cmd /c ${program} …\``,
    )
  return { program, args }
}

/**
 * For a line that the user wrote for a shell: `sh`, or cmd.exe on a Windows machine without one.
 * @throws NeedsShellError if the shell would run parts of a key as commands
 */
export function shellLaunchOf(line: string, host = THIS_HOST): Launch {
  if (host.platform !== 'win32' || isExecutable('sh', host)) return { program: 'sh', args: ['-c', line] }
  if (/%BALSA_KEY[%:]/i.test(line))
    throw new NeedsShellError('cmd.exe would run parts of a key in %BALSA_KEY% as commands: use !BALSA_KEY!')
  return throughCmd(line, host, 'on')
}

/** A bare name would be looked up in the current directory first. */
export function windowsProgram(name: string, { env } = THIS_HOST): string {
  return win32.join(env.SystemRoot ?? 'C:\\Windows', 'System32', name)
}

function throughCmd(line: string, host: Host, delayedExpansion: 'on' | 'off' = 'off'): Launch {
  // /d skips the registry's AutoRun commands, and /s removes only the outer quotes.
  const args = ['/d', `/v:${delayedExpansion}`, '/s', '/c', `"${line}"`]
  return { program: windowsProgram('cmd.exe', host), args, isVerbatim: true }
}

function refuse(program: string, words: readonly string[], pattern: RegExp): void {
  for (const word of words) {
    const [character] = pattern.exec(word) ?? []
    if (character === undefined) continue
    // The word itself may be a secret.
    throw new NeedsShellError(
      `${program} needs cmd.exe, which would interpret the ${JSON.stringify(character)} in its path or arguments: ` +
        'pass the value in an environment variable, run an .exe file such as node, or ask for the shell with `cmd /c`',
    )
  }
}

/** True if Node can start the program by itself. */
function isExecutable(program: string, host: Host): boolean {
  return find([`${program}.com`, `${program}.exe`], ['.', ...pathOf(host)], host) !== undefined
}

function findBatchFile(program: string, host: Host): string | undefined {
  if (/\.(com|exe)$/i.test(program)) return undefined
  if (/\.(bat|cmd)$/i.test(program)) return find([program], ['.', ...pathOf(host)], host)
  // Unlike in cmd.exe, a file in the current directory cannot take the place of `npm`.
  return find([`${program}.bat`, `${program}.cmd`], [...pathOf(host), '.'], host)
}

function pathOf({ env }: Host): string[] {
  return (env.PATH ?? '').replaceAll('"', '').split(';').filter(Boolean)
}

function find(names: readonly string[], directories: readonly string[], host: Host): string | undefined {
  const hasDirectory = names.some((name) => win32.basename(name) !== name)
  return (hasDirectory ? ['.'] : directories)
    .flatMap((directory) => names.map((name) => win32.resolve(directory, name)))
    .find((path) => host.isFile(path))
}
