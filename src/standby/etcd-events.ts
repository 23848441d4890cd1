import { CompactedError, InvalidArgumentError, UnavailableError } from '../common/errors.ts'
import { MAX_REQUEST_BYTES } from '../wire/message-size.ts'
import { EMPTY_RECORD, type RecordedChange, type RevisionRecord } from '../wire/recovery/revision-record.ts'
import { keyString } from '../wire/keys/transaction.ts'
import type { KeyEntry } from '../wire/types.ts'

/** An etcd key-value pair. In a delete event, its version is 0. */
export interface KeyValue {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly create_revision: string
  readonly mod_revision: string
  readonly version: string
  readonly lease: string
}

/** A response on an etcd watch stream. */
export interface WatchResponse {
  readonly header: { readonly revision: string }
  readonly created: boolean
  readonly canceled: boolean
  readonly cancel_reason: string
  readonly compact_revision: string
  /** True if the next response may continue the last revision of this one. */
  readonly fragment: boolean
  readonly events: readonly { readonly kv: KeyValue }[]
}

/**
 * Assembles watch events into complete revisions, starting after `after`. Always ends by throwing: CompactedError if
 * the source must be copied again.
 *
 * @param onProgress called with a revision up to which all changes have been yielded
 */
export async function* revisionsIn(
  responses: AsyncIterable<WatchResponse>,
  after: number,
  onProgress: (revision: number) => void,
): AsyncIterable<RevisionRecord> {
  const pending: KeyEntry[] = []
  let bytes = 0
  for await (const response of responses) {
    const { events, fragment, compact_revision: compacted } = response
    if (compacted !== '0')
      throw new CompactedError(`etcd has compacted its history up to revision ${compacted}`)
    if (response.canceled) throw new UnavailableError(`etcd canceled the watch: ${response.cancel_reason}`)
    for (const { kv } of events) {
      const entry = keyEntryOf(kv)
      if (entry.modRevision <= after) continue
      if (pending.length > 0 && pending[0]!.modRevision !== entry.modRevision)
        yield recordOf(pending.splice(0))
      if (pending.push(entry) === 1) bytes = 0
      bytes += entry.key.length + entry.value.length
      if (bytes > MAX_REQUEST_BYTES)
        throw new CompactedError(`revision ${entry.modRevision} is too large for one log entry`)
    }
    if (events.length > 0) {
      if (!fragment && pending.length > 0) yield recordOf(pending.splice(0))
    } else if (!response.created && pending.length === 0) onProgress(Number(response.header.revision))
  }
  throw new UnavailableError('etcd closed the watch stream')
}

/** Converts an etcd key-value pair. Throws InvalidArgumentError if Balsa cannot represent it. */
export function keyEntryOf({
  key,
  value,
  create_revision,
  mod_revision,
  version,
  lease,
}: KeyValue): KeyEntry {
  if (lease.startsWith('-'))
    throw new InvalidArgumentError(
      `key ${JSON.stringify(Buffer.from(key).toString())} has a lease with a negative ID: attach it to another lease, then compact etcd`,
    )
  return {
    key,
    value,
    createRevision: Number(create_revision),
    modRevision: Number(mod_revision),
    version: Number(version),
    lease: BigInt(lease),
  }
}

/** etcd allows some transactions to change a key twice. Only the net effect is recorded. */
function recordOf(events: readonly KeyEntry[]): RevisionRecord {
  const changes = new Map<string, RecordedChange>()
  const created = new Set<string>()
  for (const event of events) {
    const name = keyString(event.key)
    if (event.version === 1 && !changes.has(name)) created.add(name)
    if (event.version > 0) changes.set(name, event)
    else if (created.has(name)) changes.delete(name)
    else changes.set(name, { ...event, value: undefined })
  }
  return { ...EMPTY_RECORD, revision: events[0]!.modRevision, changes: [...changes.values()] }
}
