// The data of a stopped node: its state, with the rest of its log applied.
import type { Clock } from '../../common/clock.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import type { LogEntry, LogPosition } from '../../raft/types.ts'
import type { Disk } from '../disk.ts'
import type { NodeDisk } from '../node-disk.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { StateStore } from '../state/state-store.ts'

const BATCH_BYTES = 1024 * 1024

/** A checkpoint is written once the changes in memory exceed this many bytes. */
const MAX_UNWRITTEN_BYTES = 32 * 1024 * 1024

export interface Contents {
  readonly stateDirectory: string
  entriesAfter(checkpoint: LogPosition): AsyncIterable<readonly LogEntry[]>
}

/** A disk that can copy a closed database. */
export type DiskWithCopy = Disk & Pick<NodeDisk, 'copyDatabase'>

/** Copies the state, opens the copy, and applies the entries to it. */
export async function copyState(
  disk: DiskWithCopy,
  clock: Clock,
  contents: Contents,
  name: string,
): Promise<{ readonly store: StateStore; readonly machine: KvStateMachine }> {
  await disk.copyDatabase(contents.stateDirectory, name)
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: false })
  await store.open()
  try {
    return { store, machine: await applyLog(store, contents) }
  } catch (error) {
    await store.close()
    throw error
  }
}

/** Verifies the state, and applies the entries in memory. The result has no store, so only its metadata can be read. */
export async function latestState(disk: Disk, clock: Clock, contents: Contents): Promise<KvStateMachine> {
  const store = new LevelStateStore({ disk, clock, name: contents.stateDirectory, createIfMissing: false })
  await store.open()
  try {
    return await applyLog(store, contents, async () => {})
  } finally {
    await store.close()
  }
}

async function applyLog(store: StateStore, contents: Contents, save = checkpoint): Promise<KvStateMachine> {
  const machine = await KvStateMachine.restore(store)
  for await (const entries of contents.entriesAfter(machine.applied)) {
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
  await store.writeCheckpoint(changes, BATCH_BYTES)
  while (!machine.checkpointWritten());
}
