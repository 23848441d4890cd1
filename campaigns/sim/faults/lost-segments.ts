import { decodeMeta, Prefix } from '../../../src/kv/layout.ts'
import { decodeChecked } from '../../../src/storage/checked-file.ts'
import { stateIn } from '../../../src/storage/log/log-records.ts'
import { segmentName, segmentsIn } from '../../../src/storage/log/segment-files.ts'
import type { SimulatedDisk } from '../engine/disk.ts'
import type { Fault, Undo } from './fault.ts'
import { stopErrorOf } from '../../../src/replica/driver.ts'
import type { Replica } from '../../../src/replica/replica.ts'

const [STATE, EXTENTS, META] = ['\0', '\0\0', String.fromCharCode(Prefix.Meta)]

/**
 * A log cleaner visits some of the machines, and deletes segments whose entries are all in the checkpoint. No node may
 * stop because of it, and a follower that needed those entries must still catch up.
 */
export const LOST_SEGMENTS: Fault = {
  name: 'lost-segments',
  weight: 3,
  minNodes: 1,
  durationMs: 500,
  apply(world, rng): Undo {
    const share = rng.pick([0.5, 1])
    // After a failed sync, it is open what a stopped node's disk will turn out to have.
    const visited = world.nodes.filter((node) => node.replica?.isStopping === false && rng.chance(share))
    const crashed = visited.filter((node) => {
      const crashes = rng.chance(0.4)
      const names = oldSegments(node.disk, crashes).filter(() => rng.chance(0.7))
      for (const name of names) node.disk.lose(name, rng.chance(0.5))
      if (names.length > 0 && crashes) return node.crash(rng.chance(0.5))
      if (rng.chance(0.6)) scrubLog(node.replica!)
      return false
    })
    return () => {
      for (const node of crashed) node.start()
    }
  },
}

/** The part of a scrub that a disk without files allows. It must find nothing else, whatever the log does meanwhile. */
function scrubLog(replica: Replica): void {
  replica
    .verifyLog(async () => {})
    .catch((error: unknown) => replica.isStopping || replica.fail(stopErrorOf(error)))
}

/** @param mayEndAtCheckpoint a running node reads the checkpoint's entry if it has to truncate the next one */
function oldSegments(disk: SimulatedDisk, mayEndAtCheckpoint: boolean): string[] {
  const present = segmentsIn(disk.databaseNames).sort((a, b) => a - b)
  const active = present.map((segment) => disk.rows(segmentName(segment))).findLast((rows) => rows.get(STATE))
  const record = active?.get(EXTENTS)
  if (record === undefined) return []
  const { extents } = decodeChecked(record) as { extents: [segment: number, firstIndex: number][] }
  const { stateDirectory } = stateIn(active!.get(STATE)!, '')
  const meta = disk.databaseNames.includes(stateDirectory) ? disk.rows(stateDirectory).get(META) : undefined
  const limit = meta === undefined ? 0 : decodeMeta(meta).applied.index + Number(mayEndAtCheckpoint)
  const needed = extents
    .filter((_, at) => (extents[at + 1]?.[1] ?? Infinity) > limit)
    .map(([segment]) => segment)
  const isOld = (segment: number): boolean =>
    extents.some(([each]) => each === segment) && !needed.includes(segment)
  return present.filter(isOld).map(segmentName)
}
