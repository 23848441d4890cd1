import type { Clock } from '../common/clock.ts'
import { PermissionDeniedError, ResourceExhaustedError, UnavailableError } from '../common/errors.ts'
import type { EtcdRange } from '../api/etcd/messages.ts'
import { keyAfter, prefixEnd } from '../wire/keys/range.ts'
import type { RecordedLease, RevisionRecord } from '../wire/recovery/revision-record.ts'
import type { KeyEntry } from '../wire/types.ts'
import { inBatches } from './batches.ts'
import { EtcdConnection } from './etcd-connection.ts'
import { keyEntryOf, type KeyValue, revisionsIn, type WatchResponse } from './etcd-events.ts'
import { BUFFERED_PAGES, type SourceAccess, type Head, type Source } from './source.ts'
import { readAhead } from '../common/read-ahead.ts'
import { keysThatFit } from '../client/keys/page-growth.ts'

/** etcd limits a page only by key count, so the limit starts small and adapts to the size of the previous page. */
const PAGE = Object.freeze({ initialKeys: 32, maxKeys: 10_000, bytes: 4 * 1024 * 1024 })
/** The maximum number of concurrent lease lookups. Each lease needs its own call. */
const LEASE_CONCURRENCY = 64
/** The interval between progress requests on a watch, in milliseconds. */
const PROGRESS_INTERVAL_MS = 250
/**
 * Older etcd releases may report progress ahead of the events, and may omit deletions from a watch that starts
 * exactly at the compacted revision.
 */
const EXACT_WATCH_SINCE = '3.5.17'

interface RangeResponse {
  readonly header: { readonly cluster_id: string; readonly revision: string }
  readonly kvs: readonly KeyValue[]
  readonly more: boolean
}

/**
 * An etcd cluster, read through the first member to respond. If that member fails, so does this source, and the next
 * one picks a member again.
 */
export class EtcdSource implements Source {
  readonly #members: readonly EtcdConnection[]
  readonly #range: EtcdRange
  readonly #clock: Clock
  readonly #pageBytes: number
  #chosen: Promise<EtcdConnection> | undefined

  /** Throws InvalidArgumentError if the certificates are unusable. */
  constructor(access: SourceAccess, prefix: Uint8Array, clock: Clock, bufferBytes = Infinity) {
    const unbounded = Uint8Array.of(0)
    this.#members = access.endpoints.map((address) => new EtcdConnection(address, access, clock))
    this.#range = { key: prefix.length > 0 ? prefix : unbounded, range_end: prefixEnd(prefix) ?? unbounded }
    this.#clock = clock
    this.#pageBytes = bufferBytes / BUFFERED_PAGES
  }

  async head(): Promise<Head> {
    return this.#headOf(await this.#member())
  }

  async isProtected(): Promise<boolean> {
    return (await this.#member()).requiresLogin()
  }

  async *entries(revision: number): AsyncIterable<KeyEntry> {
    for await (const page of readAhead(this.#pages(revision))) yield* page
  }

  async *#pages(revision: number): AsyncIterable<KeyEntry[]> {
    let { key } = this.#range
    for (let limit: number = PAGE.initialKeys; ;) {
      const { kvs, more } = await this.#page(key, revision, limit)
      yield kvs.map(keyEntryOf)
      if (!more) return
      key = keyAfter(kvs.at(-1)!.key)
      const bytes = kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0)
      const wanted = Math.ceil(kvs.length * Math.min(2, PAGE.bytes / bytes))
      limit = Math.min(wanted, PAGE.maxKeys, keysThatFit(this.#pageBytes, kvs))
    }
  }

  async *changesAfter(after: number): AsyncIterable<readonly RevisionRecord[]> {
    const member = await this.#member()
    const isExact = await hasExactWatch(member)
    const watch = await member.watch<WatchResponse>()
    try {
      watch.send({
        create_request: { ...this.#range, start_revision: isExact ? after + 1 : after, fragment: true },
      })
      let progress = after
      let requestedAt = this.#clock.now()
      const records = revisionsIn(watch.responses, after, (revision) => (progress = revision))
      for await (const batch of inBatches(records, after, () => progress, this.#clock)) {
        yield batch
        if (!isExact || this.#clock.now() - requestedAt < PROGRESS_INTERVAL_MS) continue
        watch.send({ progress_request: {} })
        requestedAt = this.#clock.now()
      }
    } finally {
      watch.cancel()
    }
  }

  async leases(ids: readonly bigint[]): Promise<RecordedLease[]> {
    const member = await this.#member()
    const leaseOf = async (id: bigint): Promise<RecordedLease> => {
      const { grantedTTL } = await member.unary<{ grantedTTL: string }>('Lease.LeaseTimeToLive', {
        ID: String(id),
      })
      return { id, ttlMs: Number(grantedTTL) * 1000, isOwn: false }
    }
    const leases: RecordedLease[] = []
    for (let i = 0; i < ids.length; i += LEASE_CONCURRENCY)
      leases.push(...(await Promise.all(ids.slice(i, i + LEASE_CONCURRENCY).map(leaseOf))))
    return leases.filter(({ ttlMs }) => ttlMs > 0)
  }

  close(): Promise<void> {
    for (const member of this.#members) member.close()
    return Promise.resolve()
  }

  #member(): Promise<EtcdConnection> {
    return (this.#chosen ??= this.#choose())
  }

  async #choose(): Promise<EtcdConnection> {
    try {
      const chosen = await Promise.any(this.#members.map((member) => this.#headOf(member).then(() => member)))
      for (const member of this.#members) if (member !== chosen) member.close()
      return chosen
    } catch (error) {
      // An explicit refusal is more informative than an unreachable member.
      const reasons = (error as AggregateError).errors as Error[]
      throw reasons.find((reason) => !(reason instanceof UnavailableError)) ?? reasons[0]!
    }
  }

  async #headOf(member: EtcdConnection): Promise<Head> {
    // Request a single key, because etcd counts every key in a range regardless of the limit.
    const { header } = await member.unary<RangeResponse>('KV.Range', {
      key: this.#range.key,
      count_only: true,
    })
    const clusterId = Buffer.alloc(8)
    clusterId.writeBigUInt64BE(BigInt(header.cluster_id))
    return { clusterId, ancestors: [], revision: Number(header.revision) }
  }

  async #page(key: Uint8Array, revision: number, limit: number): Promise<RangeResponse> {
    const member = await this.#member()
    try {
      return await member.unary('KV.Range', { ...this.#range, key, revision, limit }, 'bulk')
    } catch (error) {
      if (!(error instanceof ResourceExhaustedError) || limit === 1) throw error
      return this.#page(key, revision, Math.ceil(limit / 8))
    }
  }
}

async function hasExactWatch(member: EtcdConnection): Promise<boolean> {
  try {
    const { version } = await member.unary<{ version: string }>('Maintenance.Status', {})
    return version.localeCompare(EXACT_WATCH_SINCE, 'en', { numeric: true }) >= 0
  } catch (error) {
    // Some etcd releases reveal their version only to root.
    if (error instanceof PermissionDeniedError) return false
    throw error
  }
}
