import type { Clock } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import type { LogEntry, LogPosition } from '../../raft/types.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import type { ArchiveAndStandby } from '../../wire/recovery/archive-and-standby.ts'
import { orDamage } from '../disk-failure.ts'
import type { Disk } from '../disk.ts'
import { readState } from '../log/log-records.ts'
import { entriesOf } from '../log/log-suffix.ts'
import { Segments } from '../log/segments.ts'
import { stateNumberOf } from '../state/state-directories.ts'
import { type Contents, latestState } from './contents.ts'

/** An intact state, and whatever continues it in a log that is lost or cannot be trusted. Close it after use. */
export interface Salvage extends Contents {
  /** The last entry and revision that these amount to. Any later writes are missing. */
  readonly last: LogPosition
  readonly revision: number
  readonly archiveAndStandby: ArchiveAndStandby
  close(): Promise<void>
}

/**
 * Finds the data in a directory whose log or metadata is damaged, and verifies every record. Returns undefined if no
 * state is intact. Throws WrongDirectoryError if the directory is in use, and DiskError.
 */
export async function salvage(disk: Disk, clock: Clock): Promise<Salvage | undefined> {
  const log = await openRemains(disk)
  const close = async (): Promise<void> => log?.segments.close()
  const entriesAfter = (after: LogPosition): AsyncIterable<LogEntry[]> => untilDamage(log, disk.path, after)
  let best: Salvage | undefined
  try {
    for (const stateDirectory of await candidatesOf(disk, log?.state.stateDirectory)) {
      const machine = await orDamage(latestState(disk, clock, { stateDirectory, entriesAfter }))
      if (!(machine instanceof KvStateMachine) || machine.applied.index <= (best?.last.index ?? 0)) continue
      const { applied: last, archiveAndStandby, revision } = machine
      best = { stateDirectory, entriesAfter, last, revision, archiveAndStandby, close }
    }
    return best
  } finally {
    if (best === undefined) await close()
  }
}

/** Says which writes may be missing, as a sentence. */
export function describeLoss({ last, revision }: Pick<Salvage, 'last' | 'revision'>): string {
  return (
    `The data ends at revision ${revision} (entry ${last.index} of term ${last.term}), and any later writes are ` +
    'missing, even if they were acknowledged. Normally those are at most the last five seconds before the node stopped.'
  )
}

interface Remains {
  readonly segments: Segments
  readonly state: LogState
}

async function openRemains(disk: Disk): Promise<Remains | undefined> {
  const segments = await orDamage(Segments.open(disk))
  if (segments instanceof DamagedDataError) return undefined
  const state = await orDamage(Promise.resolve().then(() => readState(segments.active, disk.path)))
  if (state !== undefined && !(state instanceof DamagedDataError)) return { segments, state }
  await segments.close()
  return undefined
}

async function* untilDamage(
  log: Remains | undefined,
  path: string,
  after: LogPosition,
): AsyncGenerator<LogEntry[]> {
  try {
    if (log !== undefined) yield* entriesOf(log.segments.entries, path, { after, upTo: log.state.lastIndex })
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
  }
}

/** Only the log says which state is current. Without it, the one that goes furthest is. */
async function candidatesOf(disk: Disk, current: string | undefined): Promise<string[]> {
  const names = await disk.list()
  if (current !== undefined && names.includes(current)) return [current]
  const found: string[] = []
  for (const name of names.filter((each) => stateNumberOf(each) > 0 && !each.endsWith('-sorting')))
    if ((await disk.kindOf(name)) === 'used') found.push(name)
  return found.sort((a, b) => stateNumberOf(a) - stateNumberOf(b))
}
