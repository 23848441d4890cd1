import type { Clock } from '../../common/clock.ts'
import { WrongDirectoryError } from '../../common/errors.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import type { BackupHead } from '../../wire/admin/cluster.ts'
import type { ArchiveAndStandby } from '../../wire/recovery/archive-and-standby.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { NodeDisk } from '../node-disk.ts'
import type { StateStore } from '../state/state-store.ts'
import { examine } from './examination.ts'
import { unusedStateName } from '../state/state-directories.ts'
import type { IntactLog } from './rebuild.ts'

/** The log is read and applied in pages of this many bytes. */
const PAGE_BYTES = 1024 * 1024

/** A checkpoint is written once the changes in memory exceed this many bytes. */
const MAX_UNWRITTEN_BYTES = 32 * 1024 * 1024

/** A copy of a data directory's contents, in the same form as a backup from a running node. */
export interface DirectoryCopy {
  readonly head: BackupHead
  readonly chunks: AsyncIterable<Uint8Array>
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
 */
export async function copyDirectory<T>(
  disk: NodeDisk,
  clock: Clock,
  version: string,
  use: (copy: DirectoryCopy) => Promise<T>,
): Promise<T> {
  const examination = await examine(disk, clock)
  const { identity, damage, log } = examination
  try {
    if (damage !== undefined) throw damage.error
    const { clusterId, clusterName, nodeId } = identity!
    const name = await unusedStateName(disk)
    try {
      const { store, machine } = await copyState(disk, clock, log!, name)
      try {
        const estimatedBytes = await disk.databaseBytes(name)
        const headFields = { clusterId, clusterName, nodeId, version, estimatedBytes }
        return await readCopy(store, machine, headFields, use)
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

/** A disk that can copy a closed database. */
export type DiskWithCopy = Disk & Pick<NodeDisk, 'copyDatabase'>

/** Copies the current state, opens the copy, and applies the entire log to it. */
export async function copyState(
  disk: DiskWithCopy,
  clock: Clock,
  log: IntactLog,
  name: string,
): Promise<{ readonly store: StateStore; readonly machine: KvStateMachine }> {
  await disk.copyDatabase(log.recovered.stateDirectory, name)
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: false })
  await store.open()
  try {
    return { store, machine: await applyLog(store, log) }
  } catch (error) {
    await store.close()
    throw error
  }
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

/**
 * Returns the archive and standby settings as of the end of a directory's log. Writes nothing: the entries after the
 * last checkpoint are applied in memory.
 */
export async function latestArchiveAndStandby(
  disk: Disk,
  clock: Clock,
  log: IntactLog,
): Promise<ArchiveAndStandby> {
  const store = new LevelStateStore({
    disk,
    name: log.recovered.stateDirectory,
    clock,
    createIfMissing: false,
  })
  await store.open()
  try {
    return (await applyLog(store, log, async () => {})).archiveAndStandby
  } finally {
    await store.close()
  }
}

async function applyLog(
  store: StateStore,
  { store: log, recovered }: IntactLog,
  save = checkpoint,
): Promise<KvStateMachine> {
  const machine = await KvStateMachine.restore(store)
  while (machine.applied.index < recovered.last.index) {
    const { entries } = await log.read(machine.applied.index + 1, recovered.last.index, PAGE_BYTES)
    for (const entry of entries) machine.apply(entry)
    if (machine.unwrittenMemoryBytes > MAX_UNWRITTEN_BYTES) await save(store, machine)
  }
  await save(store, machine)
  return machine
}

/** Writes a checkpoint of everything that a standalone state machine has applied. */
export async function checkpoint(store: StateStore, machine: KvStateMachine): Promise<void> {
  const changes = machine.freeze()
  if (changes === undefined) return
  await store.writeCheckpoint(changes, PAGE_BYTES)
  while (!machine.checkpointWritten());
}
