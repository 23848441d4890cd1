import { type Command, Option } from 'commander'
import type { LeaseInfo } from '../../../client/leases/lease-admin.ts'
import type { Entry } from '../../../client/calls/results.ts'
import { OPTIONAL_TIMES } from '../../../client/keys/times.ts'
import { BalsaError } from '../../../common/errors.ts'
import { type Invocation, print } from '../../context.ts'
import { parseCount } from '../../input/option-values.ts'
import { PrefixOption, TextArgument } from '../../command-line.ts'
import { escapeLastField, escapeLine } from '../../output/escape.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import {
  addNotationOptions,
  decode,
  display,
  jsonChange,
  jsonEntry,
  type Notation,
  type NotationFlags,
  notationOf,
  formatTimeLeft,
} from '../../input/values.ts'
import { type Call, printExitReason, withClient } from '../../with-client.ts'
import type { ReadOptions } from '../../../client/calls/arguments.ts'
import {
  formatRevision,
  formatRevisionTime,
  jsonRevisionTime,
  LONG_HELP,
} from '../../output/revision-times.ts'
import { addAsOfOptions, asOf, type AsOf, type AsOfFlags } from './as-of.ts'
import { inBatches, liveLeases } from './lifetimes.ts'
import { longScan, suggestPrefix } from './extra-reads.ts'

const TAB = Buffer.from('\t')
const NEWLINE = Buffer.from('\n')

/** Times are an extra, so a failed lookup never fails the read. */
const WITH_TIMES = Object.freeze({ times: true, [OPTIONAL_TIMES]: true })

interface GetOptions extends NotationFlags, AsOfFlags {
  readonly long?: boolean
  readonly raw?: boolean
  readonly prefix?: string
  readonly limit?: number
}

/**
 * `balsa get K` prints the value. `balsa get K K …` prints one line per key: the key, a tab and the value. `balsa get
 * --prefix P` does the same for all keys with a prefix. Exits with 1 if a key is missing.
 */
export function addGet(program: Command, invocation: Invocation): void {
  const command = program
    .command('get')
    .description(
      'print the values of keys; with several keys, prints one tab-separated key and value per line; ' +
        'exits with 1 if a key is missing',
    )
    .addArgument(new TextArgument('[keys...]', 'one or more keys, all read at the same revision'))
    .addOption(
      new PrefixOption(
        '--prefix <prefix>',
        'print all keys with this prefix in sorted order; "" for all keys',
      ),
    )
    .addOption(new Option('--limit <n>', 'maximum number of keys, with --prefix').argParser(parseCount))
    .option('--raw', 'print only the values, without keys and newlines')
    .addOption(
      new Option(
        '--long',
        'also print the key, revision, version, any lease with its remaining time, and when the key was created and changed',
      ).conflicts('raw'),
    )
  addAsOfOptions(command)
  addNotationOptions(command).action(async (keys: string[], flags: GetOptions) => {
    const notation = notationOf(flags)
    if ((flags.prefix === undefined) === (keys.length === 0))
      throw new UsageError('specify either one or more keys or --prefix')
    if (flags.prefix !== undefined) return await printRange(flags.prefix, flags, command, invocation)
    const requestedKeys = keys.map((key) => decode(key, notation))
    await withClient(command, invocation, async (call) => {
      const { client, options } = call
      const state = await asOf(flags, { keys: requestedKeys }, call)
      const { revision, entries } = await client.read(requestedKeys, readOptions(state, flags, call))
      const { stdout } = invocation.context
      if (options.json) {
        const formatted = await asJson(entries, notation, call)
        await print(stdout, `${JSON.stringify({ revision, ...state.uncertainty, entries: formatted })}\n`)
      } else {
        await print(stdout, await asLines(entries, flags, call, keys.length > 1))
      }
      const missing = requestedKeys.filter((_, index) => entries[index] === undefined)
      for (const key of missing) await printExitReason(call, `key not found: ${display(key, notation)}`)
      if (keys.length === 1 && missing.length === 1) await suggestPrefix(call, missing[0]!, 'read', revision)
      return missing.length > 0 ? ExitCode.NotFound : ExitCode.Ok
    })
  })
}

function readOptions(state: AsOf, flags: GetOptions, call: Call): ReadOptions {
  const times = flags.long === true || call.options.json
  return { ...callOptions(call.options), ...state.readOptions, ...(times && WITH_TIMES) }
}

/** Prints entries as they arrive, so that the range does not have to fit in memory. */
async function printRange(
  prefix: string,
  flags: GetOptions,
  command: Command,
  invocation: Invocation,
): Promise<void> {
  const notation = notationOf(flags)
  await withClient(command, invocation, async (call) => {
    const { client, options } = call
    const { stdout } = invocation.context
    const { limit } = flags
    const range = { prefix: decode(prefix, notation) }
    const state = await asOf(flags, range, call)
    const found = client.scan(range, {
      ...readOptions(state, flags, call),
      ...longScan(call),
      ...(limit && { limit }),
    })
    const jsonStart = (): string =>
      `${JSON.stringify({ revision: found.revision, ...state.uncertainty }).slice(0, -1)},"entries":[`
    let count = 0
    for await (const entries of inBatches(found)) {
      if (options.json) {
        const start = count === 0 ? jsonStart() : ','
        const formatted = await asJson(entries, notation, call)
        await print(stdout, start + formatted.map((entry) => JSON.stringify(entry)).join(','))
      } else {
        await print(stdout, await asLines(entries, flags, call, true))
      }
      count += entries.length
    }
    if (options.json) await print(stdout, count === 0 ? `${jsonStart()}]}\n` : ']}\n')
    return ExitCode.Ok
  })
}

/** The entries of a read, with undefined for each missing key. */
type Entries = readonly (Entry | undefined)[]

/** The live leases by id, or undefined if they are unknown. */
type Leases = ReadonlyMap<string, LeaseInfo> | undefined

/**
 * Only the leader knows a lease's remaining time. A stale read skips the lookup, and a failed lookup never fails the
 * read.
 */
async function leasesOf(entries: Entries, call: Call): Promise<Leases> {
  if (call.options.consistency === 'stale') return undefined
  try {
    return await liveLeases(entries, call)
  } catch (error) {
    if (error instanceof BalsaError) return undefined
    throw error
  }
}

async function asJson(entries: Entries, notation: Notation, call: Call): Promise<(object | null)[]> {
  const leases = await leasesOf(entries, call)
  return entries.map((entry) => {
    if (entry === undefined) return null
    const formatted = {
      ...jsonEntry(entry, notation),
      ...jsonRevisionTime(entry.created, 'created'),
      ...jsonRevisionTime(entry.modified, 'modified'),
    }
    if (entry.lease === undefined) return formatted
    const { ttlMs, leftMs } = leases?.get(entry.lease) ?? { ttlMs: null, leftMs: leases ? 0 : null }
    return { ...formatted, lease: entry.lease, ttlMs, leftMs }
  })
}

async function asLines(entries: Entries, flags: GetOptions, call: Call, isList: boolean): Promise<Buffer> {
  const { stdout } = call.invocation.context
  const notation = notationOf(flags)
  const hasKeys = !flags.raw && (isList || flags.long)
  const leases = flags.long ? await leasesOf(entries, call) : undefined
  const formatted = (bytes: Uint8Array): Uint8Array => {
    if (stdout.isTTY !== true && notation === 'utf8') return bytes
    const text = display(bytes, notation)
    // A value printed on its own keeps its line breaks.
    return Buffer.from(hasKeys ? escapeLine(text) : text)
  }
  return Buffer.concat(
    entries.flatMap((entry) => {
      if (!entry) return []
      if (flags.raw) return [formatted(entry.value)]
      const key = hasKeys ? [formatted(entry.key), TAB] : []
      const details = flags.long ? [TAB, Buffer.from(`${detailsOf(entry, leases)}, ${timesOf(entry)}`)] : []
      return [...key, formatted(entry.value), ...details, NEWLINE]
    }),
  )
}

function detailsOf({ modRevision, version, lease }: Entry, leases: Leases): string {
  const details = `revision ${modRevision}, version ${version}`
  if (lease === undefined) return details
  const found = leases?.get(lease)
  return `${details}, lease ${lease}, ${found ? formatTimeLeft(found) : leases ? 'expired' : 'time left unknown'}`
}

function timesOf({ created, modified }: Entry): string {
  return `created ${formatRevisionTime(created)}, changed ${formatRevisionTime(modified)}`
}

/** `balsa history K`: prints one line per change of a key, newest first. Exits with 1 if there are none. */
export function addHistory(program: Command, invocation: Invocation): void {
  const command = program
    .command('history')
    .description(
      'print the history of a key, newest first; each line has a revision and a value, separated by a tab',
    )
    .argument('<key>')
    .addOption(new Option('--limit <n>', 'maximum number of changes').argParser(parseCount))
    .option('--long', LONG_HELP)
  addNotationOptions(command).action(async (keyArg: string, flags: GetOptions) => {
    const notation = notationOf(flags)
    const key = decode(keyArg, notation)
    await withClient(command, invocation, async (call) => {
      const { stdout } = invocation.context
      let count = 0
      const times = flags.long === true || stdout.isTTY === true || call.options.json
      const options = {
        ...callOptions(call.options),
        ...(times && WITH_TIMES),
        ...(flags.limit && { limit: flags.limit }),
      }
      for await (const change of call.client.history(key, options)) {
        count++
        const { entry, time } = change
        const text = `${formatRevision(change, times)}\t${entry === undefined ? '(deleted)' : escapeLastField(display(entry.value, notation), stdout)}`
        const line = call.options.json
          ? JSON.stringify({ ...jsonChange(change, notation), ...jsonRevisionTime(time) })
          : text
        await print(stdout, `${line}\n`)
      }
      if (count === 0) await printExitReason(call, `no history for key ${display(key, notation)}`)
      return count > 0 ? ExitCode.Ok : ExitCode.NotFound
    })
  })
}
