/** Whitespace, and the comments of JSONC and YAML. */
const LEADING_COMMENTS = /^(?:\s+|(?:#|\/\/)[^\r\n]*[\r\n]|\/\*.*?\*\/)*/s

/** Longer comments are left in the text. In characters. */
const MAX_COMMENTS_LENGTH = 1024 * 1024

export interface FileStart {
  /** The comments and whitespace at the top of the file. */
  readonly comments: string
  /** The rest of the text that was read. */
  readonly rest: string
}

/** Reads up to the first text that is not a comment. People label an export with one, although JSON has none. */
export async function readLeadingComments(source: AsyncIterator<string>): Promise<FileStart> {
  for (let text = ''; ;) {
    const next = await source.next()
    if (!next.done) text += next.value
    const [comments] = LEADING_COMMENTS.exec(text)!
    const rest = text.slice(comments.length)
    const mayContinue = /^(?:$|#|\/$|\/[/*])/.test(rest) && text.length < MAX_COMMENTS_LENGTH
    if (next.done || !mayContinue) return { comments, rest }
  }
}
