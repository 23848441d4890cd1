import type { Clock, Timer } from '../../common/clock.ts'
import { CompactedError, InvalidArgumentError, TimeoutError } from '../../common/errors.ts'
import { type KeyRange, WHOLE_RANGE } from '../../wire/keys/range.ts'
import type { ReadResult } from '../../wire/keys/reads.ts'
import {
  type CallOptions,
  checkCount,
  checkOptions,
  checkTimeout,
  type Instant,
  signalOf,
} from '../calls/arguments.ts'
import { CompositeCall } from '../calls/composite-call.ts'
import type { ClientDeps } from '../deps.ts'
import { type Listing, listingOf } from '../calls/listing.ts'
import { resultOf } from '../calls/promise.ts'
import type { Requests } from '../calls/requests.ts'
import type { Change } from '../calls/results.ts'
import { keyRange, type Range, rangeToRead } from '../keys/scan.ts'
import { paced } from '../calls/pacing.ts'
import { checkInstant, queryTimes, TimesCall } from '../keys/times.ts'
import { MIN_SILENCE_MS, type Watch } from './watch.ts'

/** Either `since` or `fromRevision` is required. */
export interface ChangesOptions extends CallOptions {
  /** Start with the first change that may have been made at or after this time. */
  readonly since?: Instant | undefined
  /** The first revision to include. */
  readonly fromRevision?: number | undefined
  /** End with the last change that was certainly made before this time. */
  readonly until?: Instant | undefined
  /** The last revision to include. Default: the latest when the loop starts. */
  readonly toRevision?: number | undefined
}

const OPTIONS = new Set<string>([
  ...([
    'since',
    'fromRevision',
    'until',
    'toRevision',
    'timeoutMs',
    'signal',
    'failFast',
  ] satisfies (keyof ChangesOptions)[]),
])

/** The revision of a store that has never been written to. */
const EMPTY_REVISION = 1

interface Query {
  /** Relative to the namespace. */
  readonly range: KeyRange
  readonly sinceMs: number | undefined
  readonly untilMs: number | undefined
  readonly fromRevision: number | undefined
  readonly toRevision: number | undefined
  readonly timeoutMs: number | undefined
  readonly signal: AbortSignal | undefined
  readonly failFast: boolean | undefined
}

/** @internal See `BalsaClient.changes`. */
export function changesOf(deps: ClientDeps, range: Range, options: ChangesOptions): Listing<Change> {
  const query = resultOf('changes', () => checkQuery(deps, range, options))
  return listingOf(() => new CompositeCall('changes').iterate(readChanges(deps, query)))
}

function checkQuery(deps: ClientDeps, range: Range, options: ChangesOptions): Query {
  const { since, until, fromRevision, toRevision, timeoutMs } = checkOptions(options, OPTIONS) ?? {}
  const query: Query = {
    range: keyRange(rangeToRead(range, deps.namespace.limits), deps.namespace.limits),
    sinceMs: since === undefined ? undefined : checkInstant('since', since),
    untilMs: until === undefined ? undefined : checkInstant('until', until),
    fromRevision: fromRevision === undefined ? undefined : checkCount('fromRevision', fromRevision),
    toRevision: toRevision === undefined ? undefined : checkCount('toRevision', toRevision),
    timeoutMs: timeoutMs === undefined || timeoutMs === null ? undefined : checkTimeout(timeoutMs),
    signal: signalOf(options),
    failFast: options?.failFast,
  }
  if ((since === undefined) === (fromRevision === undefined))
    throw new InvalidArgumentError('specify either since or fromRevision')
  if (until !== undefined && toRevision !== undefined)
    throw new InvalidArgumentError('until and toRevision cannot be combined')
  const { sinceMs = -Infinity, untilMs = Infinity } = query
  if (sinceMs > untilMs)
    throw new InvalidArgumentError(
      `the start, ${new Date(sinceMs).toISOString()}, is after the end, ${new Date(untilMs).toISOString()}`,
    )
  if (fromRevision && toRevision && fromRevision > toRevision)
    throw new InvalidArgumentError(`the first revision, ${fromRevision}, is after the last, ${toRevision}`)
  return query
}

async function* readChanges(deps: ClientDeps, query: Query): AsyncGenerator<Change> {
  const { range, signal, timeoutMs = deps.timeoutMs } = query
  const { first, last } = await revisionsOf(deps, query)
  if (first > last) return
  const options = { fromRevision: first, previous: true, times: true, timeoutMs: MIN_SILENCE_MS, signal }
  const watch = deps.watches.open(deps.namespace, range, options)
  // The watch needs time to give up on a silent node before the others can be blamed.
  for await (const changes of upTo(watch, last, deps.runtime.clock, MIN_SILENCE_MS + timeoutMs)) {
    for (const change of changes) {
      deps.requests.assertActive(signal)
      yield change
    }
  }
  // An abort ends a watch without an error, which would pass for the end of the changes.
  deps.requests.assertActive(signal)
}

/** Ends a watch at a revision, or fails it after `silenceMs` of waiting for a response. */
async function* upTo(
  watch: Watch,
  last: number,
  clock: Clock,
  silenceMs: number,
): AsyncGenerator<readonly Change[]> {
  /** Undefined while the caller is busy, because the watch may then be paused. */
  let timer: Timer | undefined
  const setWaiting = (isWaiting: boolean): void => {
    timer?.cancel()
    timer = isWaiting
      ? clock.after(silenceMs, () =>
          watch.finish(new TimeoutError(`no node has responded for ${silenceMs} ms`)),
        )
      : undefined
  }
  watch.progressed = (revision) => {
    if (revision >= last) watch.finish()
    else if (timer !== undefined) setWaiting(true)
  }
  try {
    setWaiting(true)
    for await (const changes of watch.byRevision()) {
      if (changes[0]!.revision > last) return
      setWaiting(false)
      yield changes
      setWaiting(true)
    }
  } finally {
    setWaiting(false)
  }
}

async function revisionsOf(
  { namespace, requests }: ClientDeps,
  query: Query,
): Promise<{ first: number; last: number }> {
  const { sinceMs, untilMs, fromRevision, toRevision } = query
  const call = new TimesCall(requests, query)
  // Reading one key of the range also checks the permission for all of it, even if there turn out to be no changes.
  const probe = { ...WHOLE_RANGE, ...namespace.range(query.range), limit: 1, keysOnly: true }
  // In a burst, the watches of the earlier calls use up a rate limit ahead of this read.
  const options = query.timeoutMs === undefined ? paced(call.nextOptions()) : call.nextOptions()
  const { revision: current } = await new Promise<ReadResult>((resolve, reject) =>
    requests.read('changes', [], probe, options, resolve, reject),
  )
  // A caller that has seen everything continues with the next revision.
  if ((toRevision ?? 0) > current || (fromRevision ?? 0) > current + 1) {
    const message = `revision ${toRevision ?? fromRevision} is in the future: the current revision is ${current}`
    throw new InvalidArgumentError(message, { reason: 'FUTURE_REVISION' })
  }
  const lastBefore = async (atMs: number): Promise<number> => {
    try {
      return (await call.pointAt(atMs)).revisionBefore
    } catch (error) {
      if (error instanceof CompactedError && (await isHistoryComplete(requests, call, current)))
        return EMPTY_REVISION
      throw error
    }
  }
  return {
    first: Math.max(EMPTY_REVISION + 1, fromRevision ?? (await lastBefore(sinceMs!)) + 1),
    last: untilMs === undefined ? (toRevision ?? current) : Math.min(current, await lastBefore(untilMs)),
  }
}

/** True if the store's very first change is retained and has a time. Nothing happened before the known times then. */
async function isHistoryComplete(requests: Requests, call: TimesCall, current: number): Promise<boolean> {
  if (current === EMPTY_REVISION) return true
  const { spans, compactedRevision } = await queryTimes(
    requests,
    { revisions: [EMPTY_REVISION + 1] },
    call.nextOptions(),
  )
  return spans.length > 0 && compactedRevision <= EMPTY_REVISION
}
