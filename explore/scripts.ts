import { readdirSync, readFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { readScript, ScriptError } from '../test/raft/support/script-words.ts'

/** The directory of the tests' golden scripts. */
const FOLDER = join(import.meta.dirname, '..', 'test', 'raft', 'golden')
const EXTENSION = '.golden'
/** A summary with fewer characters than this is extended by another sentence. */
const SHORT = 50

export interface ScriptFile {
  /** The file name without `.golden`. */
  readonly name: string
  readonly text: string
}

/** Returns the names of the bundled scripts, chapters first. */
export function shippedScripts(): string[] {
  const files = readdirSync(FOLDER).filter((file) => file.endsWith(EXTENSION))
  const names = files.map((file) => basename(file, EXTENSION)).sort()
  const isChapter = (name: string): boolean => name.startsWith('chapter-')
  return [...names.filter(isChapter), ...names.filter((name) => !isChapter(name))]
}

/** Summarizes a script with the first sentences of its opening comment. */
export function purposeOf(text: string): string {
  const [comment = ''] = readScript(text).map((command) => command.comment)
  let purpose = ''
  for (const sentence of comment.split(/(?<=\.) /)) {
    if (purpose.length >= SHORT) break
    purpose = `${purpose} ${sentence}`.trimStart()
  }
  return purpose
}

/**
 * Finds a bundled script by name or name prefix, or any other file by path. Throws ScriptError if there is no match,
 * or more than one.
 *
 * @param directory the base for relative paths
 */
export function findScript(named: string, directory: string): ScriptFile {
  const short = named.endsWith(EXTENSION) ? named.slice(0, -EXTENSION.length) : named
  const shipped = shippedScripts()
  const begun = shipped.includes(short) ? [short] : shipped.filter((name) => name.startsWith(short))
  if (begun.length === 1 && short !== '') {
    const name = begun[0]!
    return { name, text: readFileSync(join(FOLDER, name + EXTENSION), 'utf8') }
  }
  try {
    return { name: basename(named, EXTENSION), text: readFileSync(resolve(directory, named), 'utf8') }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : ''
    const several = begun.length > 1 ? `, and the prefix is ambiguous: ${begun.join(', ')}` : ''
    const why = code === 'ENOENT' ? 'no such script or file' : `the file cannot be read (${code})`
    throw new ScriptError(`${why}${several}. Without a name, \`npm run explore\` lists the scripts.`, {
      cause: error,
    })
  }
}
