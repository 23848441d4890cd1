// Decides whether a file has records, which are streamed, or settings.
import { basename } from 'node:path'
import stripJsonComments from 'strip-json-comments'
import { JsonSplitter } from '../../../common/json.ts'
import { hasForeignField, isEnvelope, isMarkedAsRecord, isPlainJson, looksLikeRecord } from './records.ts'

export type SettingsFormat = 'json' | 'yaml' | 'env' | 'properties'

/** Maximum size of a settings file in characters, because settings are parsed in memory. */
export const MAX_SETTINGS_LENGTH = 16 * 1024 * 1024

/**
 * Returns undefined for records, regardless of the file name.
 *
 * @param head the text so far, to which the text that this function consumes is appended
 * @param hasLabel whether a comment came before `head`
 */
export async function detectFormat(
  path: string,
  source: AsyncIterator<string>,
  head: string[],
  hasLabel: boolean,
  warn: (message: string) => void,
): Promise<SettingsFormat | undefined> {
  const format = formatOfName(path)
  if (format === undefined) return undefined
  const isArray = head[0]!.startsWith('[')
  const parts = new Parts(source, head)
  const first = await parts.at(0)
  if (first === undefined) return hasLabel && !isArray ? format : undefined
  // An array is more likely a list of malformed records than settings.
  if (!looksLikeRecord(first)) return format === 'json' && isArray && !hasLabel ? undefined : format
  if (isArray || !(await areSettings(parts, hasLabel))) return undefined
  warn(`reading ${path} as settings. If it has records, pass --format balsa, consul or etcd`)
  return format
}

export function formatOfName(path: string): SettingsFormat | undefined {
  const name = basename(path).toLowerCase()
  if (/\.jsonc?$/.test(name)) return 'json'
  if (name.endsWith('.properties')) return 'properties'
  if (/\.ya?ml$/.test(name)) return 'yaml'
  return /^\.env\.|\.env$/.test(name) ? 'env' : undefined
}

/**
 * Settings may have fields that are named like those of a record, alone or in a list named "entries". They are a single object,
 * and are told apart by comments and trailing commas within it, and by their other fields.
 */
async function areSettings(parts: Parts, hasLabel: boolean): Promise<boolean> {
  const [first, second = ''] = [(await parts.at(0))!, await parts.at(1)]
  const start = parts.text.slice(0, parts.text.indexOf(first))
  const isList = start !== ''
  if (!isList && looksLikeRecord(second)) return false
  const startsHandwritten = hasInnerComment(start + first) || !isPlainJson(first)
  if (isMarkedAsRecord(first))
    return startsHandwritten && [first, (await parts.last()) ?? ''].some(hasForeignField)
  if (startsHandwritten || (hasLabel && !looksLikeRecord(second))) return true
  const last = isList ? await parts.last() : undefined
  if (last === undefined) return false
  return (
    hasInnerComment(parts.text) || !isPlainJson(second) || (hasForeignField(last) && !looksLikeRecord(last))
  )
}

/** Comments at the end do not count. */
function hasInnerComment(text: string): boolean {
  return !text.startsWith(stripJsonComments(text).trimEnd())
}

/** The JSON objects at the start of a file, which is read only as far as needed. */
class Parts {
  readonly #source: AsyncIterator<string>
  readonly #head: string[]
  readonly #splitter = new JsonSplitter(isEnvelope, { hasComments: true })
  readonly #texts: string[] = []
  #length = 0
  #hasEnded = false

  constructor(source: AsyncIterator<string>, head: string[]) {
    this.#source = source
    this.#head = head
    this.#split(head[0]!)
  }

  /** The start of the file, as far as it has been read. */
  get text(): string {
    return this.#head.join('')
  }

  async at(index: number): Promise<string | undefined> {
    while (!this.#hasEnded && this.#texts.length <= index) await this.#read()
    return this.#texts[index]
  }

  /** Undefined if the file is too long for settings. */
  async last(): Promise<string | undefined> {
    while (!this.#hasEnded && this.#length <= MAX_SETTINGS_LENGTH) await this.#read()
    return this.#hasEnded ? this.#texts.at(-1) : undefined
  }

  async #read(): Promise<void> {
    const next = await this.#source.next()
    if (next.done) {
      this.#hasEnded = true
      for (const { text } of this.#splitter.end()) this.#texts.push(text)
    } else {
      this.#head.push(next.value)
      this.#split(next.value)
    }
  }

  #split(chunk: string): void {
    this.#length += chunk.length
    for (const { text } of this.#splitter.split(chunk)) this.#texts.push(text)
  }
}
