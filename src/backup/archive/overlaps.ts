import {
  hasChanges,
  hasEvent,
  revisionRecord,
  type RevisionRecord,
} from '../../wire/recovery/revision-record.ts'
import type { Span } from './catalog.ts'

interface Cursor {
  readonly rest: AsyncIterator<RevisionRecord, undefined>
  next: RevisionRecord | undefined
}

/**
 * Reads possibly overlapping segments, or pieces, as one sequence, yielding all records of one revision at a time.
 *
 * @param segments in catalog order
 */
export async function* readRevisions<Part extends Span>(
  segments: readonly Part[],
  read: (segment: Part) => AsyncIterator<RevisionRecord, undefined>,
): AsyncGenerator<RevisionRecord[]> {
  let cursors: Cursor[] = []
  for (let opened = 0; ;) {
    cursors = cursors.filter(({ next }) => next !== undefined)
    const revision = cursors.reduce((min, { next }) => Math.min(min, next!.revision), Infinity)
    if (opened < segments.length && segments[opened]!.first - 1 <= revision) {
      const rest = read(segments[opened++]!)
      cursors.push({ rest, next: (await rest.next()).value })
      continue
    }
    if (cursors.length === 0) return
    const copies: RevisionRecord[][] = []
    for (const cursor of cursors) {
      const copy: RevisionRecord[] = []
      for (; cursor.next?.revision === revision; cursor.next = (await cursor.rest.next()).value)
        copy.push(cursor.next)
      if (copy.length > 0) copies.push(copy)
    }
    yield copies.length === 1 ? copies[0]! : mergeCopies(copies)
  }
}

/**
 * Merges the copies of a revision. They agree on its changes and on numbered events, but possibly only one writer
 * knew the timestamps. All unnumbered events are kept, in timestamp order.
 */
function mergeCopies(copies: readonly RevisionRecord[][]): RevisionRecord[] {
  const candidates = copies.map((copy) => copy.filter(hasChanges)).filter((parts) => parts.length > 0)
  const parts =
    candidates.find(([first]) => first!.span !== undefined) ??
    candidates.find(([first]) => first!.timeMs !== undefined) ??
    candidates[0] ??
    []
  const others = new Map<string, { readonly other: RevisionRecord; readonly timeMs: number }>()
  const numbered = new Map<number, RevisionRecord>()
  let promotion: RevisionRecord | undefined
  let latestMs = 0
  for (const record of copies.flat()) {
    // A record without a timestamp sorts after those written before it. Otherwise, older permissions would overwrite
    // it.
    const { sequence, timeMs = latestMs } = record
    latestMs = Math.max(latestMs, timeMs)
    if (record.promotedTo !== undefined) promotion = record
    else if (sequence !== undefined) {
      if (!hasChanges(record) && numbered.get(sequence)?.timeMs === undefined) numbered.set(sequence, record)
    } else if (!hasChanges(record) || hasEvent(record)) {
      const other = withoutChanges(record)
      others.set(identityOf(other), { other, timeMs })
    }
  }
  if (others.size > 0) for (const part of parts) others.delete(identityOf(withoutChanges(part)))
  return [
    ...parts,
    ...[...others.values()].sort((a, b) => a.timeMs - b.timeMs).map(({ other }) => other),
    ...[...numbered.values()].sort((a, b) => a.sequence! - b.sequence!),
    ...(promotion ? [promotion] : []),
  ]
}

function withoutChanges(record: RevisionRecord): RevisionRecord {
  return { ...record, changes: [], offset: 0, more: false, span: undefined }
}

function identityOf(record: RevisionRecord): string {
  return Buffer.from(revisionRecord.encode(record)).toString('latin1')
}
