import { readFileSync } from 'node:fs'
import { BalsaClient, clusterOf } from '../client/client.ts'
import type { Login } from '../client/credentials.ts'
import type { Change, Entry } from '../client/results.ts'
import type { Clock } from '../clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { InvalidArgumentError } from '../errors.ts'
import { MAX_REQUEST_ITEMS } from '../wire/reads.ts'
import {
  EMPTY_RECORD,
  type RecordedChange,
  type RecordedLease,
  type RevisionRecord,
  revisionRecord,
} from '../wire/revision-record.ts'
import type { KeyEntry } from '../wire/types.ts'
import { BATCH_BYTES, type Head, type Source } from './source.ts'

/** Changes are gathered for this long, in milliseconds. */
const GATHER_MS = 50

/** Another Balsa cluster, read like any client does. So it may run an older release, and the right to read the prefix is enough. */
export class BalsaSource implements Source {
  readonly #client: BalsaClient
  readonly #range: { readonly prefix: Uint8Array }
  readonly #clock: Clock

  /** Throws InvalidArgumentError if the endpoints or this node's credentials are unusable. */
  constructor(endpoints: string, prefix: Uint8Array, config: NodeConfig, clock: Clock) {
    const { followTlsCa: ca, followTlsCert: cert, followTlsKey: key } = config
    const tls = (ca ?? cert ?? key) === undefined ? undefined : { ca, cert, key }
    this.#client = new BalsaClient({ endpoints: endpoints.split(','), tls, login: loginOf(config) })
    this.#range = { prefix }
    this.#clock = clock
  }

  async head(): Promise<Head> {
    const scan = this.#client.keys(this.#range, { limit: 1 })
    await scan[Symbol.asyncIterator]().next()
    // Old releases began at revision 0.
    return { ...clusterOf(this.#client), revision: scan.revision ?? 1 }
  }

  async *entries(revision: number): AsyncIterable<KeyEntry> {
    for await (const entry of this.#client.scan(this.#range, { revision })) yield keyEntryOf(entry)
  }

  async *changesAfter(after: number): AsyncIterable<readonly RevisionRecord[]> {
    const watch = this.#client.watch(this.#range, { fromRevision: after + 1 })
    const gathered: RevisionRecord[] = []
    let bytes = 0
    let isOver = false
    let taken = (): void => {}
    const gather = async (): Promise<void> => {
      for await (const changes of watch.byRevision()) {
        const record = { ...EMPTY_RECORD, revision: changes[0]!.revision, changes: changes.map(recordedOf) }
        gathered.push(record)
        bytes += revisionRecord.sizeOf(record)
        if (bytes >= BATCH_BYTES) await new Promise<void>((resolve) => (taken = resolve))
      }
    }
    const ended = gather().finally(() => (isOver = true))
    // Its error is thrown below, after the changes that came before it.
    ended.catch(() => {})
    try {
      for (let last = after; !isOver || gathered.length > 0;) {
        if (bytes < BATCH_BYTES) await new Promise<void>((resolve) => this.#clock.after(GATHER_MS, resolve))
        const batch = gathered.splice(0)
        last = batch.at(-1)?.revision ?? last
        if (!watch.isOver && watch.revision > last)
          batch.push({ ...EMPTY_RECORD, revision: (last = watch.revision) })
        bytes = 0
        taken()
        yield batch
      }
      await ended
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
    return found
  }

  close(): Promise<void> {
    return this.#client.close()
  }
}

function loginOf({ followUser: user, followPasswordFile: file }: NodeConfig): Login | undefined {
  if (user === undefined && file === undefined) return undefined
  if (user === undefined || file === undefined)
    throw new InvalidArgumentError(
      'start the nodes with both --follow-user and --follow-password-file, or neither',
    )
  try {
    return { user, password: readFileSync(file, 'utf8').replace(/\r?\n$/, '') }
  } catch (cause) {
    throw new InvalidArgumentError(`--follow-password-file cannot be read: ${(cause as Error).message}`, {
      cause,
    })
  }
}

function keyEntryOf({ key, value, createRevision, modRevision, version, lease }: Entry): KeyEntry {
  return { key, value, createRevision, modRevision, version, lease: BigInt(lease ?? 0) }
}

function recordedOf({ key, entry }: Change): RecordedChange {
  return entry ? keyEntryOf(entry) : { key, value: undefined, createRevision: 0, version: 0, lease: 0n }
}
