import { DamagedDataError } from '../../errors.ts'
import { decodeMeta, encodeMeta, META_KEY } from '../../kv/layout.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import { EntryKind } from '../../raft/types.ts'
import { sealEntries } from '../../wire/entry.ts'
import { mirroringChange } from '../../wire/mirroring.ts'
import type { RevisionRecord } from '../../wire/revision-record.ts'
import { checkpoint, MAX_UNWRITTEN_BYTES } from '../recovery/copying.ts'
import type { StateStore } from '../state/state-store.ts'

/** The changes that came after a backup. */
export interface LaterChanges {
  /** The revision to which they lead. */
  readonly revision: number
  /** In order. Each batch has all parts of its revisions. */
  readonly batches: AsyncIterable<readonly RevisionRecord[]>
}

/**
 * Applies changes to the state of a backup, and returns the state machine, for reading. No time passes for it, so no lease ends
 * unless a record says so. Throws DamagedDataError if the changes do not continue the state.
 */
export async function replayChanges(
  store: StateStore,
  { revision, batches }: LaterChanges,
): Promise<KvStateMachine> {
  const machine = await KvStateMachine.restore(store)
  const { applied } = machine
  for await (const records of batches) {
    const data = mirroringChange.encode({ type: 'replay', records })
    const [entry] = sealEntries(machine.applied, applied.term, [{ kind: EntryKind.Mirroring, data }])
    const result = machine.apply(entry!)
    if ('code' in result)
      throw new DamagedDataError(
        `The changes after revision ${machine.revision} do not fit: ${result.message}`,
      )
    if (machine.unwrittenMemoryBytes > MAX_UNWRITTEN_BYTES) await checkpoint(store, machine)
  }
  // A standby that follows a prefix does not have every revision.
  if (machine.revision !== revision && machine.mirroring.following === undefined)
    throw new DamagedDataError(`The changes lead to revision ${machine.revision} instead of ${revision}.`)
  await checkpoint(store, machine)
  // Nodes that are restored one by one must begin at the same entry, however their changes were batched.
  await store.write([[META_KEY, encodeMeta({ ...decodeMeta(store.get(META_KEY)!), applied })]])
  return machine
}
