import { createHash, randomBytes } from 'node:crypto'
import { posix } from 'node:path'
import { DamagedDataError, InvalidArgumentError } from '../../common/errors.ts'
import { OldLevel } from '../../kv/old-levels.ts'
import type { Meta } from '../../kv/layout.ts'
import { abbreviateKey, AGE, type Cipher } from '../encryption.ts'
import { damagedBackup, readParts } from '../format.ts'
import type { RevisionRecord } from '../../wire/recovery/revision-record.ts'
import {
  type BaseSummary,
  decodeEncryptedBase,
  encodeEncryptedBase,
  readMeta,
  summarizeBase,
  withMeta,
} from './base-format.ts'
import {
  baseName,
  catalogOf,
  isEncrypted,
  reachOf,
  segmentName,
  type Base,
  type Catalog,
  type Segment,
  type Span,
} from './catalog.ts'
import { type Compression, isDecompressionError, ZLIB } from './compression.ts'
import { readRevisions } from './overlaps.ts'
import { decodePieces, encodePiece, type Piece, Summarizer, summaryText } from './pieces.ts'
import {
  damagedSegment,
  decodeSegment,
  encodeSegment,
  Format,
  formatOf,
  type Records,
  unwrapSegment,
  wrapSegment,
} from './segment.ts'
import { MissingObjectError, type Content, type ObjectStore } from './stores/object-store.ts'
import { pipelined } from './stores/pipelined.ts'
import { MIB } from '../../common/units.ts'

/** The number of consecutive listings without progress after which a reader treats a gap as real. */
const MAX_LISTINGS = 4

/** How far a command downloads ahead of what it has read. */
export const READ_AHEAD_BYTES = 32 * MIB

/** The keys, and the dependencies that a simulation can replace. */
export interface ArchiveOptions {
  /** The public keys that everything written is encrypted to. Default: none, for plaintext. */
  readonly recipients?: readonly string[] | undefined
  /** The private keys for reading encrypted objects. Nodes have none. */
  readonly identities?: readonly string[] | undefined
  readonly cipher?: Cipher
  readonly compression?: Compression
  readonly randomBytes?: (count: number) => Uint8Array
}

/**
 * One cluster's archive: a directory of bases and segments. Any number of readers and writers may use it
 * concurrently.
 */
export class Archive {
  readonly store: ObjectStore
  /** Empty if the store's root is the cluster's directory. */
  readonly folder: string
  /**
   * The event-only segments that this instance has written or seen, and not deleted. They are tracked because losing
   * one leaves no gap in the object names.
   */
  readonly #expected = new Set<string>()
  readonly #recipients: readonly string[]
  readonly #identities: readonly string[]
  readonly #cipher: Cipher
  readonly #compression: Compression
  readonly #randomBytes: (count: number) => Uint8Array

  constructor(store: ObjectStore, folder: string, options: ArchiveOptions = {}) {
    this.#recipients = options.recipients ?? []
    this.#identities = options.identities ?? []
    this.#cipher = options.cipher ?? AGE
    this.#compression = options.compression ?? ZLIB
    this.#randomBytes = options.randomBytes ?? randomBytes
    this.store = store
    this.folder = folder
  }

  /** The path or URL of the cluster's directory. */
  get location(): string {
    return this.folder === '' ? this.store.location : `${this.store.location}/${this.folder}`
  }

  async catalog(): Promise<Catalog> {
    return catalogOf(await this.store.list(this.folder))
  }

  /**
   * Like `catalog`, but also reports whether an event-only segment (leases and users) has disappeared since the last
   * call.
   */
  async audit(): Promise<{ readonly catalog: Catalog; readonly hasLostEvents: boolean }> {
    const missing = new Set(this.#expected)
    const catalog = await this.catalog()
    for (const { name, first, last } of catalog.segments) {
      missing.delete(name)
      if (first > last) this.#expected.add(name)
    }
    for (const name of missing) this.#expected.delete(name)
    return { catalog, hasLostEvents: missing.size > 0 }
  }

  /** Deletes an object that has been superseded. */
  async delete(name: string): Promise<void> {
    this.#expected.delete(name)
    await this.store.delete(name)
  }

  /** Deletes superseded segments, in any order. */
  async deleteSegments(segments: readonly Segment[]): Promise<void> {
    const deletions = pipelined(segments, this.store.concurrency ?? 1, ({ name }) => this.delete(name))
    while (!(await deletions.next()).done);
  }

  // ---- bases ----

  /** Stores the bytes of a backup file as a base. */
  async writeBase(
    { revision, timeMs }: Pick<Base, 'revision' | 'timeMs'>,
    backup: Content,
    estimatedBytes = 0,
  ): Promise<void> {
    const name = posix.join(this.folder, baseName(revision, timeMs, this.#randomBytes(6), this.#encrypts))
    const encrypt = (meta: Meta, whole: Content): Content =>
      encodeEncryptedBase(summarizeBase(meta, this.#recipients), this.#encrypt(this.#compression.gzip(whole)))
    await this.store.put(
      name,
      this.#encrypts ? withMeta(backup, name, encrypt) : this.#compression.gzip(backup),
      estimatedBytes,
    )
  }

  /** Reads a base as the bytes of a backup file. Throws InvalidArgumentError if its private key is missing. */
  async *readBase(base: Base): AsyncGenerator<Uint8Array> {
    try {
      yield* isEncrypted(base) ? this.#decryptBase(base) : this.#compression.gunzip(this.store.get(base.name))
    } catch (error) {
      if (!isDecompressionError(error)) throw error
      throw damagedBackup(this.#pathOf(base), 'decompression failed', error)
    }
  }

  async *#decryptBase(base: Base): AsyncGenerator<Uint8Array> {
    const path = this.#pathOf(base)
    const parts = decodeEncryptedBase(this.store.get(base.name), path)
    const summary = (await parts.next()).value as BaseSummary
    const compressed = this.#cipher.decrypt(this.#identities, parts as AsyncIterable<Buffer>, path)
    try {
      yield* withMeta(this.#compression.gunzip(compressed), path, (meta, backup) => {
        if (JSON.stringify(summarizeBase(meta, summary.recipients)) === JSON.stringify(summary)) return backup
        throw damagedBackup(path, 'its header does not match its content')
      })
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      // To the cipher, a damaged key header looks like a wrong key.
      if (this.#identities.length > 0) await this.verifyBase(base)
      const keys = summary.recipients.map(abbreviateKey).join(', ')
      throw new InvalidArgumentError(`${error.message} (public key: ${keys})`, { cause: error })
    } finally {
      // Not awaited, because the cipher may have left a read pending.
      parts.return(undefined).catch(() => {})
    }
  }

  /** Reads only the metadata of a base. Throws like `readBase`. */
  metaOf(base: Base): Promise<Meta> {
    return readMeta(this.readBase(base), this.#pathOf(base))
  }

  /** Needs no private key. Throws DamagedDataError. */
  async summaryOf(base: Base): Promise<BaseSummary> {
    if (!isEncrypted(base)) return summarizeBase(await this.metaOf(base), [])
    const parts = decodeEncryptedBase(this.store.get(base.name), this.#pathOf(base))
    const { value } = await parts.next()
    await parts.return(undefined)
    return value as BaseSummary
  }

  /** Verifies the checksums of a whole base. Needs no private key. Throws DamagedDataError. */
  async verifyBase(base: Base): Promise<void> {
    const path = this.#pathOf(base)
    const parts = isEncrypted(base)
      ? decodeEncryptedBase(this.store.get(base.name), path)
      : readParts(this.readBase(base), path)
    while (!(await parts.next()).done);
  }

  // ---- segments ----

  /** Stores all records of a span, in order. Readers hold a compressed segment in memory, so keep it to a few MiB. */
  async writeSegment(span: Span & Pick<Segment, 'timeMs'>, records: Records): Promise<void> {
    if (!this.#encrypts) return this.#putSegment(span, encodeSegment(span, records, this.#compression))
    const summarizer = new Summarizer(span)
    const content = this.#encrypt(encodeSegment(span, summarizer.observe(records), this.#compression))
    const piece = encodePiece(content, () => summarizer.summary(true))
    await this.#putSegment(span, wrapSegment(Format.Pieces, span, piece))
  }

  /**
   * Stores the content of several segments as one. Needs no private key. Holds them all in memory, and throws like
   * `readSegment`.
   *
   * @param segments in catalog order, without gaps
   */
  async writeMerged(span: Span & Pick<Segment, 'timeMs'>, segments: readonly Segment[]): Promise<void> {
    const loaded = await Array.fromAsync(this.#loadAll(segments))
    if (!this.#encrypts && !loaded.some(({ content }) => formatOf(content) === Format.Pieces)) {
      const revisions = readRevisions(loaded, (segment) => this.#decode(segment.content, segment))
      return this.writeSegment(span, flatten(revisions))
    }
    // An interrupted merge leaves the same pieces in two segments.
    const pieces = new Map<string, Piece>()
    for (const segment of loaded)
      for (const piece of await this.#piecesOf(segment.content, segment)) pieces.set(hashOf(piece), piece)
    const ordered = [...pieces.values()].sort((a, b) => a.first - b.first || a.last - b.last)
    await this.#putSegment(span, wrapSegment(Format.Pieces, span, this.#encodePieces(ordered)))
  }

  async *#encodePieces(pieces: readonly Piece[]): AsyncGenerator<Uint8Array> {
    for (const piece of pieces) {
      const encrypt = this.#encrypts && !piece.encrypted
      const content = encrypt ? this.#encrypt(piece.chunks) : piece.chunks
      // One chunk per piece, because a store may make a system call for each.
      yield await concat(encodePiece(content, () => ({ ...piece, encrypted: piece.encrypted || encrypt })))
    }
  }

  async #putSegment(span: Span & Pick<Segment, 'timeMs'>, content: Content): Promise<void> {
    const name = posix.join(this.folder, segmentName(span, span.timeMs, this.#randomBytes(6)))
    await this.store.put(name, content)
    if (span.first > span.last) this.#expected.add(name)
  }

  /**
   * Reads one segment. Throws DamagedDataError, MissingObjectError if it has since been merged, or
   * InvalidArgumentError if a private key is missing.
   */
  async *readSegment(segment: Segment): AsyncGenerator<RevisionRecord, undefined> {
    yield* this.#readLoaded({ ...segment, content: await this.#load(segment) }, () => true)
  }

  /** @param isNeeded selects the pieces to decrypt */
  async *#readLoaded(
    segment: LoadedSegment,
    isNeeded: (piece: Piece) => boolean | Promise<boolean>,
  ): AsyncGenerator<RevisionRecord, undefined> {
    const { content } = segment
    if (formatOf(content) !== Format.Pieces) return yield* this.#decode(content, segment)
    const pieces: Piece[] = []
    for (const piece of await this.#piecesOf(content, segment)) if (await isNeeded(piece)) pieces.push(piece)
    yield* flatten(readRevisions(pieces, (piece) => this.#readPiece(piece, segment)))
  }

  /** The highest event number in a segment, or 0. Needs no private key. Throws like `readSegment`. */
  async lastEventOf(segment: Segment): Promise<number> {
    const pieces = await this.#piecesOf(await this.#load(segment), segment)
    return pieces.reduce((max, { lastEvent }) => Math.max(max, lastEvent), 0)
  }

  #load({ name }: Segment): Promise<Buffer> {
    return concat(this.store.get(name))
  }

  #loadAll(segments: readonly Segment[]): AsyncGenerator<LoadedSegment, undefined> {
    const largest = segments.reduce((max, { bytes }) => Math.max(max, bytes), 1)
    const maxInFlight = Math.min(this.store.concurrency ?? 1, READ_AHEAD_BYTES / largest)
    return pipelined(segments, maxInFlight, async (segment) => ({
      ...segment,
      content: await this.#load(segment),
    }))
  }

  #decode(content: Buffer, segment: Segment): AsyncGenerator<RevisionRecord, undefined> {
    return decodeSegment(content, segment, this.#pathOf(segment), this.#compression)
  }

  /** A segment in format 1 counts as one unencrypted piece. */
  async #piecesOf(content: Buffer, segment: Segment): Promise<Piece[]> {
    const path = this.#pathOf(segment)
    if (formatOf(content) === Format.Pieces)
      return decodePieces(unwrapSegment(content, segment, path).body, segment, path)
    const summarizer = new Summarizer(segment)
    const records = summarizer.observe(this.#decode(content, segment))
    while (!(await records.next()).done);
    return [{ ...summarizer.summary(false), chunks: [content] }]
  }

  async *#readPiece(piece: Piece, segment: Segment): AsyncGenerator<RevisionRecord, undefined> {
    const path = this.#pathOf(segment)
    const { chunks, encrypted } = piece
    const content = await concat(encrypted ? this.#cipher.decrypt(this.#identities, chunks, path) : chunks)
    const summarizer = new Summarizer(piece)
    yield* summarizer.observe(decodeSegment(content, piece, path, this.#compression))
    if (summaryText(summarizer.summary(encrypted)) !== summaryText(piece))
      throw damagedSegment(path, piece, 'the summary of a piece does not match its content')
  }

  /**
   * Reads the records that take the state from revision `from` to revision `to`, in order and without duplicates. At
   * `from` itself, only records without changes are included. Throws DamagedDataError if any are missing.
   *
   * @param base the base that is being restored. What it already includes may be damaged or have another key
   */
  records(from: number, to: number, base?: Base): AsyncGenerator<RevisionRecord> {
    let summary: BaseSummary | undefined
    const isNeeded = async ({ last, lastEvent, oldest }: Piece): Promise<boolean> => {
      if (last < from || oldest > to) return false
      if (last !== base?.revision) return true
      summary ??= await this.summaryOf(base)
      return summary.featureLevel < OldLevel.Identity || lastEvent > summary.events
    }
    return this.#records(from, to, (segment) => {
      const records = this.#readLoaded(segment, isNeeded)
      return segment.last === from && segment.timeMs < (base?.timeMs ?? 0) ? ignoreDamage(records) : records
    })
  }

  /** Like `records`, but only those with key changes, so nothing that ends at `from` is decrypted. */
  async *changes(from: number, to: number): AsyncGenerator<RevisionRecord> {
    const isNeeded = ({ first, last }: Piece): boolean => first <= last && last > from && first <= to
    for await (const record of this.#records(from, to, (segment) => this.#readLoaded(segment, isNeeded)))
      if (record.changes.length > 0) yield record
  }

  async *#records(
    from: number,
    to: number,
    read: (segment: LoadedSegment) => AsyncGenerator<RevisionRecord, undefined>,
  ): AsyncGenerator<RevisionRecord> {
    let next = from
    // Segments may be merged while they are being listed or read. Listing again finds the merged segment.
    for (let listings = 1; ; listings++) {
      const catalog = await this.catalog()
      const reach = reachOf(catalog, Math.max(from, next - 1))
      if (reach < to) {
        if (listings < MAX_LISTINGS) continue
        throw new DamagedDataError(
          `${this.location} is missing the changes after revision ${reach}. Choose that revision or an earlier one, ` +
            'or one at or after a later base.',
        )
      }
      const segments = catalog.segments.filter(({ first, last }) => last >= next && first - 1 <= to)
      const loads = this.#loadAll(segments)
      // Segments are opened in the order of the list.
      async function* readNext(): AsyncGenerator<RevisionRecord, undefined> {
        yield* read((await loads.next()).value!)
      }
      try {
        for await (const records of readRevisions(segments, readNext)) {
          const { revision } = records[0]!
          if (revision > to) return
          if (revision < next) continue
          for (const record of records)
            if (revision > from || record.changes.length + record.offset === 0) yield record
          next = revision + 1
          listings = 0
        }
        return
      } catch (error) {
        if (!(error instanceof MissingObjectError) || listings >= MAX_LISTINGS) throw error
      } finally {
        await loads.return(undefined)
      }
    }
  }

  get #encrypts(): boolean {
    return this.#recipients.length > 0
  }

  #encrypt(content: Content): Content {
    return this.#cipher.encrypt(this.#recipients, content)
  }

  #pathOf({ name }: Base | Segment): string {
    return `${this.store.location}/${name}`
  }
}

type LoadedSegment = Segment & { readonly content: Buffer }

/**
 * Finds the archives that have a base: the store itself if it is a cluster's directory, otherwise its subdirectories.
 */
export async function findArchives(store: ObjectStore, options: ArchiveOptions = {}): Promise<Archive[]> {
  const root = new Archive(store, '', options)
  if ((await root.catalog()).bases.length > 0) return [root]
  const archives: Archive[] = []
  for (const folder of (await store.directories()).sort()) {
    // Found at the top of a volume, and readable only by root.
    if (folder === 'lost+found') continue
    const archive = new Archive(store, folder, options)
    if ((await archive.catalog()).bases.length > 0) archives.push(archive)
  }
  return archives
}

async function concat(content: Content): Promise<Buffer> {
  const chunks = await Array.fromAsync(content)
  return Buffer.concat(chunks)
}

async function* flatten(
  revisions: AsyncIterable<RevisionRecord[]>,
): AsyncGenerator<RevisionRecord, undefined> {
  for await (const records of revisions) yield* records
}

function hashOf({ chunks }: Piece): string {
  return chunks.reduce((hash, chunk) => hash.update(chunk), createHash('sha256')).digest('base64')
}

async function* ignoreDamage(
  records: AsyncIterable<RevisionRecord>,
): AsyncGenerator<RevisionRecord, undefined> {
  try {
    yield* records
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
  }
}
