import type { TlsOptions } from '../client/access/credentials.ts'
import type { Quota } from '../wire/access/limits.ts'
import type { RecordedLease, RevisionRecord } from '../wire/recovery/revision-record.ts'
import type { ClusterIds, KeyEntry } from '../wire/types.ts'
import type { TimeSpan } from '../wire/keys/times.ts'

/** A source's addresses, and this node's credentials for it. */
export interface SourceAccess {
  readonly endpoints: readonly string[]
  readonly tls: TlsOptions | undefined
  readonly login: { readonly user: string; readonly password: string } | undefined
}

/** A cluster's ids and latest revision. */
export interface Head extends ClusterIds {
  readonly revision: number
}

/**
 * The keys under one prefix in the store that a standby follows. Reads of compacted history fail with CompactedError.
 */
export interface Source {
  head(): Promise<Head>
  /** True if the source has access control. It may be false if this node has no credentials, because reads then fail. */
  isProtected(): Promise<boolean>
  /** All keys as of a revision, in order. */
  entries(revision: number): AsyncIterable<KeyEntry>
  /**
   * Yields the complete revisions after `revision`, in batches of up to about BATCH_BYTES, with their leases and
   * spans if the source records them. A record without changes means that there were none up to its revision. Yields
   * empty batches while the source is idle. A source without an identity must fail when its connection breaks, so that
   * it is verified again.
   */
  changesAfter(revision: number): AsyncIterable<readonly RevisionRecord[]>
  /** Returns those of the given leases that have not ended. */
  leases(ids: readonly bigint[]): Promise<RecordedLease[]>
  /** Returns a page of the table of times, from the span with this revision on. Undefined if the source has no such concept. */
  times?(fromRevision: number): Promise<readonly TimeSpan[]>
  /** The quotas that this node's credentials may see. Undefined if the source has no such concept. */
  readonly quotas?: (() => Promise<readonly Quota[]>) | undefined
  /** Fails all calls in flight. */
  close(): Promise<void>
}

/** The size at which a batch is full. Each batch becomes one entry in the standby's log. */
export const BATCH_BYTES = 512 * 1024

/** A source's buffer holds the current page and the next one, which exists twice while its frames are joined. */
export const BUFFERED_PAGES = 3
