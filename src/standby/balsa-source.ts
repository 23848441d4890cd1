import { type BalsaClient, clusterOf, depsOf } from '../client/client.ts'
import type { Entry } from '../client/calls/results.ts'
import type { Watch } from '../client/watches/watch.ts'
import type { Clock } from '../common/clock.ts'
import { type RestoredError, UnavailableError } from '../common/errors.ts'
import { MAX_REQUEST_ITEMS } from '../wire/keys/reads.ts'
import {
  EMPTY_RECORD,
  type RecordedChange,
  type RecordedLease,
  type RevisionRecord,
} from '../wire/recovery/revision-record.ts'
import type { KeyEntry } from '../wire/types.ts'
import type { WatchEvent } from '../wire/keys/watch.ts'
import { inBatches } from './batches.ts'
import { BUFFERED_PAGES, type Head, type Source } from './source.ts'
import { queryTimes, type TimedEntry } from '../client/keys/times.ts'
import { spanOf, type TimeSpan } from '../wire/keys/times.ts'
import { growingPages } from '../client/keys/page-growth.ts'

/**
 * Another Balsa cluster, read through the ordinary client. Read permission on the prefix is therefore enough.
 */
export class BalsaSource implements Source {
  readonly quotas: Source['quotas']
  readonly #client: BalsaClient
  readonly #range: { readonly prefix: Uint8Array }
  readonly #clock: Clock
  readonly #bufferBytes: number
  readonly #hasCredentials: boolean
  /** Set once the client has moved to a successor, which dates the revisions that it lacks by its own start. */
  #restored: RestoredError | undefined

  /** Takes ownership of the client: `close` closes it. */
  constructor(
    client: BalsaClient,
    prefix: Uint8Array,
    clock: Clock,
    quotas?: Source['quotas'],
    bufferBytes = Infinity,
    hasCredentials = false,
  ) {
    this.#hasCredentials = hasCredentials
    this.#bufferBytes = bufferBytes
    this.quotas = quotas
    this.#client = client
    this.#range = { prefix }
    this.#clock = clock
    depsOf(client).cluster.onRestored((reason) => (this.#restored = reason))
  }

  /** Throws if a response may come from a successor of the cluster that the standby has verified. */
  #verified<Response>(response: Response): Response {
    if (this.#restored !== undefined) throw this.#restored
    return response
  }

  async head(): Promise<Head> {
    const scan = this.#client.keys(this.#range, { limit: 1 })
    await scan[Symbol.asyncIterator]().next()
    // An empty store is still at revision 0 if an early release created it.
    return { ...clusterOf(this.#client), revision: scan.revision ?? 1 }
  }

  async isProtected(): Promise<boolean> {
    return this.#hasCredentials && (await this.#client.accessControl({ own: true })).enabled
  }

  async *entries(revision: number): AsyncIterable<KeyEntry> {
    const options = { revision, ...growingPages(this.#clock, undefined, this.#bufferBytes / BUFFERED_PAGES) }
    for await (const entry of this.#client.scan(this.#range, options)) yield keyEntryOf(this.#verified(entry))
  }

  async *changesAfter(after: number): AsyncIterable<readonly RevisionRecord[]> {
    const watch = this.#client.watch(this.#range, { fromRevision: after + 1, times: true })
    watch.maxBufferedBytes = this.#bufferBytes
    // Without an identity, the client would resume on any cluster with the same name, and that cluster would go
    // unverified.
    if (clusterOf(this.#client).identity === undefined) closeOnDisconnect(watch)
    try {
      yield* inBatches(recordsOf(watch), after, () => (watch.isOver ? after : watch.revision), this.#clock)
    } finally {
      watch.close()
    }
  }

  async leases(ids: readonly bigint[]): Promise<RecordedLease[]> {
    const found: RecordedLease[] = []
    for (let i = 0; i < ids.length; i += MAX_REQUEST_ITEMS) {
      const leases = await this.#client.leases({ ids: ids.slice(i, i + MAX_REQUEST_ITEMS).map(String) })
      for (const { id, ttlMs } of leases) found.push({ id: BigInt(id), ttlMs, isOwn: false })
    }
    return this.#verified(found)
  }

  async times(fromRevision: number): Promise<readonly TimeSpan[]> {
    const { spans } = await queryTimes(depsOf(this.#client).requests, { revisions: [], fromRevision })
    return this.#verified(spans)
  }

  close(): Promise<void> {
    return this.#client.close()
  }
}

function closeOnDisconnect(watch: Watch): void {
  let wasConnected = false
  watch.connectionChanged = () => {
    if (wasConnected && !watch.connected) watch.finish(new UnavailableError('lost connection to the source'))
    wasConnected = watch.connected
  }
}

async function* recordsOf(watch: Watch): AsyncIterable<RevisionRecord> {
  for await (const events of watch.revisions((event) => event)) {
    const leases = new Map(events.flatMap(({ lease }) => (lease ? [[lease.id, lease]] : [])))
    const { modRevision: revision, spans = [] }: TimedEntry = events[0]!.entry
    yield {
      ...EMPTY_RECORD,
      revision,
      span: spanOf(spans, revision),
      changes: events.map(recordedChangeOf),
      leases: [...leases.values()],
    }
  }
}

function keyEntryOf({ key, value, createRevision, modRevision, version, lease }: Entry): KeyEntry {
  return { key, value, createRevision, modRevision, version, lease: BigInt(lease ?? 0) }
}

function recordedChangeOf({ entry }: WatchEvent): RecordedChange {
  return entry.version > 0 ? entry : { ...entry, value: undefined }
}
