import { homedir } from 'node:os'
import { join } from 'node:path'

/** A path that was written for a shell, but that no shell has read. */
interface ShellPath {
  /** The path that a shell would have made of it. */
  readonly meant: string
  /** The mistake in words, such as "has quotes, which only a shell removes". */
  readonly why: string
}

/**
 * Finds paths such as `"/data"`, as Docker's `--env-file` passes it on, and `~/balsa`. Undefined for all others. Taken as it is, such a
 * path names another place, below the current directory.
 */
export function shellPath(path: string, home = homedir()): ShellPath | undefined {
  const bare = withinQuotes(path)
  if (bare !== undefined)
    return { meant: shellPath(bare, home)?.meant ?? bare, why: 'has quotes, which only a shell removes' }
  const [start] = /^(?:~|\$HOME|\$\{HOME\})(?=$|[/\\])/.exec(path) ?? []
  if (start === undefined) return undefined
  return {
    meant: join(home, path.slice(start.length)),
    why: `starts with ${start}, which only a shell expands`,
  }
}

/** The text between quotes that stand around all of it. Undefined if there are none. */
export function withinQuotes(text: string): string | undefined {
  return /^(["'])(.+)\1$/s.exec(text.trim())?.[2]
}

/** The end of a message about a value that is refused, if the quotes around it may be the reason. */
export function quotesHint(text: string): string {
  return withinQuotes(text) === undefined
    ? ''
    : '. The quotes are treated as part of the value: remove them'
}
