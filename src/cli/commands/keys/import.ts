import { stat } from 'node:fs/promises'
import { type Command, Option } from 'commander'
import { BalsaError } from '../../../common/errors.ts'
import { TextError } from '../../../common/text.ts'
import { type Invocation, print, writeLines } from '../../context.ts'
import { escapeField } from '../../output/escape.ts'
import { ExitCode, ImportError, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import type { Item } from '../../input/import/item.ts'
import { FORMATS, readItems, type SourceOptions } from '../../input/import/source.ts'
import { showProgress } from '../../output/progress.ts'
import { sourceName } from '../../input/text-input.ts'
import { display, jsonPair } from '../../input/values.ts'
import { type Call, withClient } from '../../with-client.ts'
import { parseCount } from '../../input/option-values.ts'
import { countKeys, KeyWarning } from '../../output/key-names.ts'
import { expiringAmong, type KeepTtlFlag, putKeepingLeases } from './lifetimes.ts'
import { type ImportProgress, importUndo, type UndoFlags } from './undo-import.ts'
import { forLater, readAhead } from '../../../common/read-ahead.ts'

const MAX_BATCH_KEYS = 1000
const MAX_BATCH_BYTES = 1024 * 1024

type ImportOptions = SourceOptions & UndoFlags & KeepTtlFlag

interface ImportStats extends ImportProgress {
  /** Counted only in a dry run. */
  changes: number
  /** The expiring keys that records without a TTL overwrite. */
  readonly madePermanent: KeyWarning
}

interface PreparedBatch {
  readonly batch: readonly Item[]
  /** The result of `losingLeases`, if that could start early. */
  readonly lookup: Promise<Uint8Array[]> | undefined
}

/** `balsa import FILE`: imports the records or settings in a file, overwriting existing keys. */
export function addImport(program: Command, invocation: Invocation): void {
  const command = program
    .command('import')
    .description(
      'import a Balsa, Consul or etcd export, an undo file, or JSON, YAML, .env or .properties settings; overwrites existing keys',
    )
    .argument('<file>', 'input file, or - for standard input')
    .addOption(new Option('--format <format>', 'file format; detected if omitted').choices(FORMATS))
    .option('--prefix <prefix>', 'prepend this to every key, such as app/; required for settings')
    .option('--document <number>', 'import only this document of a YAML file, counting from 1', parseCount)
    .option('--keep-ttl', 'existing keys keep their TTL or lease, unless their record has a TTL')
    .option('--dry-run', 'list the keys that would change, without writing them')
    .option(
      '--skip-conflicts',
      'with the output of `balsa changes --undo`, skip the keys that changed again later',
    )
    .action(async (path: string, flags: ImportOptions) => {
      const madePermanent = new KeyWarning(
        (keys) => `overwriting ${keys} removes the TTL or lease. With --keep-ttl, such keys still expire`,
      )
      const stats: ImportStats = { keys: 0, changes: 0, madePermanent }
      try {
        await withClient(command, invocation, async (call) => {
          const summary = await importFile(path, flags, call, stats).finally(() =>
            madePermanent.print(invocation.context),
          )
          await writeLines(invocation.context.stderr, summary)
          return ExitCode.Ok
        })
      } catch (error) {
        throw importError(error, sourceName(path), flags.dryRun ? 0 : stats.keys, stats.failed)
      }
    })
}

/** Returns a summary. */
async function importFile(
  path: string,
  flags: ImportOptions,
  call: Call,
  stats: ImportStats,
): Promise<string> {
  const { context } = call.invocation
  const warn = (message: string): void =>
    void writeLines(context.stderr, `balsa: warning: ${sourceName(path)}: ${message}`)
  const onDetected = (format: string): void =>
    void writeLines(
      context.stderr,
      `balsa: reading ${sourceName(path)} as ${format}, and decoding its base64`,
    )
  using progress = flags.dryRun ? undefined : showProgress(context.stderr, 'importing', 0)
  let bytes = 0

  async function send(batch: readonly Item[], lookup?: PreparedBatch['lookup']): Promise<void> {
    const items = [...byKey(batch).values()]
    try {
      if (flags.dryRun) stats.changes += await preview(items, flags, call, stats)
      else if (flags.keepTtl) await putKeepingLeases(items, call)
      else await store(items, await (lookup ?? losingLeases(items, call)), call, stats)
    } catch (error) {
      if (batch.length === 1 || !isRefusal(error)) {
        stats.failed = batch
        throw error
      }
      // A refused request changes nothing. Bisecting it finds either the offending line or a size that the cluster
      // accepts.
      const half = Math.ceil(batch.length / 2)
      await send(batch.slice(0, half))
      return await send(batch.slice(half))
    }
    stats.keys += batch.length
    for (const item of batch) bytes += sizeOf(item)
    progress?.update(bytes, stats.keys)
  }

  const undoItems: Item[] = []
  const batches = prepared(batchesOf(readItems(path, flags, context, warn, onDetected)), flags, call)
  // Only one write is in flight, so nothing is written after a batch that fails.
  for await (const { batch, lookup } of (await mayReadAhead(path)) ? readAhead(batches) : batches) {
    if (batch[0]!.undo !== undefined) undoItems.push(...batch)
    else if (flags.skipConflicts)
      throw new UsageError('--skip-conflicts applies only to the output of `balsa changes --undo`')
    else await send(batch, lookup)
  }
  if (undoItems.length > 0) {
    if (flags.keepTtl)
      throw new UsageError('--keep-ttl does not apply to an undo file, which restores only permanent keys')
    progress?.[Symbol.dispose]()
    return await importUndo(undoItems, flags, call, stats)
  }
  return flags.dryRun
    ? `dry run: ${stats.changes} of ${countKeys(stats.keys)} would change`
    : `imported ${countKeys(stats.keys)}`
}

async function* batchesOf(items: AsyncIterable<Item>): AsyncGenerator<readonly Item[]> {
  let batch: Item[] = []
  let bytes = 0
  for await (const item of items) {
    if (batch.length === MAX_BATCH_KEYS || (batch.length > 0 && bytes + sizeOf(item) > MAX_BATCH_BYTES)) {
      yield batch
      batch = []
      bytes = 0
    }
    batch.push(item)
    bytes += sizeOf(item)
  }
  if (batch.length > 0) yield batch
}

/** A pending read from a pipe would keep a failed import from exiting. */
async function mayReadAhead(path: string): Promise<boolean> {
  return path !== '-' && (await stat(path).catch(() => undefined))?.isFile() === true
}

/** Starts each batch's lookup, unless it depends on the previous batch, which may still be in flight. */
async function* prepared(
  batches: AsyncIterable<readonly Item[]>,
  { dryRun, keepTtl, skipConflicts }: ImportOptions,
  call: Call,
): AsyncGenerator<PreparedBatch> {
  let previous = new Map<string, Item>()
  for await (const batch of batches) {
    const items = byKey(batch)
    const needsLookup = !dryRun && !keepTtl && !skipConflicts && batch[0]!.undo === undefined
    const canStart = needsLookup && ![...items.keys()].some((key) => previous.has(key))
    yield { batch, lookup: canStart ? forLater(losingLeases([...items.values()], call)) : undefined }
    previous = items
  }
}

/** If a key repeats, the later line wins, as if the lines were written one by one. */
function byKey(batch: readonly Item[]): Map<string, Item> {
  return new Map(batch.map((item) => [item.key.toString('latin1'), item]))
}

/** The expiring keys that these items would make permanent. */
function losingLeases(items: readonly Item[], call: Call): Promise<Uint8Array[]> {
  const permanent = items.filter(({ ttlMs }) => ttlMs === undefined).map(({ key }) => key)
  return expiringAmong(permanent, call)
}

async function store(
  items: readonly Item[],
  expiring: readonly Uint8Array[],
  call: Call,
  stats: ImportStats,
): Promise<void> {
  const { client, options } = call
  if (items.some(({ ttlMs }) => ttlMs !== undefined)) {
    const then = items.map(({ key, value, ttlMs }) => ({ put: key, value, ttlMs }))
    await client.transaction({ then }, callOptions(options))
  } else {
    const pairs = items.map(({ key, value }) => [key, value] as const)
    await client.putMany(pairs, callOptions(options))
  }
  for (const key of expiring) stats.madePermanent.add(key)
}

/** Prints the items that differ from the store, and returns how many there are. */
async function preview(
  items: readonly Item[],
  { keepTtl }: KeepTtlFlag,
  { client, options, invocation }: Call,
  stats: ImportStats,
): Promise<number> {
  const { stdout } = invocation.context
  const keys = items.map(({ key }) => key)
  const entries = await client.getMany(keys, callOptions(options))
  const lines = items.flatMap(({ key, value, ttlMs }, index) => {
    const entry = entries[index]
    const dropsLease = entry?.lease !== undefined && ttlMs === undefined && !keepTtl
    if (dropsLease) stats.madePermanent.add(key)
    if (entry && value.equals(entry.value) && !dropsLease && ttlMs === undefined) return []
    const action = entry ? 'update' : 'create'
    if (options.json) return `${JSON.stringify({ action, ...jsonPair(key, value), ttlMs })}\n`
    const fields = [key, value].map((bytes) => escapeField(display(bytes, 'utf8'), stdout))
    return `${[action, ...fields, ...(ttlMs ? [`expires in ${ttlMs}ms`] : [])].join('\t')}\n`
  })
  await print(stdout, lines.join(''))
  return lines.length
}

function isRefusal(error: unknown): boolean {
  return error instanceof BalsaError && ['INVALID_ARGUMENT', 'PERMISSION_DENIED'].includes(error.code)
}

function importError(error: unknown, name: string, written: number, failed?: readonly Item[]): ImportError {
  const progress = `${countKeys(written)} ${written === 1 ? 'was' : 'were'} already written`
  if (error instanceof TextError) return new ImportError(`${name}: `, progress, new UsageError(error.message))
  if (failed === undefined) return new ImportError('', progress, error)
  const lines = failed.map(({ line }) => line)
  const [first, last] = [Math.min(...lines), Math.max(...lines)]
  const isUnknown = error instanceof BalsaError && error.outcomeUnknown
  return new ImportError(
    `${name}: ${first === last ? `line ${first}` : `lines ${first}-${last}`}: `,
    isUnknown ? `${progress}, and possibly ${failed.length} more` : progress,
    error,
  )
}

function sizeOf({ key, value }: Item): number {
  return key.length + value.length
}
