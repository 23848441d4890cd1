import { basename } from 'node:path'
import { JsonSplitter } from '../../../common/json.ts'
import type { CliContext } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { sourceName, textChunks, utf8OrLatin1 } from '../text-input.ts'
import { envItems } from './env.ts'
import { type Item, lineError, type Warn } from './item.ts'
import { isEnvelope, looksLikeRecord, recordItems } from './records.ts'
import { propertiesItems } from './properties.ts'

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
    const head: string[] = []
    const format = explicitFormat ?? (await detectFormat(path, source, head))
    const chunks = (async function* () {
      yield* head
      yield* source
    })()
    if (document !== undefined && format !== 'yaml') throw new UsageError('--document applies only to YAML')
    let items: AsyncIterable<Item> | Item[]
    if (format === 'json' || format === 'yaml' || format === 'env' || format === 'properties') {
      items = await settingsItems(chunks, format, warn, document)
      if (prefix === undefined)
        throw new UsageError(
          `${sourceName(path)} contains settings: pass --prefix, such as --prefix app/, or --prefix "" for none`,
        )
    } else {
      items = recordItems(chunks, format, warn, onDetected)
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

/** Returns undefined for records, regardless of the file name. Appends the text that it consumes to `head`. */
async function detectFormat(
  path: string,
  source: AsyncIterator<string>,
  head: string[],
): Promise<SettingsFormat | undefined> {
  const format = formatOfName(basename(path).toLowerCase())
  if (format === undefined) return undefined
  const splitter = new JsonSplitter(isEnvelope)
  for (;;) {
    const next = await source.next()
    if (!next.done) head.push(next.value)
    const [first] = next.done ? splitter.end() : splitter.split(next.value)
    if (first === undefined && !next.done) continue
    if (first === undefined || looksLikeRecord(first.text)) return undefined
    // An array is more likely a list of malformed records than settings.
    return format === 'json' && head.join('').trimStart().startsWith('[') ? undefined : format
  }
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
