import { CompactedError, DamagedDataError } from '../../errors.ts'
import { Level } from '../../kv/feature-level.ts'
import { decodeMeta, encodeMeta, META_KEY } from '../../kv/layout.ts'
import { missingLeases } from '../../kv/replay.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import { EntryKind } from '../../raft/types.ts'
import { sealEntries } from '../../wire/entry.ts'
import { type MirroringChange, mirroringChange } from '../../wire/mirroring.ts'
import { hasChanges, hasEvent, type RevisionRecord } from '../../wire/revision-record.ts'
import { checkpoint, MAX_UNWRITTEN_BYTES } from '../recovery/copying.ts'
import type { StateStore } from '../state/state-store.ts'

/** The changes that came after a backup. */
export interface LaterChanges {
  /** The revision to which they lead. */
  readonly revision: number
  /** The highest revision that the cluster is known to have reached after them. */
  readonly reached?: number | undefined
  /** In order. Each batch has all parts of its revisions. */
  readonly batches: AsyncIterable<readonly RevisionRecord[]>
}

/**
 * Applies changes to the state of a backup, and returns the state machine, for reading. No time passes for it, so no lease ends
 * unless a record says so. Throws DamagedDataError if the changes do not continue the state, and CompactedError if the revision is
 * one that a promotion skipped.
 */
export async function replayChanges(
  store: StateStore,
  { revision, batches }: LaterChanges,
): Promise<KvStateMachine> {
  const machine = await KvStateMachine.restore(store)
  const { applied } = machine
  const isNew = eventFilter(machine)
  // Otherwise the replay would log its events again.
  apply(machine, { type: 'setArchive', archive: undefined })
  // Renewals are not archived, so leases that clients keep alive start over. Expiring keys keep the time that they had in the base.
  for (const lease of machine.leases.all()) if (!lease.isOwn) machine.leases.stamp(lease, 0)
  // The base of a standby that had stopped would refuse all records.
  const { following } = machine.mirroring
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
          `Revision ${revision} never reached this cluster before it was promoted. ` + `The nearest restore points are --revision ${record.revision} and --revision ${firstRevision}.`,
        )
      }
    }
    replay(machine, records)
    if (machine.unwrittenMemoryBytes > MAX_UNWRITTEN_BYTES) await checkpoint(store, machine)
  }
  // A standby that follows a prefix does not have every revision.
  if (machine.revision !== revision && machine.mirroring.following === undefined)
    throw new DamagedDataError(`The changes end at revision ${machine.revision} instead of ${revision}.`)
  await checkpoint(store, machine)
  // Nodes that are restored one by one must begin at the same entry, however their changes were batched.
  await store.write([[META_KEY, encodeMeta({ ...decodeMeta(store.get(META_KEY)!), applied })]])
  return machine
}

/** Returns a function that rejects the events that the state has already, and throws DamagedDataError where one is missing. */
function eventFilter({ featureLevel, mirroring }: KvStateMachine): (record: RevisionRecord) => boolean {
  let { count } = mirroring.events
  return (record) => {
    const { sequence, revision } = record
    const isEvent = !hasChanges(record) && hasEvent(record)
    // Events without a number are from before the feature level that numbers them.
    if (sequence === undefined) return !isEvent || (featureLevel < Level.Identity && count === 0)
    if (sequence > count + Number(isEvent)) {
      throw new DamagedDataError(
        `A change to users or leases is missing at or before revision ${revision}. ` + 'Choose an earlier restore point, or one at or after a later base backup.',
      )
    }
    if (isEvent && sequence <= count) return false
    count += Number(isEvent)
    return true
  }
}

function replay(machine: KvStateMachine, records: readonly RevisionRecord[]): void {
  const described = new Set<bigint>()
  const known = { find: (id: bigint) => (described.has(id) ? id : machine.leases.find(id)) }
  const completed = records.map((record) => {
    const leases = [...record.leases, ...missingLeases(record.changes, record.leases, known)]
    for (const { id } of leases) described.add(id)
    return { ...record, leases }
  })
  apply(machine, { type: 'replay', records: completed })
}

function apply(machine: KvStateMachine, change: MirroringChange): void {
  const data = mirroringChange.encode(change)
  const [entry] = sealEntries(machine.applied, machine.applied.term, [{ kind: EntryKind.Mirroring, data }])
  const result = machine.apply(entry!)
  if ('code' in result)
    throw new DamagedDataError(`The changes after revision ${machine.revision} cannot be applied: ${result.message}`)
}
