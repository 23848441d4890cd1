import { CompactedError, DamagedDataError } from '../common/errors.ts'
import { OldLevel } from '../kv/old-levels.ts'
import { decodeMeta, encodeMeta, META_KEY } from '../kv/layout.ts'
import { KV_LIMITS, KV_TUNING } from '../kv/limits.ts'
import { missingLeases } from '../kv/replay.ts'
import { KvStateMachine } from '../kv/state-machine.ts'
import { EntryKind } from '../raft/types.ts'
import { sealEntries } from '../wire/log/entry.ts'
import { type ArchiveOrStandbyChange, archiveOrStandbyChange } from '../wire/recovery/archive-and-standby.ts'
import { hasChanges, hasEvent, type RevisionRecord, spansIn } from '../wire/recovery/revision-record.ts'
import { checkpoint } from '../storage/recovery/contents.ts'
import type { StateStore } from '../storage/state/state-store.ts'

/** A replay reads no value twice, so it needs little cache. */
const TUNING = Object.freeze({ ...KV_TUNING, cacheBytes: 2 * 1024 * 1024 })

/** The size of a node's checkpoints. Larger ones take several times their size in memory. */
const CHECKPOINT_BYTES = 8 * 1024 * 1024

/** The changes made after a backup. */
export interface LaterChanges {
  /** The revision to replay up to. */
  readonly revision: number
  /** The highest revision that the cluster is known to have reached after them. */
  readonly reached?: number | undefined
  /** In order. A revision is never split across batches. */
  readonly batches: AsyncIterable<readonly RevisionRecord[]>
}

/**
 * Applies changes to a backup's state, and returns the state machine for reading. Cluster time does not advance, so a
 * lease only ends if a record ends it. Throws DamagedDataError if the changes do not continue from the state, and
 * CompactedError if the revision was skipped by a promotion.
 */
export async function replayChanges(
  store: StateStore,
  { revision, batches }: LaterChanges,
): Promise<KvStateMachine> {
  const machine = await KvStateMachine.restore(store, KV_LIMITS, TUNING)
  const { applied } = machine
  const isNew = eventFilter(machine)
  // Turn archiving off, or the replay would record its events a second time.
  apply(machine, { type: 'setArchive', archive: undefined })
  // Renewals are not archived, so leases that clients keep alive restart their TTL. Keys with a TTL keep the time
  // they had left in the base.
  for (const lease of machine.leases.all()) if (!lease.isOwn) machine.leases.stamp(lease, 0)
  // A base taken from a standby that had stopped following would otherwise reject every record.
  const { following } = machine.archiveAndStandby
  if (following?.stopped !== undefined) apply(machine, { ...following, type: 'follow' })
  for await (const batch of batches) {
    const records: RevisionRecord[] = []
    for (const record of batch) {
      const { promotedTo: firstRevision } = record
      if (firstRevision === undefined) {
        if (isNew(record)) records.push(record)
      } else if (firstRevision <= revision) {
        replay(machine, records.splice(0))
        apply(machine, { type: 'promote', firstRevision, force: false })
      } else if (record.revision < revision) {
        throw new CompactedError(
          `Revision ${revision} never reached this cluster before it was promoted. ` +
            `The nearest restore points are --revision ${record.revision} and --revision ${firstRevision}.`,
        )
      }
    }
    replay(machine, records)
    if (machine.unwrittenMemoryBytes > CHECKPOINT_BYTES) await checkpoint(store, machine)
  }
  // A standby that follows a prefix does not have every revision.
  if (machine.revision !== revision && machine.archiveAndStandby.following === undefined)
    throw new DamagedDataError(`The changes end at revision ${machine.revision} instead of ${revision}.`)
  await checkpoint(store, machine)
  // Nodes that are restored separately must start at the same entry, regardless of how their changes were batched.
  await store.write([[META_KEY, encodeMeta({ ...decodeMeta(store.get(META_KEY)!), applied })]])
  return machine
}

/** Returns a filter that drops events the state already has, and throws DamagedDataError if an event is missing. */
function eventFilter({
  featureLevel,
  archiveAndStandby,
}: KvStateMachine): (record: RevisionRecord) => boolean {
  let { count } = archiveAndStandby.events
  return (record) => {
    const { sequence, revision } = record
    const isEvent = !hasChanges(record) && hasEvent(record)
    // Events without a sequence number predate the feature level that introduced the numbering.
    if (sequence === undefined) return !isEvent || (featureLevel < OldLevel.Identity && count === 0)
    if (sequence > count + Number(isEvent)) {
      throw new DamagedDataError(
        `A change to users or leases is missing at or before revision ${revision}. ` +
          'Choose an earlier restore point, or one at or after a later base backup.',
      )
    }
    if (isEvent && sequence <= count) return false
    count += Number(isEvent)
    return true
  }
}

function replay(machine: KvStateMachine, records: readonly RevisionRecord[]): void {
  const seenLeases = new Set<bigint>()
  const knownLeases = { find: (id: bigint) => (seenLeases.has(id) ? id : machine.leases.find(id)) }
  const completed = records.map((record) => {
    const leases = [...record.leases, ...missingLeases(record.changes, record.leases, knownLeases)]
    for (const { id } of leases) seenLeases.add(id)
    return { ...record, leases, span: undefined }
  })
  apply(machine, { type: 'replay', records: completed, spans: spansIn(records) })
}

function apply(machine: KvStateMachine, change: ArchiveOrStandbyChange): void {
  const data = archiveOrStandbyChange.encode(change)
  const [entry] = sealEntries(machine.applied, machine.applied.term, [
    { kind: EntryKind.ArchiveOrStandby, data },
  ])
  const result = machine.apply(entry!)
  if ('code' in result)
    throw new DamagedDataError(
      `The changes after revision ${machine.revision} cannot be applied: ${result.message}`,
    )
}
