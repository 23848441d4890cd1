// What the other files of a directory reveal about a segment that is unexpected or cannot be opened.
import { StopError } from '../../common/errors.ts'
import { damaged } from '../disk-failure.ts'
import type { Disk } from '../disk.ts'
import { randomIncarnation } from '../identity.ts'
import { StartsFile } from '../starts-file.ts'
import { EXTENTS_KEY } from './log-records.ts'
import { Mark } from './mark.ts'
import { type Catalog, CATALOG_FILE, labelOf, segmentName, segmentsIn } from './segment-files.ts'

/**
 * Throws DamagedDataError if this log has written to a segment that the catalog does not name yet. Anything else with
 * such a name, like a dated copy, is not the log's.
 */
export async function assertCatalogIsCurrent(disk: Disk, catalog: Catalog | undefined): Promise<void> {
  for (const number of segmentsIn(await disk.list())) {
    const name = segmentName(number)
    if (number <= (catalog?.newest ?? 0) || (await disk.kindOf(name)) !== 'used') continue
    const rows = await disk.readDatabase(name, { key: EXTENTS_KEY }).catch((error: unknown) => {
      // If it is a segment after all, the log is behind its mark.
      if (error instanceof StopError) return []
      throw error
    })
    const label = labelOf(rows.at(0)?.[1])
    if (label?.segment === number && label.logId === (catalog?.logId ?? label.logId))
      throw damaged(`${disk.path}/${CATALOG_FILE} is missing, or older than ${name}`)
  }
}

/**
 * True if the newest segment, which cannot be opened, was only the spare. Otherwise it may have been the active one.
 *
 * @param lastBatch the last batch in the segment before it
 */
export async function wasNeverWritten(disk: Disk, segment: number, lastBatch: number): Promise<boolean> {
  if ((await disk.kindOf(segmentName(segment))) === 'used') return false
  const marked = (await Mark.read(disk))?.batchNumber
  const { own } = await StartsFile.open(disk, randomIncarnation)
  // A killed process leaves the mark at most one batch behind. After a power failure, an older mark proves nothing.
  const isMarkCurrent = marked === lastBatch || marked === lastBatch - 1
  return isMarkCurrent && own.every(({ logBatch }) => logBatch <= lastBatch)
}
