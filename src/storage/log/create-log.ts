import type { LogPosition } from '../../raft/types.ts'
import type { Disk } from '../disk.ts'
import { LevelLogStore } from './level-log-store.ts'
import { Mark } from './mark.ts'
import { LOG } from './segment-files.ts'
import { Segments } from './segments.ts'

/** Creates an empty, durable log that starts after the last entry of an inherited state. */
export async function createLog(disk: Disk, stateDirectory: string, boundary: LogPosition): Promise<void> {
  const segments = await Segments.open(disk, { createIfMissing: true })
  const mark = await Mark.open(disk)
  const log = new LevelLogStore({ segments, mark, path: disk.path })
  try {
    await log.create(stateDirectory, boundary)
  } finally {
    await log.close()
  }
  await disk.syncDatabase(LOG)
}
