import { isUtf8 } from 'node:buffer'
import stripJsonComments from 'strip-json-comments'
import { type JsonPart, JsonSplitter, parseJson } from '../../../common/json.ts'
import { TextError } from '../../../common/text.ts'
import { decode } from '../values.ts'
import { type Item, lineError, type Warn } from './item.ts'

type RecordFormat = 'balsa' | 'consul' | 'etcd'
type Fields = Readonly<Record<string, unknown>>

const COMMON_FIELDS = ['key', 'value', 'encoding', 'ttlMs', 'leftMs', 'lease']
const KNOWN_FIELDS: Readonly<Record<RecordFormat, readonly string[]>> = {
  balsa: [...COMMON_FIELDS, 'createRevision', 'modRevision', 'version'],
  consul: [...COMMON_FIELDS, 'flags'],
  etcd: [...COMMON_FIELDS, 'create_revision', 'mod_revision', 'version'],
}

/** `etcdctl get -w json` and `balsa get --json` wrap their records in an object with these fields. */
const ENVELOPE_FIELDS = [
  'header',
  'kvs',
  'more',
  'count',
  'revision',
  'approximate',
  'revisionBefore',
  'revisionAfter',
  'entries',
]

/** Maximum number of characters before the first record. */
const MAX_ENVELOPE_HEAD = 4096

const NAMES = Object.freeze({ consul: 'a Consul export', etcd: 'an etcd export' })

/** The sample of a Consul export ends after this many records, or with a value of this size. */
const SAMPLE_RECORDS = 1000
const SAMPLE_VALUE_BYTES = 16 * 1024

/** A longer value is unlikely to be valid base64 by accident. */
const MAX_WORD_BYTES = 24

/** An etcd export that starts with this many keys without a value is taken to have none. */
const MAX_BARE_KEYS = 100_000

const EXPECTED = 'expected a record such as {"key": "a", "value": "1"}'

/**
 * Streams the records of a Balsa, Consul or etcd export, or the lines of an undo file.
 * @param explicitFormat undefined to detect the format from the fields
 * @throws TextError
 */
export async function* recordItems(
  chunks: AsyncIterable<string>,
  explicitFormat: RecordFormat | undefined,
  warn: Warn,
  onDetected: (format: string) => void,
): AsyncGenerator<Item> {
  let fileFormat: RecordFormat | undefined
  /** The first records of a Consul or etcd export. They wait until the values show that the file is what it seems. */
  const sample: Item[] = []
  let hasValues = false
  let isConfirmed = explicitFormat !== undefined
  let isUndoFile: boolean | undefined
  for await (const part of partsOf(chunks)) {
    const { line } = part
    const fields = fieldsOf(part)
    if (isListedChange(fields))
      throw lineError(
        line,
        'this is a list of changes. To revert them, import the output of `balsa changes --undo`',
      )
    if (isUndoLine(fields) !== (isUndoFile ??= isUndoLine(fields)))
      throw lineError(
        line,
        'undo lines, which have "put" or "delete" and "ifRevision", cannot be mixed with others',
      )
    if (isUndoFile) {
      yield undoItemOf(fields, line, warn)
      continue
    }
    if (isEmptyEnvelope(fields)) {
      warnAboutUnknownFields(fields, ENVELOPE_FIELDS, line, warn)
      if (fields.more === true) warn(line, 'the export is incomplete: it was truncated by --limit')
      continue
    }
    const format = explicitFormat ?? formatOf(fields)
    // A record that has lost the field marking it as base64 must not be mistaken for text.
    if (fields.encoding === undefined && format !== (fileFormat ??= format))
      throw lineError(line, `a record in ${format} format follows ${fileFormat} records: pass --format`)
    const item = itemOf(fields, format, line, warn)
    hasValues ||= fields.value !== undefined
    // etcd omits an empty value, so only the whole file shows whether it was exported with --keys-only.
    if (!hasValues) {
      if (item && sample.push(item) >= MAX_BARE_KEYS) break
      continue
    }
    if (!isConfirmed && format === 'consul') {
      if (item && sample.push(item) < SAMPLE_RECORDS && item.value.length < SAMPLE_VALUE_BYTES) continue
      assertEncoded(sample)
    } else if (item) sample.push(item)
    if (!isConfirmed && format !== 'balsa') onDetected(NAMES[format])
    isConfirmed ||= format !== 'balsa'
    yield* sample.splice(0)
  }
  if (sample.length === 0) return
  if (!hasValues)
    throw lineError(
      sample[0]!.line,
      `the export has no values: repeat it without --keys-only. If they are empty, pipe it through jq '.kvs[].value //= ""'`,
    )
  assertEncoded(sample)
  onDetected(NAMES.consul)
  yield* sample
}

/**
 * Scripts often decode the values of a Consul export and keep its other fields. Short words such as `true` and `8080` are
 * valid base64 too, but what they decode to is not text.
 */
function assertEncoded(items: readonly Item[]): void {
  const values = items.filter(({ value }) => value.length > 0)
  const doubtful = values.filter(
    ({ value }) =>
      value.length <= MAX_WORD_BYTES && (!isUtf8(value) || /[^\P{Cc}\s]/u.test(value.toString())),
  )
  const [first] = doubtful
  if (first === undefined || doubtful.length < values.length / 2) return
  throw lineError(
    first.line,
    `this looks like a Consul export, but the value "${first.value.toString('base64')}" may be text as well as base64. ` +
      'Pass --format consul to decode the values, or --format balsa to store them as they are',
  )
}

/** Tells `JsonSplitter` whether the array that follows `head` holds the records. */
export function isEnvelope(head: string): boolean {
  if (head.length > MAX_ENVELOPE_HEAD || !/"(?:kvs|entries)"\s*:\s*$/.test(stripJsonComments(head)))
    return false
  return isEmptyEnvelope(tryParse(`${head}[]}`))
}

/** Whether the first object of a file is meant as a record, even a malformed one. */
export function looksLikeRecord(text: string): boolean {
  const fields = tryParse(text)
  if (isEmptyEnvelope(fields) || isUndoLine(fields)) return true
  return 'key' in fields && ('value' in fields || formatOf(fields) !== 'balsa')
}

/** Whether such an object has more than a key and a value to show for it. */
export function isMarkedAsRecord(text: string): boolean {
  const fields = tryParse(text)
  return (
    !('key' in fields) ||
    'modRevision' in fields ||
    fields.encoding !== undefined ||
    formatOf(fields) !== 'balsa'
  )
}

/** Whether an object has a field that no record and no envelope has. */
export function hasForeignField(text: string): boolean {
  const fields = tryParse(text)
  const known = 'key' in fields ? Object.values(KNOWN_FIELDS).flat() : ENVELOPE_FIELDS
  return !isUndoLine(fields) && Object.keys(fields).some((name) => !known.includes(name))
}

/** Importing a line of `balsa changes --json` would repeat the change that its user probably wants to undo. */
function isListedChange(fields: Fields): boolean {
  return ['type', 'encoding', 'revision', 'time', 'previous'].every((name) => name in fields)
}

function isUndoLine(fields: Fields): boolean {
  return !('key' in fields) && 'ifRevision' in fields && ('put' in fields || 'delete' in fields)
}

function undoItemOf(fields: Fields, line: number, warn: Warn): Item {
  const { encoding, ifRevision } = fields
  const isDeletion = 'delete' in fields
  const texts = isDeletion ? ['delete'] : ['put', 'value']
  const unknown = Object.keys(fields).find((name) => ![...texts, 'encoding', 'ifRevision'].includes(name))
  if (unknown !== undefined)
    throw lineError(line, `unexpected field ${JSON.stringify(unknown)} in an undo line`)
  const invalid = texts.find((name) => typeof fields[name] !== 'string')
  if (invalid !== undefined) throw lineError(line, `"${invalid}" must be a string`)
  if (typeof ifRevision !== 'number' || !Number.isSafeInteger(ifRevision) || ifRevision < 0)
    throw lineError(line, '"ifRevision" must be a revision, or 0 for a key that does not exist')
  const [key, value = ''] = texts.map((name) => fields[name])
  return { ...itemOf({ key, value, encoding }, 'balsa', line, warn)!, undo: { isDeletion, ifRevision } }
}

async function* partsOf(chunks: AsyncIterable<string>): AsyncGenerator<JsonPart> {
  const splitter = new JsonSplitter(isEnvelope, { hasComments: true })
  for await (const chunk of chunks) yield* splitter.split(chunk)
  yield* splitter.end()
}

/** True if the text is JSON without comments or trailing commas. */
export function isPlainJson(text: string): boolean {
  return plainJsonOf(text) === text
}

/** Comments and trailing commas become spaces, so positions stay the same. */
function plainJsonOf(text: string): string {
  return stripJsonComments(text, { trailingCommas: true })
}

/** Few records have a comment, and looking for one takes longer than parsing. */
function parseRecord(text: string, line: number): unknown {
  try {
    return parseJson(text, line)
  } catch {
    return parseJson(plainJsonOf(text), line)
  }
}

function tryParse(text: string): Fields {
  try {
    return Object(JSON.parse(plainJsonOf(text))) as Fields
  } catch {
    return {}
  }
}

function fieldsOf({ text, line }: JsonPart): Fields {
  try {
    return Object(parseRecord(text, line)) as Fields
  } catch (error) {
    if (error instanceof TextError) throw error
    throw lineError(line, `${EXPECTED}: ${(error as Error).message}${settingsHint(line)}`)
  }
}

function settingsHint(line: number): string {
  return line === 1 ? '; for settings, pass --format json, yaml, env or properties' : ''
}

function isEmptyEnvelope(fields: Fields): boolean {
  if ('key' in fields) return false
  const list = fields.kvs ?? fields.entries
  const isEtcd = 'cluster_id' in Object(fields.header)
  // etcd omits `kvs` if no key matches.
  if (list === undefined) return isEtcd
  if (!Array.isArray(list) || list.length > 0) return false
  return isEtcd || 'revision' in fields || Object.keys(fields).every((name) => ENVELOPE_FIELDS.includes(name))
}

function formatOf(fields: Fields): RecordFormat {
  if (fields.encoding !== undefined) return 'balsa'
  if ('create_revision' in fields || 'mod_revision' in fields) return 'etcd'
  return /^\d+$/.test(String(fields.flags)) && typeof fields.flags !== 'object' ? 'consul' : 'balsa'
}

/** Returns undefined for a key that has expired. */
function itemOf(fields: Fields, format: RecordFormat, line: number, warn: Warn): Item | undefined {
  const { key, encoding } = fields
  // etcd omits an empty value.
  const value = format === 'etcd' && !('value' in fields) ? '' : fields.value
  if (typeof key !== 'string') throw lineError(line, `${EXPECTED}${settingsHint(line)}`)
  if (typeof value !== 'string') throw lineError(line, `"value" must be a string${settingsHint(line)}`)
  if (encoding !== undefined && encoding !== 'utf8' && encoding !== 'base64')
    throw lineError(line, '"encoding" must be "utf8" or "base64"')

  const bytesOf = (name: string, text: string, isBase64: boolean): Buffer => {
    if (encoding === undefined ? !isBase64 : encoding === 'utf8') return Buffer.from(text)
    if (encoding === undefined) {
      // Consul and etcd write canonical base64, so anything else is probably text.
      const bytes = Buffer.from(text, 'base64')
      if (bytes.toString('base64') === text) return bytes
      throw lineError(
        line,
        `"${name}" is not base64, which the ${format} format requires; for plain text, pass --format balsa`,
      )
    }
    try {
      return Buffer.from(decode(text, 'base64'))
    } catch {
      throw lineError(line, `"${name}" is not base64`)
    }
  }
  const pair = {
    key: bytesOf('key', key, format === 'etcd'),
    value: bytesOf('value', value, format !== 'balsa'),
  }

  warnAboutUnknownFields(fields, KNOWN_FIELDS[format], line, warn)
  if (format === 'consul' && Number(fields.flags) > 0) warn(line, 'Consul flags are not imported')
  if (fields.leftMs === 0) {
    warn(line, 'keys whose lease has expired are skipped')
    return undefined
  }
  const ttlMs = ttlOf(fields, line)
  if (ttlMs === undefined && Number(fields.lease) > 0) {
    if (format === 'etcd')
      throw lineError(
        line,
        `the key has a lease, and would never expire here. Add "ttlMs", or leave such keys out with jq 'del(.kvs[] | select(.lease))'`,
      )
    warn(line, 'leases are not imported: keys with a lease but no "ttlMs" will not expire')
  }
  return { ...pair, ttlMs, line }
}

function ttlOf(fields: Fields, line: number): number | undefined {
  const times = ['ttlMs', 'leftMs'].flatMap((name) => {
    const ms = fields[name]
    if (ms === undefined || ms === null) return []
    if (typeof ms === 'number' && Number.isSafeInteger(ms) && ms > 0) return ms
    throw lineError(line, `"${name}" must be a positive integer, not ${JSON.stringify(ms)}`)
  })
  return times.length === 0 ? undefined : Math.min(...times)
}

function warnAboutUnknownFields(fields: Fields, known: readonly string[], line: number, warn: Warn): void {
  for (const name of Object.keys(fields))
    if (!known.includes(name)) warn(line, `ignoring unknown field ${JSON.stringify(name)}`)
}
