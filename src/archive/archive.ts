import { randomBytes } from 'node:crypto'
import { posix } from 'node:path'
import { DamagedDataError } from '../errors.ts'
import { decodeMeta, type Meta } from '../kv/layout.ts'
import { damagedBackup, readParts } from '../storage/backup/format.ts'
import type { RevisionRecord } from '../wire/revision-record.ts'
import {
  baseName,
  catalogOf,
  reachOf,
  segmentName,
  type Base,
  type Catalog,
  type Segment,
  type Span,
} from './catalog.ts'
import { type Compression, ZLIB } from './compression.ts'
import { readRevisions } from './overlaps.ts'
import { decodeSegment, encodeSegment, type Records } from './segment.ts'
import { MissingObjectError, type Content, type ObjectStore } from './stores/object-store.ts'

/** The number of consecutive listings without progress after which a reader treats a gap as real. */
const MAX_LISTINGS = 4

/** Dependencies that a simulation can replace. */
export interface ArchiveOptions {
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
  readonly #compression: Compression
  readonly #randomBytes: (count: number) => Uint8Array

  constructor(store: ObjectStore, folder: string, options: ArchiveOptions = {}) {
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

  /** Stores the bytes of a backup file as a base. */
  async writeBase({ revision, timeMs }: Pick<Base, 'revision' | 'timeMs'>, backup: Content): Promise<void> {
    const name = baseName(revision, timeMs, this.#randomBytes(6))
    await this.store.put(posix.join(this.folder, name), this.#compression.gzip(backup))
  }

  /** Reads a base as the bytes of a backup file. */
  async *readBase({ name }: Base): AsyncGenerator<Uint8Array> {
    try {
      yield* this.#compression.gunzip(this.store.get(name))
    } catch (error) {
      if (!String((error as NodeJS.ErrnoException).code).startsWith('Z_')) throw error
      throw damagedBackup(`${this.store.location}/${name}`, 'decompression failed', error)
    }
  }

  /** Reads only the metadata of a base. Throws DamagedDataError. */
  async metaOf(base: Base): Promise<Meta> {
    const name = `${this.store.location}/${base.name}`
    for await (const part of readParts(this.readBase(base), name))
      if (part.type === 'head') return decodeMeta(Buffer.from(part.head.meta, 'base64'))
    throw damagedBackup(name, 'the header is missing')
  }

  /** Stores all records of a span, in order. Readers hold a compressed segment in memory, so keep it to a few MiB. */
  async writeSegment(span: Span & Pick<Segment, 'timeMs'>, records: Records): Promise<void> {
    const name = posix.join(this.folder, segmentName(span, span.timeMs, this.#randomBytes(6)))
    await this.store.put(name, encodeSegment(span, records, this.#compression))
    if (span.first > span.last) this.#expected.add(name)
  }

  /** Reads one segment. Throws DamagedDataError, or MissingObjectError if it has since been merged. */
  async *readSegment(segment: Segment): AsyncGenerator<RevisionRecord, undefined> {
    const chunks: Uint8Array[] = []
    for await (const chunk of this.store.get(segment.name)) chunks.push(chunk)
    yield* decodeSegment(
      Buffer.concat(chunks),
      segment,
      `${this.store.location}/${segment.name}`,
      this.#compression,
    )
  }

  /**
   * Reads the records that take the state from revision `from` to revision `to`, in order and without duplicates. At
   * `from` itself, only records without changes are included. Throws DamagedDataError if any are missing.
   *
   * @param fromMs the time of the state at `from`. Damage to an older segment that ends at `from` is ignored
   */
  async *records(from: number, to: number, fromMs = 0): AsyncGenerator<RevisionRecord> {
    const read = (segment: Segment): AsyncGenerator<RevisionRecord, undefined> => {
      const records = this.readSegment(segment)
      return segment.last === from && segment.timeMs < fromMs ? ignoreDamage(records) : records
    }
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
      try {
        for await (const records of readRevisions(segments, read)) {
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
      }
    }
  }
}

/**
 * Finds the archives that have a base: the store itself if it is a cluster's directory, otherwise its subdirectories.
 */
export async function findArchives(store: ObjectStore): Promise<Archive[]> {
  const root = new Archive(store, '')
  if ((await root.catalog()).bases.length > 0) return [root]
  const archives: Archive[] = []
  for (const folder of (await store.directories()).sort()) {
    // Found at the top of a volume, and readable only by root.
    if (folder === 'lost+found') continue
    const archive = new Archive(store, folder)
    if ((await archive.catalog()).bases.length > 0) archives.push(archive)
  }
  return archives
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
