import { isUtf8 } from 'node:buffer'
import { Option, type Command } from 'commander'
import type { LeaseInfo } from '../../client/leases/lease-admin.ts'
import type { Entry, Change } from '../../client/calls/results.ts'
import type { CliContext } from '../context.ts'
import { UsageError } from '../failure.ts'
import { readStandardInput } from './standard-input.ts'
import { readText } from './text-input.ts'

/** The encoding of keys and values on the command line and in the output. */
export type Notation = 'utf8' | 'hex' | 'base64'

/** The options that select how a command reads and prints keys and values. */
export interface NotationFlags {
  readonly hex?: boolean
  readonly base64?: boolean
}

/** Adds `--hex` and `--base64` to a command. */
export function addNotationOptions(command: Command): Command {
  return command
    .addOption(new Option('--hex', 'read and print keys and values as hexadecimal').conflicts('base64'))
    .addOption(new Option('--base64', 'read and print keys and values as base64'))
}

/** The notation that a command's options select. */
export function notationOf({ hex, base64 }: NotationFlags): Notation {
  return hex ? 'hex' : base64 ? 'base64' : 'utf8'
}

/**
 * Decodes a command-line argument to bytes.
 * @throws UsageError if the argument is not valid in this notation
 */
export function decode(text: string, notation: Notation): Uint8Array {
  if (notation === 'utf8') return Buffer.from(text, 'utf8')
  const compact = text.replaceAll(/\s/g, '')
  try {
    return Buffer.from(notation === 'hex' ? Uint8Array.fromHex(compact) : fromAnyBase64(compact))
  } catch {
    const example = notation === 'hex' ? '68656c6c6f' : 'aGVsbG8='
    throw new UsageError(`"${text}" is not valid ${notation}; for example, "hello" is ${example}`)
  }
}

/** Accepts the standard and the URL-safe alphabet, with or without padding. */
function fromAnyBase64(text: string): Uint8Array {
  return Uint8Array.fromBase64(
    text
      .replace(/(?<!=)==?$/, '')
      .replaceAll('-', '+')
      .replaceAll('_', '/'),
  )
}

export function encode(bytes: Uint8Array, notation: Notation): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString(notation)
}

/** Formats bytes for display in a notation. Falls back to hexadecimal for invalid UTF-8. */
export function display(bytes: Uint8Array, notation: Notation): string {
  return notation === 'utf8' && !isUtf8(bytes) ? `0x${encode(bytes, 'hex')}` : encode(bytes, notation)
}

export interface PrintableEntry extends Pick<Entry, 'createRevision' | 'modRevision' | 'version'> {
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/** An entry as `--json` shows it: in base64 if it is not UTF-8, or if the notation is base64. */
export function jsonEntry(entry: PrintableEntry | undefined, notation: Notation) {
  if (!entry) return null
  const encoding = jsonEncoding(notation, entry.key, entry.value)
  const { createRevision, modRevision, version } = entry
  return {
    key: encode(entry.key, encoding),
    value: encode(entry.value, encoding),
    encoding,
    createRevision,
    modRevision,
    version,
  }
}

/** A change as `--json` shows it. A deletion has no value. */
export function jsonChange({ type, key, entry, revision }: Change, notation: Notation): object {
  const encoding = jsonEncoding(notation, key, ...(entry ? [entry.value] : []))
  return {
    type,
    key: encode(key, encoding),
    ...(entry && { value: encode(entry.value, encoding) }),
    encoding,
    revision,
  }
}

/** A key as `--json` shows it. */
export function jsonKey(key: Uint8Array, notation: Notation): { key: string; encoding: string } {
  const encoding = jsonEncoding(notation, key)
  return { key: encode(key, encoding), encoding }
}

/** A key and a value that are not stored yet, as `--json` shows them. */
export function jsonPair(key: Uint8Array, value: Uint8Array): object {
  const encoding = jsonEncoding('utf8', key, value)
  return { key: encode(key, encoding), value: encode(value, encoding), encoding }
}

function jsonEncoding(notation: Notation, ...texts: readonly Uint8Array[]): 'utf8' | 'base64' {
  return notation !== 'base64' && texts.every((bytes) => isUtf8(bytes)) ? 'utf8' : 'base64'
}

/**
 * Decodes several values. One of them can be `-`, which reads all of standard input, either raw or in the given
 * notation.
 * @throws UsageError if a value is not valid in its notation, or if standard input is closed or /dev/null
 */
export async function decodeValues(
  texts: readonly string[],
  notation: Notation,
  context: CliContext,
): Promise<Uint8Array[]> {
  if (texts.filter((text) => text === '-').length > 1)
    throw new UsageError('only one value can be "-", because standard input can be read only once')
  const values: Uint8Array[] = []
  for (const text of texts) {
    if (text !== '-') {
      values.push(decode(text, notation))
      continue
    }
    values.push(
      notation === 'utf8' ? await readStandardInput(context) : decode(await readText('-', context), notation),
    )
  }
  return values
}

/** Formats a lease's remaining time, such as "4m30s of 5m left". */
export function formatTimeLeft({ leftMs, ttlMs }: Pick<LeaseInfo, 'leftMs' | 'ttlMs'>): string {
  return `${formatRoundedDuration(leftMs)} of ${formatRoundedDuration(ttlMs)} left`
}

/** Formats a duration, rounded down to its two largest units. */
export function formatRoundedDuration(ms: number): string {
  if (ms < 1000) return `${ms}ms`
  if (ms < 60_000) return `${Math.floor(ms / 100) / 10}s`
  const units = { d: ms / 86_400_000, h: (ms / 3_600_000) % 24, m: (ms / 60_000) % 60, s: (ms / 1000) % 60 }
  const parts = Object.entries(units).map(([unit, count]) => (count < 1 ? '' : `${Math.floor(count)}${unit}`))
  const first = parts.findIndex((part) => part !== '')
  return parts.slice(first, first + 2).join('')
}
