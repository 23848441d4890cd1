import type { Clock } from '../common/clock.ts'
import { EMPTY_RECORD, type RevisionRecord, revisionRecord } from '../wire/recovery/revision-record.ts'
import { BATCH_BYTES } from './source.ts'

/** How long changes are collected for a batch that is not full, in milliseconds. */
const BATCH_WINDOW_MS = 50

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
  const pending: RevisionRecord[] = []
  let bytes = 0
  let isDone = false
  let resume = (): void => {}
  let endWait = (): void => {}
  const collect = async (): Promise<void> => {
    for await (const record of records) {
      pending.push(record)
      bytes += revisionRecord.sizeOf(record)
      if (bytes < BATCH_BYTES) continue
      endWait()
      await new Promise<void>((resolve) => (resume = resolve))
    }
  }
  const collection = collect().finally(() => (isDone = true))
  // The error is rethrown below, once the changes that preceded it have been yielded.
  collection.catch(() => {})
  for (let last = after; !isDone || pending.length > 0;) {
    if (bytes < BATCH_BYTES) {
      const timer = clock.after(BATCH_WINDOW_MS, () => endWait())
      await new Promise<void>((resolve) => (endWait = resolve))
      timer.cancel()
    }
    const batch = pending.splice(0)
    last = batch.at(-1)?.revision ?? last
    if (progress() > last) batch.push({ ...EMPTY_RECORD, revision: (last = progress()) })
    bytes = 0
    resume()
    yield batch
  }
  await collection
}
