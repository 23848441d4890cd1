import type { EventFormat } from '../../watch/events.ts'
import { bytesFieldSize, NO_BYTES, Writer } from '../../wire/encoding/protobuf.ts'
import {
  copiedSize,
  shareableCopy,
  SHARED_BYTES,
  sliceParts,
  VectorWriter,
} from '../../wire/encoding/vector-writer.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { keyEntrySize } from '../../wire/keys/reads.ts'
import type { WatchEvent } from '../../wire/keys/watch.ts'
import { writeKeyValue } from './messages.ts'
import type { EtcdNode } from './node.ts'

/** A change, and its position in the body of its batch. */
export interface EncodedEvent {
  readonly revision: number
  readonly isDeletion: boolean
  readonly start: number
  readonly end: number
}

/** A batch of events for etcd watches, encoded once for all watches of the same range. */
export interface EtcdEventBatch {
  /** This batch completes all revisions up to this one. */
  readonly revision: number
  readonly events: readonly EncodedEvent[]
  readonly error: ErrorDetail | undefined
  /** The header of a WatchResponse at that revision. Empty if there are no events. */
  readonly header: Uint8Array
  /** The events, as field 11 of a WatchResponse. */
  readonly body: readonly Uint8Array[]
  /** The results of `splitEvents`, for each combination of filters. */
  splits?: (SplitEvents | undefined)[]
}

/** The parts of one or more whole events. */
export type EventRun = readonly Uint8Array[]

/** Creates the format that encodes watch events for etcd clients. */
export function etcdEventFormat(node: EtcdNode): EventFormat<EtcdEventBatch> {
  const headerAt = (revision: number): Uint8Array => {
    const writer = new Writer(48)
    node.writeHeader(writer, revision)
    return writer.finish()
  }
  return {
    name: 'etcd',
    omitsCompactedPrevious: true,
    createBuilder(copiedBytes = 0) {
      const writer = new VectorWriter(copiedBytes)
      const events: EncodedEvent[] = []
      return {
        add(event) {
          const { modRevision: revision, version } = event.entry
          const start = writer.length
          writeEvent(writer, event)
          const end = writer.length
          events.push({ revision, isDeletion: version === 0, start, end })
          return end
        },
        finish(revision) {
          const header = events.length === 0 ? NO_BYTES : headerAt(revision)
          return { revision, events, error: undefined, header, body: writer.parts() }
        },
      }
    },
    errorMessage: (error) => ({ revision: 0, events: [], error, header: NO_BYTES, body: [] }),
  }
}

/** Values of the `FilterType` enum. */
const NO_PUTS = 0
const NO_DELETIONS = 1

/** A batch's events, by whether all changes of their revision are known. */
interface SplitEvents {
  readonly complete: readonly EventRun[]
  readonly incomplete: readonly EventRun[]
}

/** Returns the events that pass a watch's filters. Watches with the same filters share the parts, and so their JSON. */
export function splitEvents(batch: EtcdEventBatch, filters: readonly number[] = []): SplitEvents {
  const wantsPuts = !filters.includes(NO_PUTS)
  const wantsDeletions = !filters.includes(NO_DELETIONS)
  const splits = (batch.splits ??= [])
  return (splits[Number(wantsPuts) + 2 * Number(wantsDeletions)] ??= split(
    batch,
    batch.events.filter(({ isDeletion }) => (isDeletion ? wantsDeletions : wantsPuts)),
  ))
}

function split({ body, events, revision }: EtcdEventBatch, wanted: readonly EncodedEvent[]): SplitEvents {
  const runsOf = wanted.length === events.length ? viewsOf : copiesOf
  const completeCount = wanted.findLastIndex((event) => event.revision <= revision) + 1
  return {
    complete: runsOf(body, wanted.slice(0, completeCount)),
    incomplete: runsOf(body, wanted.slice(completeCount)),
  }
}

/** Events form runs of up to this many bytes. A response can be fragmented only between runs. */
const MAX_RUN_BYTES = 64 * 1024

/** One revision can have millions of events, so all watchers share their bytes. The events must be adjacent. */
function viewsOf(body: readonly Uint8Array[], events: readonly EncodedEvent[]): EventRun[] {
  return groupsOf(events).map((group) => sliceParts(body, group[0]!.start, group.at(-1)!.end))
}

/** Views of small events would keep the events between them in memory. */
function copiesOf(body: readonly Uint8Array[], events: readonly EncodedEvent[]): EventRun[] {
  return groupsOf(events).map((group) => {
    const parts = group.flatMap(({ start, end }) => sliceParts(body, start, end))
    const writer = new VectorWriter(parts.reduce((sum, { length }) => sum + copiedSize(length), 0))
    for (const part of parts) {
      // A small value and its previous value can add up to a large view of the batch's own buffer.
      const keepsBatchAlive = part.length >= SHARED_BYTES && part.buffer === body[0]!.buffer
      writer.raw(keepsBatchAlive ? shareableCopy(part) : part)
    }
    return writer.parts()
  })
}

function groupsOf(events: readonly EncodedEvent[]): EncodedEvent[][] {
  const groups: EncodedEvent[][] = []
  for (const event of events) {
    const last = groups.at(-1)
    if (last !== undefined && event.end - last[0]!.start <= MAX_RUN_BYTES) last.push(event)
    else groups.push([event])
  }
  return groups
}

function writeEvent(writer: Writer, { entry, previous }: WatchEvent): void {
  const isDeletion = entry.version === 0
  // A delete event carries only its mod revision.
  const reported = isDeletion ? { ...entry, createRevision: 0, lease: 0n } : entry
  const size =
    (isDeletion ? 2 : 0) +
    bytesFieldSize(keyEntrySize(reported)) +
    (previous === undefined ? 0 : bytesFieldSize(keyEntrySize(previous)))
  writer.head(11, size)
  writer.optionalUint(1, isDeletion ? 1 : 0)
  writeKeyValue(writer, 2, reported)
  if (previous !== undefined) writeKeyValue(writer, 3, previous)
}
