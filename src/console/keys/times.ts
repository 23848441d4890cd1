import type { StateMachine } from '../../kv/types.ts'
import { isApproximate, spanOf } from '../../wire/keys/times.ts'
import type { ChangePeriod, MissingPeriod, Time, Times } from './types.ts'

/** The revision of a store before its first write. */
const EMPTY_REVISION = 1

export function timesOf(machine: StateMachine, revisions: readonly number[]): Times {
  const { spans } = machine.readTimes({ revisions })
  const times: Record<number, Time> = {}
  for (const revision of revisions) {
    const span = spanOf(spans, revision)
    if (span)
      times[revision] = { ms: span.earliestMs, latestMs: isApproximate(span) ? span.latestMs : undefined }
  }
  return times
}

/** The revisions that may have been written at or after a time or, without one, all that are retained. */
export function periodSince(machine: StateMachine, atMs: number | undefined): ChangePeriod | MissingPeriod {
  const { revision: until, compactedRevision } = machine
  if (atMs === undefined) return { from: Math.max(EMPTY_REVISION, compactedRevision) + 1, until }
  const { point, earliestMs, spans } = machine.readTimes({ revisions: [EMPTY_REVISION + 1], atMs })
  // If even the first write has a time, the store was empty before all known times.
  const before =
    point?.revisionBefore ?? (spans.length > 0 || until === EMPTY_REVISION ? EMPTY_REVISION : undefined)
  if (before === undefined) return { missing: 'unknown', earliestMs }
  if (before < compactedRevision) return { missing: 'compacted', earliestMs }
  return {
    from: before + 1,
    until,
    isApproximate: point?.isApproximate,
    isAmbiguous: point?.isAmbiguous,
    ...(point && point.revision > before && { lastUncertain: point.revision }),
  }
}
