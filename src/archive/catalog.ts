import type { StoredObject } from './stores/object-store.ts'

/** A compressed backup. */
export interface Base extends StoredObject {
  readonly revision: number
  /** The time of day, in milliseconds since 1970, by which the cluster had reached that revision. */
  readonly timeMs: number
}

/** The revisions from `first` to `last`, both included. */
export interface Span {
  readonly first: number
  readonly last: number
}

/**
 * The records of all revisions of a span. Records without changes may also be of the revision before it; a segment that has
 * only these has `first` = `last` + 1.
 */
export interface Segment extends StoredObject, Span {
  /** The time of day, in milliseconds since 1970, by which all of it had happened. */
  readonly timeMs: number
}

/** The contents of a cluster's archive, oldest first. It comes from the names of the objects: there is no index that could be wrong. */
export interface Catalog {
  readonly bases: readonly Base[]
  readonly segments: readonly Segment[]
}

const BASE = /(?:^|\/)base-(\d{16})-(\d{13})-[\da-f]{12}\.gz$/
const SEGMENT = /(?:^|\/)changes-(\d{16})-(\d{16})-(\d{13})-[\da-f]{12}\.seg$/

/** Makes a new name for a base, with six random bytes. */
export function baseName(revision: number, timeMs: number, random: Uint8Array): string {
  return `base-${digits(revision, 16)}-${stamp(timeMs, random)}.gz`
}

/** Makes a new name for a segment, with six random bytes. */
export function segmentName({ first, last }: Span, timeMs: number, random: Uint8Array): string {
  return `changes-${digits(first, 16)}-${digits(last, 16)}-${stamp(timeMs, random)}.seg`
}

/** No name is used twice, so a late deletion by a former leader cannot hit what its successor wrote. */
function stamp(timeMs: number, random: Uint8Array): string {
  return `${digits(Math.ceil(timeMs), 13)}-${Buffer.from(random).toString('hex')}`
}

function digits(value: number, count: number): string {
  return String(value).padStart(count, '0')
}

/** Makes the catalog of a listing. Other people's objects are left out, and so are never deleted. */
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

/** Finds the last revision to which the segments lead from this one without a gap. */
export function reachOf({ segments }: Catalog, revision: number): number {
  return segments.reduce(
    (reach, { first, last }) => (first <= reach + 1 ? Math.max(reach, last) : reach),
    revision,
  )
}

/** Lists the revisions that can be restored, oldest first. Between two spans, changes are missing. */
export function spansOf(catalog: Catalog): Span[] {
  const spans: Span[] = []
  for (const { revision } of catalog.bases)
    if (revision > (spans.at(-1)?.last ?? -1))
      spans.push({ first: revision, last: reachOf(catalog, revision) })
  return spans
}
