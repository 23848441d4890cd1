import { homedir } from 'node:os'
import { join } from 'node:path'

/** A path that uses shell syntax but was never processed by a shell. */
interface ShellPath {
  /** The path as a shell would have expanded it, if that is known. */
  readonly expanded: string
  /** A description of the mistake, such as "has quotes, which only a shell removes". */
  readonly why: string
}

/**
 * Detects paths such as `"/data"` (as passed by Docker's `--env-file`) and `~/balsa`. Returns undefined for any other
 * path. Taken literally, such a path points to an unintended location under the current directory.
 */
export function shellPath(path: string, home = homeDirectory()): ShellPath | undefined {
  const unquoted = unquote(path)
  if (unquoted !== undefined)
    return {
      expanded: shellPath(unquoted, home)?.expanded ?? unquoted,
      why: 'has quotes, which only a shell removes',
    }
  const [start] = /^(?:~|\$HOME|\$\{HOME\})(?=$|[/\\])/.exec(path) ?? []
  if (start === undefined) return undefined
  return {
    expanded: home === undefined ? 'an absolute path' : join(home, path.slice(start.length)),
    why: `starts with ${start}, which only a shell expands`,
  }
}

/** Undefined if HOME is not set and /etc/passwd does not list the user, as in some containers. */
export function homeDirectory(): string | undefined {
  try {
    return homedir() || undefined
  } catch {
    return undefined
  }
}

/** Strips the quotes that enclose the whole string. Returns undefined if there are none. */
export function unquote(text: string): string | undefined {
  return /^(["'])(.+)\1$/s.exec(text.trim())?.[2]
}

/** A suffix for the error message about a rejected value, if enclosing quotes may be the cause. */
export function quotesHint(text: string): string {
  return unquote(text) === undefined ? '' : '. The quotes are treated as part of the value: remove them'
}
