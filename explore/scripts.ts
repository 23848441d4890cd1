import { readdirSync, readFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { readScript, ScriptError } from '../test/raft/support/script-words.ts'

/** The directory of the tests' golden scripts. */
const GOLDEN_DIR = join(import.meta.dirname, '..', 'test', 'raft', 'golden')
const EXTENSION = '.golden'
/** A summary with fewer characters than this is extended by another sentence. */
const MIN_SUMMARY_LENGTH = 50

export interface ScriptFile {
  /** The file name without `.golden`. */
  readonly name: string
  readonly text: string
}

/** Returns the names of the bundled scripts, chapters first. */
export function bundledScripts(): string[] {
  const files = readdirSync(GOLDEN_DIR).filter((file) => file.endsWith(EXTENSION))
  const names = files.map((file) => basename(file, EXTENSION)).sort()
  const isChapter = (name: string): boolean => name.startsWith('chapter-')
  return [...names.filter(isChapter), ...names.filter((name) => !isChapter(name))]
}

/** Summarizes a script with the first sentences of its opening comment. */
export function summaryOf(text: string): string {
  const [comment = ''] = readScript(text).map((command) => command.comment)
  let summary = ''
  for (const sentence of comment.split(/(?<=\.) /)) {
    if (summary.length >= MIN_SUMMARY_LENGTH) break
    summary = `${summary} ${sentence}`.trimStart()
  }
  return summary
}

/**
 * Finds a bundled script by name or name prefix, or any other file by path. Throws ScriptError if there is no match,
 * or more than one.
 *
 * @param directory the base for relative paths
 */
export function findScript(nameOrPath: string, directory: string): ScriptFile {
  const prefix = nameOrPath.endsWith(EXTENSION) ? nameOrPath.slice(0, -EXTENSION.length) : nameOrPath
  const bundled = bundledScripts()
  const matches = bundled.includes(prefix) ? [prefix] : bundled.filter((name) => name.startsWith(prefix))
  if (matches.length === 1 && prefix !== '') {
    const name = matches[0]!
    return { name, text: readFileSync(join(GOLDEN_DIR, name + EXTENSION), 'utf8') }
  }
  try {
    return {
      name: basename(nameOrPath, EXTENSION),
      text: readFileSync(resolve(directory, nameOrPath), 'utf8'),
    }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : ''
    const ambiguity = matches.length > 1 ? `, and the prefix is ambiguous: ${matches.join(', ')}` : ''
    const reason = code === 'ENOENT' ? 'no such script or file' : `the file cannot be read (${code})`
    throw new ScriptError(`${reason}${ambiguity}. Without a name, \`npm run explore\` lists the scripts.`, {
      cause: error,
    })
  }
}
