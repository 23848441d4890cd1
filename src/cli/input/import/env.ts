import { parseEnv } from 'node:util'
import { type Item, lineError, type Warn } from './item.ts'

/** A blank line, a comment, or an assignment. Captures the name, and the value with or without quotes. */
const STATEMENT =
  /[ \t]*(?:#[^\n]*|(?:export[ \t]+)?([\p{L}\p{N}_.-]+)[ \t]*=(?:[ \t]*("[^"]*"|'[^']*')[ \t]*(?:#[^\n]*)?|([^\n]*)))?(?:\n|$)/uy

/**
 * Parses a `.env` file. Node's parser skips malformed lines and reports no positions, so it is given one validated
 * value at a time. The format has no standard, so a value that dotenv, Docker Compose and shells interpret
 * differently is rejected.
 * @throws TextError
 */
export function envItems(text: string, warn: Warn): Item[] {
  const items = new Map<string, Item>()
  const statement = new RegExp(STATEMENT)
  let line = 1
  while (statement.lastIndex < text.length) {
    const match = statement.exec(text)
    if (match === null) throw lineError(line, 'expected NAME=value')
    const [whole, name, quoted, bare = ''] = match
    if (name !== undefined) {
      const earlier = items.get(name)
      if (earlier) throw lineError(line, `duplicate key "${name}", first defined on line ${earlier.line}`)
      if (quoted === undefined && /^\s*["'`]/.test(bare))
        throw lineError(
          line,
          `the quotes of ${name} must be a matching pair of ' or " around the whole value`,
        )
      if (/^[^#]*(?<![ \t#])#/.test(bare))
        throw lineError(line, `ambiguous # in ${name}: quote the value, or put a space before the comment`)
      if (quoted?.startsWith('"') && /\\(?!n)/.test(quoted))
        throw lineError(line, `ambiguous backslash in ${name}: use single quotes to keep it`)
      // Some versions of the parser trim only spaces, or mishandle a value that is only a comment.
      const rawValue = quoted ?? bare.replace(/#.*/s, '').trim()
      const { VALUE: value = '' } = parseEnv(`VALUE=${rawValue}\n`) as { VALUE?: string }
      if (!rawValue.startsWith("'") && /\$[{(A-Za-z_]/.test(value)) warn(line, 'variables are not expanded')
      items.set(name, { key: Buffer.from(name), value: Buffer.from(value), line })
    }
    line += whole.split('\n').length - 1
  }
  return [...items.values()]
}
