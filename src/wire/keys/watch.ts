import { crc32 } from 'node:zlib'
import {
  bool,
  bytes,
  type Codec,
  converted,
  list,
  message,
  optional,
  ownBytes,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { type ErrorDetail, errorDetail } from '../errors/error-detail.ts'
import type { Writer } from '../encoding/protobuf.ts'
import type { KeyRange } from './range.ts'
import { keyEntry } from './reads.ts'
import { type RecordedLease, recordedLease, noItemLimit } from '../recovery/revision-record.ts'
import type { ClusterIds, KeyEntry } from '../types.ts'
import { type TimeSpan, timeSpan } from './times.ts'

/** A range to watch, and the revision to start at. */
export interface WatchRequest extends KeyRange {
  /** The first revision to send; 0: start after the node's current revision. */
  readonly revision: number
  /** Also send the entry that each change replaced. */
  readonly previous: boolean
  /** Also send the times of the events. */
  readonly times?: boolean | undefined
  /**
   * The cluster that the client expects; empty for any. If present, the first response includes the node's `cluster`.
   */
  readonly clusterId?: Uint8Array
  /** Lets the node omit the changes of other keys than some; see `keyFilterOf`. */
  readonly keyFilter?: Uint8Array | undefined
}

const CHECKSUM_BYTES = 4

/** A node ignores a longer `keyFilter`, because it does not count toward the limit of watches. */
export const MAX_KEY_FILTER_BYTES = 128 * CHECKSUM_BYTES

/** The CRC-32 of each key, big-endian. Undefined if there are too many. */
export function keyFilterOf(keys: readonly Uint8Array[]): Uint8Array | undefined {
  if (keys.length * CHECKSUM_BYTES > MAX_KEY_FILTER_BYTES) return undefined
  // Not from Node's pool, because it is kept as long as its watch.
  const filter = Buffer.alloc(keys.length * CHECKSUM_BYTES)
  for (const [i, key] of keys.entries()) filter.writeUInt32BE(crc32(key), i * CHECKSUM_BYTES)
  return filter
}

/** A change to a key. */
export interface WatchEvent {
  /** The key after the change. If it was deleted, the version is 0 and there is no value. */
  readonly entry: KeyEntry
  /** The entry before the change, if requested and the key existed. */
  readonly previous: KeyEntry | undefined
  /** The entry's lease at the time. Missing if it has none, or an older release stored the change. */
  readonly lease?: RecordedLease | undefined
}

/** A batch of events for a watcher. */
export interface WatchResponse {
  /** With this message, all changes up to this revision have been sent. */
  readonly revision: number
  readonly events: readonly WatchEvent[]
  /** If requested, the known times of all revisions that the events name, in ascending order. */
  readonly spans?: readonly TimeSpan[] | undefined
  /** The watch has ended for this reason. */
  readonly error: ErrorDetail | undefined
  /** The node's cluster. Set in the first response if the request has a `clusterId`. */
  readonly cluster?: ClusterIds
}

export const watchRequest: Codec<WatchRequest> = message<WatchRequest>({
  from: [1, bytes],
  to: [2, optional(bytes)],
  revision: [3, uint],
  previous: [4, bool],
  clusterId: [5, optional(bytes)],
  times: [6, unlessZero(bool)],
  keyFilter: [7, optional(bytes)],
})

const event = message<WatchEvent>({
  entry: [1, keyEntry],
  previous: [2, optional(keyEntry)],
  lease: [3, optional(recordedLease)],
})

/** The encoded form of a response, in which the cluster spans several fields. */
interface EncodedResponse extends Omit<WatchResponse, 'cluster'>, Partial<ClusterIds> {}

export const watchResponse: Codec<WatchResponse> = converted(
  message<EncodedResponse>({
    revision: [1, uint],
    events: [2, list(event, 'events')],
    error: [3, optional(errorDetail)],
    clusterId: [4, optional(ownBytes)],
    ancestors: [5, list(ownBytes, 'ancestors')],
    identity: [6, optional(ownBytes)],
    ancestorIdentities: [7, list(ownBytes, 'ancestors')],
    spans: [8, list(timeSpan, 'spans', noItemLimit)],
  }),
  ({ revision, events, error, spans, cluster }: WatchResponse) => ({
    spans,
    revision,
    events,
    error,
    ...cluster,
  }),
  ({
    revision,
    events,
    error,
    spans = [],
    clusterId,
    identity,
    ancestors = [],
    ancestorIdentities,
  }): WatchResponse => ({
    revision,
    events,
    error,
    ...(spans.length > 0 && { spans }),
    ...(clusterId && { cluster: { clusterId, identity, ancestors, ancestorIdentities } }),
  }),
)

/** Writes an event as a field of a WatchResponse. */
export function writeWatchEvent(writer: Writer, change: WatchEvent): void {
  event.write(writer, 2, change, true)
}
