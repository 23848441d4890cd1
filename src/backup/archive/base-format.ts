import { createHash } from 'node:crypto'
import { WrongDirectoryError } from '../../common/errors.ts'
import { decodeMeta, type Meta } from '../../kv/layout.ts'
import { damagedBackup, readParts } from '../format.ts'
import type { Content } from './stores/object-store.ts'

const FORMAT = 1
const HASH_BYTES = 32
const NEWLINE = 0x0a
/** Enough for the maximum number of post-quantum recipients. */
const MAX_HEADER_BYTES = 256 * 1024

/** The metadata that nodes need. It is stored unencrypted, so it must contain no secrets. */
export interface BaseSummary {
  /** See `identityHash`. */
  readonly cluster: string
  /** The number of events that the base includes. */
  readonly events: number
  readonly featureLevel: number
  /** `ArchiveSettings.keyChanges` at the time of the snapshot. */
  readonly keyChanges: number
  /** Empty if the base is not encrypted. */
  readonly recipients: readonly string[]
}

export function summarizeBase(meta: Meta, recipients: readonly string[]): BaseSummary {
  const { featureLevel, lineage, archiveAndStandby } = meta
  return {
    cluster: identityHash(lineage.identity),
    events: archiveAndStandby.events.count,
    featureLevel,
    keyChanges: archiveAndStandby.archive?.keyChanges ?? 0,
    recipients,
  }
}

/** Lease and session ids are derived from a cluster's identity, so only its hash is stored. Empty if it has none. */
export function identityHash(identity: Uint8Array | undefined): string {
  return identity === undefined ? '' : sha256(identity)
}

/**
 * Encodes an encrypted base: the line `balsa base 1`, the summary as a line of JSON, a line with the SHA-256 of those
 * two, the ciphertext, and the SHA-256 of everything before it. The header has its own checksum because nodes read it
 * alone.
 */
export async function* encodeEncryptedBase(
  summary: BaseSummary,
  ciphertext: Content,
): AsyncGenerator<Uint8Array> {
  const lines = `balsa base ${FORMAT}\n${JSON.stringify(summary)}\n`
  const header = Buffer.from(`${lines}${sha256(lines)}\n`)
  const hash = createHash('sha256').update(header)
  yield header
  for await (const chunk of ciphertext) {
    hash.update(chunk)
    yield chunk
  }
  yield hash.digest()
}

/**
 * Yields the summary of an encrypted base, and then its ciphertext. Throws DamagedDataError, for the ciphertext only
 * at its end, or WrongDirectoryError if a newer version wrote it in an unknown format.
 */
export async function* decodeEncryptedBase(
  content: Content,
  name: string,
): AsyncGenerator<BaseSummary | Buffer, undefined> {
  const hash = createHash('sha256')
  let pending: Buffer = Buffer.alloc(0)
  let hasHeader = false
  for await (const chunk of content) {
    pending = Buffer.concat([pending, chunk])
    if (!hasHeader) {
      const header = decodeHeader(pending, name)
      if (header === undefined) continue
      hasHeader = true
      hash.update(pending.subarray(0, header.bytes))
      pending = pending.subarray(header.bytes)
      yield header.summary
    }
    const ciphertext = pending.subarray(0, Math.max(0, pending.length - HASH_BYTES))
    pending = pending.subarray(ciphertext.length)
    hash.update(ciphertext)
    if (ciphertext.length > 0) yield ciphertext
  }
  if (!hasHeader) throw damagedBackup(name, 'the header is missing')
  if (!hash.digest().equals(pending)) throw damagedBackup(name, 'SHA-256 mismatch')
}

/** Returns undefined if more bytes are needed. */
function decodeHeader(bytes: Buffer, name: string): { summary: BaseSummary; bytes: number } | undefined {
  const ends: number[] = []
  while (ends.length < 3) {
    const end = bytes.indexOf(NEWLINE, ends.at(-1)) + 1
    if (end === 0 && bytes.length < MAX_HEADER_BYTES) return undefined
    if (end === 0) throw damagedBackup(name, 'the header is missing')
    ends.push(end)
  }
  const [first, second, third] = ends as [number, number, number]
  if (bytes.toString('latin1', second, third - 1) !== sha256(bytes.subarray(0, second)))
    throw damagedBackup(name, 'SHA-256 mismatch in the header')
  if (bytes.toString('latin1', 0, first) !== `balsa base ${FORMAT}\n`) {
    throw new WrongDirectoryError(
      `${name} is in a format that this version of Balsa cannot read. ` +
        'Use the version of Balsa that wrote it, or a newer one.',
    )
  }
  const summary = parseSummary(bytes.toString('utf8', first, second))
  if (summary === undefined) throw damagedBackup(name, 'the header is malformed')
  return { summary, bytes: third }
}

function parseSummary(text: string): BaseSummary | undefined {
  try {
    const summary = JSON.parse(text) as BaseSummary
    const { cluster, events, featureLevel, keyChanges, recipients } = summary
    const isValid =
      Array.isArray(recipients) &&
      [cluster, ...(recipients as unknown[])].every((field) => typeof field === 'string') &&
      [events, featureLevel, keyChanges].every(Number.isSafeInteger)
    return isValid ? summary : undefined
  } catch {
    return undefined
  }
}

/** Reads a backup only as far as its metadata. Throws DamagedDataError. */
export async function readMeta(backup: AsyncIterable<Uint8Array>, name: string): Promise<Meta> {
  for await (const part of readParts(backup, name))
    if (part.type === 'head') return decodeMeta(Buffer.from(part.head.meta, 'base64'))
  throw damagedBackup(name, 'the header is missing')
}

/** Streams whatever `use` makes of a backup, once its metadata is known. */
export async function* withMeta(
  backup: Content,
  name: string,
  use: (meta: Meta, backup: Content) => Content,
): AsyncGenerator<Uint8Array> {
  const rest = (async function* () {
    yield* backup
  })()
  const start: Uint8Array[] = []
  async function* peek(): AsyncGenerator<Uint8Array> {
    for (let next = await rest.next(); next.done !== true; next = await rest.next()) {
      start.push(next.value)
      yield next.value
    }
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield* start.splice(0)
    yield* rest
  }
  try {
    yield* use(await readMeta(peek(), name), whole())
  } finally {
    await rest.return()
  }
}

function sha256(content: Uint8Array | string): string {
  return createHash('sha256').update(content).digest('hex')
}
