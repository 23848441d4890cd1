import type { Clock } from '../../common/clock.ts'
import { DamagedDataError, WrongDirectoryError } from '../../common/errors.ts'
import type { KvStateMachine } from '../../kv/state-machine.ts'
import type { BackupHead } from '../../wire/admin/cluster.ts'
import { findingOf } from '../disk-failure.ts'
import type { NodeDisk } from '../node-disk.ts'
import { unusedStateName } from '../state/state-directories.ts'
import type { StateStore } from '../state/state-store.ts'
import { copyState } from './contents.ts'
import { examine } from './examination.ts'
import { type Salvage, salvage } from './salvage.ts'

/** A copy of a data directory's contents, in the same form as a backup from a running node. */
export interface DirectoryCopy {
  readonly head: BackupHead
  readonly chunks: AsyncIterable<Uint8Array>
  /** Which writes may be missing, if the log is lost. */
  readonly loss?: string | undefined
}

/**
 * Copies the contents of a stopped node's data directory: its state, with the entire log applied. This includes the
 * latest entries, even though the directory alone does not show whether they were committed. The directory's own data
 * is not modified, but the copy temporarily takes up as much space in it as the state.
 *
 * Throws DamagedDataError if the directory is damaged, and WrongDirectoryError if it is not a data directory or is in
 * use. Also throws DiskError and DiskFullError, and rethrows errors from `use`.
 *
 * @param version the Balsa version to record in the head
 * @param use reads the copy, which is removed afterward
 * @param options.allowLostLog true to copy an intact state even if the log or a metadata file is damaged
 */
export async function copyDirectory<T>(
  disk: NodeDisk,
  clock: Clock,
  version: string,
  use: (copy: DirectoryCopy) => Promise<T>,
  { allowLostLog = false } = {},
): Promise<T> {
  const examination = await examine(disk, clock)
  const { identity, damage, log } = examination
  try {
    if (damage?.part === 'state') throw damage.error
    const salvaged = damage && (await salvageIfAllowed(disk, clock, damage.error, allowLostLog))
    const contents = salvaged ?? log!
    const { clusterId, clusterName, nodeId } = identity ?? UNKNOWN_IDENTITY
    const name = await unusedStateName(disk, contents.stateDirectory)
    try {
      const { store, machine } = await copyState(disk, clock, contents, name)
      try {
        const estimatedBytes = await disk.databaseBytes(name)
        const headFields = { clusterId, clusterName, nodeId, version, estimatedBytes }
        return await readCopy(store, machine, headFields, (copy) => use({ ...copy, loss: salvaged?.loss }))
      } finally {
        await store.close()
      }
    } finally {
      await disk.removeDatabase(name)
    }
  } finally {
    await examination.close()
  }
}

/** A backup needs no identity, except to record where it is from. */
const UNKNOWN_IDENTITY = Object.freeze({
  clusterId: new Uint8Array(16),
  clusterName: 'unknown',
  nodeId: 'unknown',
})

async function salvageIfAllowed(
  disk: NodeDisk,
  clock: Clock,
  damage: DamagedDataError,
  isAllowed: boolean,
): Promise<Salvage> {
  const found = await salvage(disk, clock)
  if (found === undefined) throw damage
  if (isAllowed) return found
  throw new DamagedDataError(
    `${findingOf(damage)}. The state is intact, so add --allow-lost-log to back it up anyway. ${found.loss}`,
    { cause: damage },
  )
}

async function readCopy<T>(
  store: StateStore,
  machine: KvStateMachine,
  headFields: Omit<BackupHead, 'meta'>,
  use: (copy: DirectoryCopy) => Promise<T>,
): Promise<T> {
  const snapshot = await store.snapshot(machine.liveRows())
  if (snapshot === undefined) {
    throw new WrongDirectoryError(`The data directory of ${headFields.nodeId} has no data yet`)
  }
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const { bytes } of snapshot!.chunks()) yield bytes
  }
  try {
    return await use({ head: { ...headFields, meta: snapshot.meta.encoded }, chunks: chunks() })
  } finally {
    await snapshot.close()
  }
}
