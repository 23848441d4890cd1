import type { Clock } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import type { LogEntry, LogPosition } from '../../raft/types.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import type { ArchiveAndStandby } from '../../wire/recovery/archive-and-standby.ts'
import { orDamage } from '../disk-failure.ts'
import type { Disk } from '../disk.ts'
import type { Extent } from '../log/extents.ts'
import { EXTENTS_KEY, STATE_KEY, stateIn } from '../log/log-records.ts'
import { entriesOf } from '../log/log-suffix.ts'
import { decodeExtents, labelOf, segmentName, segmentsIn } from '../log/segment-files.ts'
import { Mark, type MarkContent } from '../log/mark.ts'
import { SegmentReader } from '../log/segment-reader.ts'
import { otherStates, stateNumberOf } from '../state/state-directories.ts'
import { readVerdict } from '../verdict-file.ts'
import { type Contents, latestState } from './contents.ts'

/** An intact state, and whatever continues it in a log that is lost or cannot be trusted. */
export interface Salvage extends Contents {
  /** The last entry and revision that these amount to. */
  readonly last: LogPosition
  readonly revision: number
  readonly archiveAndStandby: ArchiveAndStandby
  /** Says which writes may be missing. */
  readonly loss: string
}

/**
 * Finds the data in a directory whose log or metadata is damaged, and verifies every record. Returns undefined if no
 * state is intact. Throws WrongDirectoryError if the directory is in use, and DiskError.
 */
export async function salvage(disk: Disk, clock: Clock): Promise<Salvage | undefined> {
  const log = await findRemains(disk)
  const entriesAfter = (after: LogPosition): AsyncIterable<LogEntry[]> => untilDamage(disk, log, after)
  const doubts: string[] = []
  let best: Salvage | undefined
  for (const stateDirectory of await candidatesOf(disk, log?.state.stateDirectory)) {
    const machine = await orDamage(latestState(disk, clock, { stateDirectory, entriesAfter }))
    if (machine instanceof DamagedDataError)
      doubts.push(`${stateDirectory} is damaged, and may have had them.`)
    else if (machine.applied.index > (best?.last.index ?? 0)) {
      const { applied: last, archiveAndStandby, revision } = machine
      const [span] = machine.readTimes({ revisions: [revision] }).spans
      const time = span ? `written at about ${new Date(span.earliestMs).toISOString()}` : 'time unknown'
      const loss =
        `The data ends at revision ${revision} (entry ${last.index} of term ${last.term}, ${time}), and any later ` +
        'writes are missing, even if they were acknowledged.'
      best = { stateDirectory, entriesAfter, last, revision, archiveAndStandby, loss }
    }
  }
  const verdict = await readVerdict(disk)
  if (verdict !== undefined) doubts.push(`The directory had been rejected before: ${verdict.finding}`)
  if (best === undefined) return undefined
  const gap = describeGap(best.last, log?.state, await Mark.read(disk))
  return { ...best, loss: [best.loss, gap, ...doubts].join(' ') }
}

/** Nothing limits the loss: a state whose write-ahead file was emptied passes for an intact, older one. */
function describeGap(last: LogPosition, log: LogState | undefined, mark: MarkContent | undefined): string {
  const { batchNumber = 0, lastIndex = 0 } = log ?? {}
  const reach = lastIndex > last.index ? `The log had reached at least entry ${lastIndex}. ` : ''
  if (mark === undefined) return `${reach}The mark is lost, so nothing shows where the log ended.`
  const lost = mark.batchNumber - batchNumber
  if (lost <= 0) return `${reach}The mark shows no loss at the end of the log.`
  return `${reach}The mark shows that the log has lost its last ${lost} of ${mark.batchNumber} batches, each of which can have many writes.`
}

/** The log as its newest readable segment describes it. */
interface Remains {
  readonly extents: readonly Extent[]
  readonly state: LogState
}

/** Reads the segments' files directly, because the catalog or the mark may be what is lost. */
async function findRemains(disk: Disk): Promise<Remains | undefined> {
  for (const segment of segmentsIn(await disk.list()).sort((a, b) => b - a)) {
    if ((await disk.kindOf(segmentName(segment))) !== 'used') continue
    const remains = await orDamage(remainsIn(disk, segment))
    if (remains !== undefined && !(remains instanceof DamagedDataError)) return remains
  }
  return undefined
}

async function remainsIn(disk: Disk, segment: number): Promise<Remains | undefined> {
  const { path } = disk
  const recordOf = async (key: Uint8Array): Promise<Uint8Array | undefined> =>
    (await disk.readDatabase(segmentName(segment), { key })).at(0)?.[1]
  const state = await recordOf(STATE_KEY)
  if (state === undefined) return undefined
  if (segment === 0) return { state: stateIn(state, path), extents: [{ segment, firstIndex: 1 }] }
  const record = await recordOf(EXTENTS_KEY)
  // The chain of checksums reveals another log.
  const logId = Number(labelOf(record)?.logId)
  return { state: stateIn(state, path), extents: decodeExtents(record, { logId, path, segment }) }
}

async function* untilDamage(
  disk: Disk,
  log: Remains | undefined,
  after: LogPosition,
): AsyncGenerator<LogEntry[]> {
  if (log === undefined) return
  const records = new SegmentReader({
    extents: log.extents,
    databaseOf: () => undefined,
    load: (segment) => disk.readDatabase(segmentName(segment)),
  })
  try {
    yield* entriesOf(records, disk.path, { after, upTo: log.state.lastIndex })
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
  }
}

/** The lost part of the log may have named another state, so all that the node may have made count. Dated copies do not. */
async function candidatesOf(disk: Disk, named: string | undefined): Promise<string[]> {
  const states: string[] = []
  for (const name of await disk.list())
    if (stateNumberOf(name) > 0 && !name.endsWith('-sorting') && (await disk.kindOf(name)) !== 'foreign')
      states.push(name)
  const first = named ?? states.sort((a, b) => stateNumberOf(a) - stateNumberOf(b))[0]
  if (first === undefined) return []
  return [first, ...(await otherStates(disk, first)).filter((name) => states.includes(name))]
}
