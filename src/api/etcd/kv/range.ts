import type { Caller } from '../../../rpc/message-stream.ts'
import { status } from '../../../rpc/status.ts'
import { Writer } from '../../../wire/encoding/protobuf.ts'
import type { KeyEntry } from '../../../wire/types.ts'
import { EtcdError, errors } from '../errors.ts'
import type { RangeRequest } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import { drain, lengthOf, type Part, ReadJob } from '../read-job.ts'
import { type Cursor, decodePage, queryAfter, readPages } from './pages.ts'
import {
  sortAndLimit,
  isCounted,
  planOf,
  uint,
  type RangeParts,
  type RangePlan,
  type RangeRead,
} from './ranges.ts'
import { sortedRange } from './sorting.ts'
import { transcodeRange } from './transcoding.ts'

/** `KV.Range`. Resolves to the parts of a RangeResponse. */
export async function handleRange(job: ReadJob, request: RangeRequest): Promise<Part[]> {
  const plan = planOf(request)
  const current = isHistorical(request) ? await currentRevision(job, request) : 0
  const found = await rangeParts(job, request, plan, await startCursor(job.node, request, plan, job.caller))
  const [header, rest] = headerAndFooter(job.node, current, found, found.count)
  // The gateway converts the response as it streams, so the fields must be in order.
  return [header, ...found.parts, rest]
}

/**
 * Reads the entries of a range. A gRPC message starts with its length, so all pages are read before the first is
 * sent. Pages that exceed the budget are only measured, then read again as the client consumes them. This is safe
 * because a revision never changes.
 */
export async function rangeParts(
  job: ReadJob,
  request: RangeRequest,
  plan: RangePlan,
  start: Cursor,
): Promise<RangeParts> {
  if (plan.sort !== undefined) return sortedRange(job, request, plan, start)
  const parts: Part[] = []
  let rest: Cursor | undefined
  let [restBytes, revision, count, more] = [0, 0, 0, false]
  for await (const page of readPages(job, start, transcodeRange)) {
    const bytes = lengthOf(page.entries)
    if (rest === undefined && job.tryReserve(bytes)) parts.push(...page.entries)
    else {
      rest ??= page.cursor
      restBytes += bytes
    }
    // Only the first page has a count.
    count += isCounted(plan) ? page.count : page.length
    ;({ revision, more } = page)
  }
  if (rest !== undefined) parts.push({ length: restBytes, produce: () => entriesFrom(job, rest) })
  return { revision, parts, more, count }
}

async function* entriesFrom(job: ReadJob, cursor: Cursor): AsyncGenerator<Uint8Array> {
  const withoutCount = { ...cursor, query: { ...cursor.query, total: false } }
  for await (const { entries } of readPages(job, withoutCount, transcodeRange)) yield* entries
}

/**
 * `KV.RangeStream`: each page is one message, and the last one also carries the header and the remaining fields.
 *
 * @param send takes the parts of a RangeResponse, and resolves when there is room for the next
 */
export async function streamRange(
  node: EtcdNode,
  request: RangeRequest,
  caller: Caller,
  send: (response: readonly Uint8Array[]) => Promise<void>,
): Promise<void> {
  const plan = planOf(request)
  checkStreamable(request, plan)
  if (request.serializable) await node.whenReplayed()
  await ReadJob.run(node, caller, async (job) => {
    if (plan.sort !== undefined) {
      let message: Uint8Array[] = []
      for await (const bytes of drain(await handleRange(job, request))) {
        if (lengthOf(message) > node.budget.smallBytes) {
          await job.awaitClient(send(message))
          await job.pause()
          // The rest may have been read already, in which case the router would not see the caller again.
          await node.check(caller, { read: [plan.query], write: [] })
          message = []
        }
        message.push(bytes)
      }
      return job.awaitClient(send(message))
    }
    const current = isHistorical(request) ? await currentRevision(job, request) : 0
    let count = 0
    for await (const page of readPages(
      job,
      await startCursor(node, request, plan, job.caller),
      transcodeRange,
    )) {
      const { entries, isLast } = page
      count += isCounted(plan) ? page.count : page.length
      await job.awaitClient(
        send(isLast ? [...entries, ...headerAndFooter(node, current, page, count)] : entries),
      )
    }
  })
}

/** Streams only support key order. As in etcd, there is one exception: a sort target without a sort order. */
function checkStreamable(
  { sort_order: order, sort_target: target }: RangeRequest,
  { query }: RangePlan,
): void {
  const unsupported = (feature: string): EtcdError =>
    new EtcdError(status.UNIMPLEMENTED, `RangeStream does not support ${feature}`)
  if (order !== 0 && (order !== 1 || target !== 0)) throw unsupported('custom sort orders')
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = query
  if (minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0)
    throw unsupported('revision filters')
}

/** Reads an entire range into memory, in the requested order. */
export async function readEntireRange(
  node: EtcdNode,
  request: RangeRequest,
  caller: Caller,
): Promise<RangeRead<readonly KeyEntry[]>> {
  const plan = planOf(request)
  const all: KeyEntry[] = []
  let first: RangeRead<unknown> | undefined
  let isTruncated: boolean
  const start = await startCursor(node, request, plan, caller)
  const consistency = start.isStale ? 'stale' : 'linearizable'
  for (let range = start.query; ;) {
    const revision = first?.revision ?? start.revision
    const page = decodePage(await node.store.read({ keys: [], range, consistency, revision }, caller))
    first ??= page
    // No spread: there may be more entries than a call can take as arguments.
    for (const entry of page.entries) all.push(entry)
    isTruncated = page.more && page.length === range.limit
    if (!page.more || isTruncated || page.lastKey === undefined) break
    range = queryAfter(range, page)
  }
  const { entries, more } = sortAndLimit(plan, all)
  const { revision, count } = first
  const length = all.length
  return {
    revision,
    entries,
    length,
    lastKey: undefined,
    more: more || isTruncated,
    count: isCounted(plan) ? count : length,
  }
}

function isHistorical(request: RangeRequest): boolean {
  return uint(request.revision) > 0
}

/**
 * The revision for the header of a historical read. A node that lags forwards its reads, so its own revision will not
 * do. Call this first, so that the requested revision was still readable at the one in the header.
 */
async function currentRevision(
  { node, caller }: ReadJob,
  { key, serializable }: RangeRequest,
): Promise<number> {
  return serializable ? node.revision : node.clusterRevision(key, caller)
}

async function startCursor(
  node: EtcdNode,
  request: RangeRequest,
  { query }: RangePlan,
  caller: Caller,
): Promise<Cursor> {
  await checkRevision(node, request, caller)
  return {
    query,
    revision: uint(request.revision),
    isStale: request.serializable && node.mayReadLocally(caller),
  }
}

/** Rejects with EtcdError if the requested revision is compacted as far as etcd clients are concerned. */
export async function checkRevision(node: EtcdNode, request: RangeRequest, caller: Caller): Promise<void> {
  const revision = uint(request.revision)
  if (revision > 0 && !request.serializable) await node.checkReadable(revision, request.key, caller)
  else if (revision > 0 && revision < node.compactRevision) throw errors.compacted
}

/**
 * Encodes the RangeResponse fields that come before and after the entries.
 *
 * @param current the store's revision if the read is historical, or else 0
 */
function headerAndFooter(
  node: EtcdNode,
  current: number,
  { revision, more }: Pick<RangeRead<unknown>, 'revision' | 'more'>,
  count: number,
): [Uint8Array, Uint8Array] {
  const writer = new Writer(64)
  node.writeHeader(writer, Math.max(revision, current))
  const rest = new Writer(16)
  rest.optionalBool(3, more)
  rest.optionalUint(4, count)
  return [writer.finish(), rest.finish()]
}
