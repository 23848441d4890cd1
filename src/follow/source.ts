import type { TlsOptions } from '../client/credentials.ts'
import type { RecordedLease, RevisionRecord } from '../wire/revision-record.ts'
import type { ClusterIds, KeyEntry } from '../wire/types.ts'

/** The addresses of a source, and this node's credentials for it. */
export interface Access {
  readonly endpoints: readonly string[]
  readonly tls: TlsOptions | undefined
  readonly login: { readonly user: string; readonly password: string } | undefined
}

/** A cluster and its newest revision. */
export interface Head extends ClusterIds {
  readonly revision: number
}

/** The keys with one prefix in a store that a standby follows. Reads of history that is gone fail with CompactedError. */
export interface Source {
  head(): Promise<Head>
  /** All keys as of a revision, in order. */
  entries(revision: number): AsyncIterable<KeyEntry>
  /**
   * The whole revisions after one, in batches of about BATCH_BYTES at most, with their leases if the source records those.
   * A record without changes says that there were none up to its revision. Yields empty batches while nothing happens. A source
   * without an identity must fail when its connection breaks, so that it is verified again.
   */
  changesAfter(revision: number): AsyncIterable<readonly RevisionRecord[]>
  /** The leases among these that have not ended. */
  leases(ids: readonly bigint[]): Promise<RecordedLease[]>
  /** Fails all calls that are under way. */
  close(): Promise<void>
}

/** The size at which a batch is full. Each becomes one entry of the standby's log. */
export const BATCH_BYTES = 512 * 1024
