import type { CliContext } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { sourceName, textChunks, utf8OrLatin1 } from '../text-input.ts'
import { detectFormat, formatOfName, MAX_SETTINGS_LENGTH, type SettingsFormat } from './detection.ts'
import { envItems } from './env.ts'
import { type Item, lineError, type Warn } from './item.ts'
import { looksLikeRecord, recordItems, isMarkedAsRecord } from './records.ts'
import { propertiesItems } from './properties.ts'
import { readLeadingComments } from './leading-comments.ts'

/** The values of `--format`. */
export const FORMATS = ['balsa', 'consul', 'etcd', 'json', 'yaml', 'env', 'properties'] as const

/** The flags that determine how a file is read. */
export interface SourceOptions {
  readonly format?: (typeof FORMATS)[number]
  readonly prefix?: string
  readonly document?: number
}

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
  const mayBeLatin1 = (explicitFormat ?? formatOfName(path)) === 'properties'
  const source = mayBeLatin1
    ? utf8OrLatin1(path, context, 2 * MAX_SETTINGS_LENGTH)
    : textChunks(path, context)
  try {
    const { comments, rest } = await readLeadingComments(source)
    const head = [rest]
    const format = explicitFormat ?? (await detectFormat(path, source, head, comments.trim() !== '', report))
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
