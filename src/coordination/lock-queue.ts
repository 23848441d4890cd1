import { isSharedValue, SHARED_VALUE } from '../wire/keys/shared-lock.ts'

/** The number of keys, or revisions, covered by a waiter's first read. */
const FIRST_SPAN = 8

/** A reader's next read covers this many keys if the node cannot omit readers, because it then has to see them all. */
const UNFILTERED_SPAN = 1000

/** A waiter reads this many keys each time that one of them leaves. */
export const MAX_PERMITS = 1000

/** The number of permits depends only on this many bytes of a value. */
export const MAX_PERMITS_BYTES = 32

export type LockMode = 'exclusive' | 'shared'

/** The mode and the number of permits that a waiter requests. */
export interface Claim {
  readonly permits: number
  readonly mode?: LockMode | undefined
}

/** The keys of a queue that were created in a span of revisions. */
export interface QueueQuery {
  /** 0: no lower bound. */
  readonly minCreateRevision: number
  readonly maxCreateRevision: number
  /** The maximum number of keys; 0: all. */
  readonly limit: number
  /** Allows a node to leave out the readers that were created before `maxCreateRevision`. */
  readonly omitsReaders?: boolean | undefined
}

/** The keys that a query found, all at one revision. */
export interface QueuePage<Entry> {
  readonly entries: readonly Entry[]
  readonly revision: number
}

/**
 * Finds a waiter's own entry in a lock or election queue, and the entries just ahead of it, without fetching the whole
 * queue. Keys are ordered by lease, not by age, so a waiter with many others ahead of it reads increasingly long
 * spans of revisions before its own.
 *
 * @param token the revision that created the waiter's entry
 * @param isWaiter false for other keys under the same prefix
 * @returns as of `revision`: the entries that `token` created, and up to `permits` older ones that are in its way, nearest first
 */
export async function findNeighbors<
  Entry extends { readonly createRevision: number; readonly value: Uint8Array },
>(
  token: number,
  read: (query: QueueQuery) => Promise<QueuePage<Entry>>,
  isWaiter: (entry: Entry) => boolean,
  claim: Claim = { permits: 1 },
): Promise<{ own: Entry[]; ahead: Entry[]; revision: number }> {
  const count = claim.permits
  const filter = { maxCreateRevision: token, ...(claim.mode === 'shared' && { omitsReaders: true }) }
  let query: QueueQuery = { ...filter, minCreateRevision: 0, limit: FIRST_SPAN + count - 1 }
  for (let span = FIRST_SPAN; ; span *= 8) {
    const { entries, revision } = await read(query)
    const waiters = entries.filter(isWaiter).sort((a, b) => a.createRevision - b.createRevision)
    const ahead = waiters
      .filter((entry) => entry.createRevision < token && isInTheWay(entry, claim))
      .slice(-count)
      .reverse()
    const isTruncated = query.limit > 0 && entries.length >= query.limit
    if (!isTruncated && (ahead.length === count || query.minCreateRevision === 0))
      return { own: waiters.filter(({ createRevision }) => createRevision === token), ahead, revision }
    const isUnfiltered = waiters.some((entry) => entry.createRevision < token && !isInTheWay(entry, claim))
    if (isUnfiltered && query.limit === FIRST_SPAN) query = { ...query, limit: UNFILTERED_SPAN }
    else query = { ...filter, minCreateRevision: Math.max(0, token - span), limit: 0 }
  }
}

/** The value of a waiter's key, which states its claim. A plain lock's is empty, as in etcd. */
export function claimValue({ mode, permits }: Claim): string {
  if (mode === 'shared') return SHARED_VALUE
  return permits === 1 ? '' : `permits=${permits}`
}

/** The permits in a `claimValue`. Any other value belongs to a plain lock or an election. */
export function permitsIn(value: Uint8Array): number {
  return Number(
    /^permits=([1-9]\d*)$/.exec(String.fromCharCode(...value.subarray(0, MAX_PERMITS_BYTES)))?.[1] ?? 1,
  )
}

/** Readers ignore each other. */
function isInTheWay({ value }: { readonly value: Uint8Array }, { mode }: Claim): boolean {
  return mode !== 'shared' || !isSharedValue(value)
}

/** A waiter never passes one that states another number of permits, which may expect to be alone. */
export function isTurn(ahead: readonly { readonly value: Uint8Array }[], claim: Claim): boolean {
  const others = ahead.filter((entry) => isInTheWay(entry, claim))
  return others.length < claim.permits && others.every(({ value }) => permitsIn(value) === claim.permits)
}

export const SHARED_WITH_PERMITS = 'a shared lock has any number of holders: omit the mode or the permits'

/** The error message for a caller whose number of permits differs from the holders'. */
export function permitsMismatch(name: string, held: number, wanted: number): string {
  return (
    `lock ${JSON.stringify(name)} is held with permits: ${held}, but this call has ${wanted}; ` +
    'all its users must pass the same number'
  )
}
