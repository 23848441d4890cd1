// The names of segments, and the records that tie them to one log.
import { decodeChecked, encodeChecked } from '../checked-file.ts'
import { damaged } from '../disk-failure.ts'
import type { Disk } from '../disk.ts'
import type { Extent } from './extents.ts'

/** The log's first database, which is segment 0. It stays open, because it holds the directory's lock. */
export const LOG = 'log'

/** The write buffer is large so that appends do not stall while LevelDB flushes and compacts tables. */
export const LOG_OPTIONS = { writeBufferSize: 8 * 1024 * 1024, cacheSize: 8 * 1024 * 1024 }

export const CATALOG_FILE = 'segments'

/** Names the newest segment before that is used, so that its loss shows. */
export interface Catalog {
  /** The same in all segments of a log, and different on each node. */
  readonly logId: number
  readonly newest: number
}

export function segmentName(segment: number): string {
  return segment === 0 ? LOG : `${LOG}-${segment}`
}

/** Returns the numbers of the segments among the names in a data directory. */
export function segmentsIn(names: readonly string[]): number[] {
  return names.filter((name) => /^log(-[1-9]\d*)?$/.test(name)).map((name) => Number(name.slice(4)))
}

/** Returns undefined if the log has never had a segment. Throws DamagedDataError. */
export async function readCatalog(disk: Disk): Promise<Catalog | undefined> {
  const bytes = await disk.readFile(CATALOG_FILE)
  if (bytes === undefined) return undefined
  const catalog = decodeChecked(bytes) as Partial<Catalog> | undefined
  if (typeof catalog?.logId === 'number' && typeof catalog.newest === 'number') return catalog as Catalog
  throw damaged(`${disk.path}/${CATALOG_FILE} is corrupt (checksum mismatch)`)
}

export function writeCatalog(disk: Disk, catalog: Catalog): Promise<void> {
  return disk.replaceFile(CATALOG_FILE, encodeChecked(catalog))
}

export function encodeExtents(logId: number, extents: readonly Extent[]): Uint8Array {
  return encodeChecked({ logId, extents: extents.map(({ segment, firstIndex }) => [segment, firstIndex]) })
}

/** Returns the log and the segment that a record of extents was written to, or undefined if it is missing or corrupt. */
export function labelOf(record: Uint8Array | undefined): { logId: unknown; segment: unknown } | undefined {
  const found = (record && decodeChecked(record)) as { logId?: unknown; extents?: unknown[][] } | undefined
  return Array.isArray(found?.extents)
    ? { logId: found.logId, segment: found.extents.at(-1)?.[0] }
    : undefined
}

/** Decodes a segment's record of extents. Throws DamagedDataError unless this log has written it to this segment. */
export function decodeExtents(
  record: Uint8Array | undefined,
  { logId, path, segment }: { readonly logId: number; readonly path: string; readonly segment: number },
): Extent[] {
  const location = `${path}/${segmentName(segment)}`
  const found = (record && decodeChecked(record)) as { logId?: unknown; extents?: unknown } | undefined
  if (!Array.isArray(found?.extents)) throw damaged(`${location} is empty, or its list of extents is corrupt`)
  if (found.logId !== logId) throw damaged(`${location} belongs to the log of another node`)
  const extents = (found.extents as [number, number][]).map(([segment, firstIndex]) => ({
    segment,
    firstIndex,
  }))
  if (extents.at(-1)?.segment !== segment) throw damaged(`${location} is a copy of another segment`)
  return extents
}
