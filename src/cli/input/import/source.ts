import { basename } from 'node:path'
import { JsonSplitter } from '../../../common/json.ts'
import type { CliContext } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { sourceName, textChunks, utf8OrLatin1 } from '../text-input.ts'
import { envItems } from './env.ts'
import { type Item, lineError, type Warn } from './item.ts'
import { isEnvelope, looksLikeRecord, recordItems, isMarkedAsRecord, isPlainJson } from './records.ts'
import { propertiesItems } from './properties.ts'
import { readLeadingComments } from './leading-comments.ts'

/** The values of `--format`. */
export const FORMATS = ['balsa', 'consul', 'etcd', 'json', 'yaml', 'env', 'properties'] as const

type SettingsFormat = 'json' | 'yaml' | 'env' | 'properties'

/** The flags that determine how a file is read. */
export interface SourceOptions {
  readonly format?: (typeof FORMATS)[number]
  readonly prefix?: string
  readonly document?: number
}

/** Maximum size of a settings file in characters, because settings are parsed in memory. */
const MAX_SETTINGS_LENGTH = 16 * 1024 * 1024

const MAX_WARNINGS = 20

/**
 * Reads the keys from a file, or from standard input for `-`. Records are streamed; settings are fully validated
 * before the first is returned.
 * @throws TextError for an invalid line, UsageError if the file cannot be read
 */
export async function* readItems(
  path: string,
  { format: explicitFormat, prefix, document }: SourceOptions,
  context: CliContext,
  report: (message: string) => void,
  onDetected: (format: string) => void,
): AsyncGenerator<Item> {
  const warned = new Set<string>()
  const warn: Warn = (line, message) => {
    if (warned.has(message) || warned.size > MAX_WARNINGS) return
    warned.add(message)
    report(warned.size > MAX_WARNINGS ? 'further warnings are omitted' : `line ${line}: ${message}`)
  }
  // Java wrote these files in ISO 8859-1 before version 9, and still falls back to it.
  const mayBeLatin1 = (explicitFormat ?? formatOfName(basename(path).toLowerCase())) === 'properties'
  const source = mayBeLatin1
    ? utf8OrLatin1(path, context, 2 * MAX_SETTINGS_LENGTH)
    : textChunks(path, context)
  try {
    const { comments, rest } = await readLeadingComments(source)
    const head = [rest]
    const format = explicitFormat ?? (await detectFormat(path, source, head, comments.trim() !== ''))
    const chunksAfter = async function* (top: string): AsyncIterable<string> {
      yield top
      yield* head
      yield* source
    }
    if (document !== undefined && format !== 'yaml') throw new UsageError('--document applies only to YAML')
    let items: AsyncIterable<Item> | Item[]
    if (format === 'json' || format === 'yaml' || format === 'env' || format === 'properties') {
      items = await settingsItems(chunksAfter(comments), format, warn, document)
      if (format === 'yaml' && explicitFormat === undefined) assertNoExport(items)
      if (prefix === undefined)
        throw new UsageError(
          `${sourceName(path)} contains settings: pass --prefix, such as --prefix app/, or --prefix "" for none`,
        )
    } else {
      // The line breaks keep the line numbers right.
      items = recordItems(chunksAfter(comments.replaceAll(/[^\n]/g, '')), format, warn, onDetected)
    }
    const start = Buffer.from(prefix ?? '')
    for await (const item of items) {
      if (item.key.length === 0) throw lineError(item.line, 'the key is empty')
      yield prefix ? { ...item, key: Buffer.concat([start, item.key]) } : item
    }
  } finally {
    await source.return(undefined)
  }
}

/**
 * Returns undefined for records, regardless of the file name.
 *
 * @param head the text so far, to which the text that this function consumes is appended
 */
async function detectFormat(
  path: string,
  source: AsyncIterator<string>,
  head: string[],
  hasComments: boolean,
): Promise<SettingsFormat | undefined> {
  const format = formatOfName(basename(path).toLowerCase())
  if (format === undefined) return undefined
  const isArray = head[0]!.startsWith('[')
  let hasEnvelope = false
  const splitter = new JsonSplitter((text) => isEnvelope(text) && (hasEnvelope = true), { hasComments: true })
  const parts = splitter.split(head[0]!)
  const partAt = async (index: number): Promise<string | undefined> => {
    while (parts.length <= index) {
      const next = await source.next()
      if (next.done) return [...parts, ...splitter.end()][index]?.text
      head.push(next.value)
      for (const part of splitter.split(next.value)) parts.push(part)
    }
    return parts[index]!.text
  }
  const first = await partAt(0)
  if (first === undefined) return hasComments && !isArray ? format : undefined
  // An array is more likely a list of malformed records than settings.
  if (!looksLikeRecord(first)) return format === 'json' && isArray && !hasComments ? undefined : format
  if (isArray || isMarkedAsRecord(first)) return undefined
  const hasSecondRecord = looksLikeRecord((await partAt(1)) ?? '')
  // Settings are a single object.
  if (hasSecondRecord && !hasEnvelope) return undefined
  // They have comments more often than exports do, and may well be named "key" and "value".
  if (hasComments && !hasSecondRecord) return format
  const text = await readWhole(source, head)
  return text === undefined || isPlainJson(text) ? undefined : format
}

/** Appends the rest of the text to `head`, and returns all of it. Returns undefined once it is too long for settings. */
async function readWhole(source: AsyncIterator<string>, head: string[]): Promise<string | undefined> {
  for (let { length } = head.join(''); length <= MAX_SETTINGS_LENGTH;) {
    const next = await source.next()
    if (next.done) return head.join('')
    head.push(next.value)
    length += next.value.length
  }
  return undefined
}

/** Records are read only as JSON. As settings, their values would stay encoded, under keys such as `0/value`. */
function assertNoExport(items: readonly Item[]): void {
  const fields = items.flatMap(({ key, value }) => {
    const name = /^(?:kvs\/|entries\/)?0\/([^/]+)$/.exec(key.toString())?.[1]
    return name === undefined ? [] : [[name, value.toString()] as const]
  })
  const first = JSON.stringify(Object.fromEntries(fields))
  if (looksLikeRecord(first) && isMarkedAsRecord(first))
    throw lineError(
      items[0]!.line,
      'this looks like an export, but is not JSON. Convert it to JSON, or pass --format yaml to import it as settings',
    )
}

function formatOfName(name: string): SettingsFormat | undefined {
  if (/\.jsonc?$/.test(name)) return 'json'
  if (name.endsWith('.properties')) return 'properties'
  if (/\.ya?ml$/.test(name)) return 'yaml'
  return /^\.env\.|\.env$/.test(name) ? 'env' : undefined
}

async function settingsItems(
  chunks: AsyncIterable<string>,
  format: SettingsFormat,
  warn: Warn,
  document: number | undefined,
): Promise<Item[]> {
  let text = ''
  for await (const chunk of chunks) {
    text += chunk
    if (text.length > MAX_SETTINGS_LENGTH)
      throw lineError(text.split('\n').length, 'settings are limited to 16 MiB: split the file')
  }
  text = text.replaceAll(/\r\n?/g, '\n')
  if (format === 'env') return envItems(text, warn)
  if (format === 'properties') return propertiesItems(text, warn)
  const { jsonItems, yamlItems } = await import('./nested.ts')
  return format === 'json' ? jsonItems(text) : yamlItems(text, document)
}
