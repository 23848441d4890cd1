import type { StoredObject } from './stores/object-store.ts'

/** A compressed backup, which may be encrypted. */
export interface Base extends StoredObject {
  readonly revision: number
  /** The wall-clock time by which the cluster had reached that revision, in milliseconds since the Unix epoch. */
  readonly timeMs: number
}

/** The revisions from `first` to `last`, inclusive. */
export interface Span {
  readonly first: number
  readonly last: number
}

/**
 * The records of all revisions in a span. Records without changes may also belong to the revision just before the
 * span. A segment that contains only such records has `first` = `last` + 1.
 */
export interface Segment extends StoredObject, Span {
  /** The wall-clock time by which everything in the segment had happened, in milliseconds since the Unix epoch. */
  readonly timeMs: number
}

/**
 * The contents of a cluster's archive, oldest first. It is derived from the object names, so there is no index to get
 * out of sync.
 */
export interface Catalog {
  readonly bases: readonly Base[]
  readonly segments: readonly Segment[]
}

const BASE = /(?:^|\/)base-(\d{16})-(\d{13})-[\da-f]{12}\.(?:gz|enc)$/
const SEGMENT = /(?:^|\/)changes-(\d{16})-(\d{16})-(\d{13})-[\da-f]{12}\.seg$/

/** Builds a unique name for a base from six random bytes. */
export function baseName(revision: number, timeMs: number, random: Uint8Array, encrypted = false): string {
  return `base-${zeroPad(revision, 16)}-${uniqueSuffix(timeMs, random)}.${encrypted ? 'enc' : 'gz'}`
}

/** Encrypted bases have their own suffix. */
export function isEncrypted({ name }: Base): boolean {
  return name.endsWith('.enc')
}

/** Builds a unique name for a segment from six random bytes. */
export function segmentName({ first, last }: Span, timeMs: number, random: Uint8Array): string {
  return `changes-${zeroPad(first, 16)}-${zeroPad(last, 16)}-${uniqueSuffix(timeMs, random)}.seg`
}

/**
 * Names are never reused, so a delayed delete from a former leader cannot remove an object that its successor wrote.
 */
function uniqueSuffix(timeMs: number, random: Uint8Array): string {
  return `${zeroPad(Math.ceil(timeMs), 13)}-${Buffer.from(random).toString('hex')}`
}

function zeroPad(value: number, count: number): string {
  return String(value).padStart(count, '0')
}

/** Builds a catalog from a listing. Unrecognized objects are ignored, so they are never deleted. */
export function catalogOf(objects: readonly StoredObject[]): Catalog {
  const bases: Base[] = []
  const segments: Segment[] = []
  for (const object of [...objects].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const base = BASE.exec(object.name)?.map(Number)
    if (base) bases.push({ ...object, revision: base[1]!, timeMs: base[2]! })
    const segment = SEGMENT.exec(object.name)?.map(Number)
    if (segment) segments.push({ ...object, first: segment[1]!, last: segment[2]!, timeMs: segment[3]! })
  }
  return { bases, segments }
}

/** Returns the last revision that the segments reach from `revision` without a gap. */
export function reachOf({ segments }: Catalog, revision: number): number {
  return segments.reduce(
    (reach, { first, last }) => (first <= reach + 1 ? Math.max(reach, last) : reach),
    revision,
  )
}

/** Lists the restorable revisions, oldest first. The changes between two spans are missing. */
export function spansOf(catalog: Catalog): Span[] {
  const spans: Span[] = []
  for (const { revision } of catalog.bases)
    if (revision > (spans.at(-1)?.last ?? -1))
      spans.push({ first: revision, last: reachOf(catalog, revision) })
  return spans
}

/** True if a segment ends at a base's revision and was written before it. */
export function endsAt({ last, timeMs }: Segment, base: Base): boolean {
  return last === base.revision && timeMs < base.timeMs
}
