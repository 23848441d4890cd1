import type { Clock } from '../clock.ts'
import { EMPTY_RECORD, type RevisionRecord, revisionRecord } from '../wire/revision-record.ts'
import { BATCH_BYTES } from './source.ts'

/** How long changes are collected for one batch, in milliseconds. */
const GATHER_MS = 50

/**
 * Groups the revisions after `after` into batches for `Source.changesAfter`. Reads at most one batch ahead.
 *
 * @param progress returns a revision up to which `records` has yielded all changes
 */
export async function* inBatches(
  records: AsyncIterable<RevisionRecord>,
  after: number,
  progress: () => number,
  clock: Clock,
): AsyncIterable<readonly RevisionRecord[]> {
  const gathered: RevisionRecord[] = []
  let bytes = 0
  let isOver = false
  let taken = (): void => {}
  const gather = async (): Promise<void> => {
    for await (const record of records) {
      gathered.push(record)
      bytes += revisionRecord.sizeOf(record)
      if (bytes >= BATCH_BYTES) await new Promise<void>((resolve) => (taken = resolve))
    }
  }
  const ended = gather().finally(() => (isOver = true))
  // The error is rethrown below, once the changes that preceded it have been yielded.
  ended.catch(() => {})
  for (let last = after; !isOver || gathered.length > 0;) {
    if (bytes < BATCH_BYTES) await new Promise<void>((resolve) => clock.after(GATHER_MS, resolve))
    const batch = gathered.splice(0)
    last = batch.at(-1)?.revision ?? last
    if (progress() > last) batch.push({ ...EMPTY_RECORD, revision: (last = progress()) })
    bytes = 0
    taken()
    yield batch
  }
  await ended
}
