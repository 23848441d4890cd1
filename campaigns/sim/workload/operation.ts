import type { BalsaClient } from '../../../src/client/client.ts'
import type { Entry } from '../../../src/client/calls/results.ts'
import { BalsaError } from '../../../src/common/errors.ts'

export type Condition =
  { readonly value: string } | { readonly modRevision: number } | { readonly absent: true }

export interface KeyCondition {
  readonly key: string
  readonly expected: Condition
}

/** Keys with this prefix are left out of the history. The clients that write them check their own results. */
export const UNTRACKED_PREFIX = 'apart '

/** A client's request. Values are unique within a run. */
export type ClientRequest =
  | {
      readonly type: 'put'
      readonly key: string
      readonly value: string
      readonly fast?: boolean
      /** The response omits the previous value. */
      readonly withoutPrevious?: boolean
    }
  | { readonly type: 'putMany'; readonly puts: readonly [string, string][]; readonly fast?: boolean }
  | { readonly type: 'delete'; readonly key: string; readonly fast?: boolean }
  | { readonly type: 'cas'; readonly key: string; readonly expected: Condition; readonly value: string }
  | { readonly type: 'compact'; readonly revision: number }
  | {
      readonly type: 'get'
      readonly keys: readonly string[]
      readonly stale: boolean
      /** Allows a lease read, which gives the same guarantees as a quorum round. */
      readonly underLease?: boolean
      /** The revision to read at. Default: the latest. */
      readonly revision?: number
    }
  /** If the condition holds for the key, puts it and deletes all keys with the prefix. Otherwise, reads the key. */
  | {
      readonly type: 'transaction'
      readonly key: string
      readonly expected: Condition
      readonly value: string
      /** Further conditions, all of which must hold too. */
      readonly also?: readonly KeyCondition[] | undefined
      /** Without it, the put is the only step. */
      readonly prefix?: string
    }
  /** Reads all keys with a prefix, in small pages. */
  | {
      readonly type: 'scan'
      readonly prefix: string
      readonly pageSize: number
      readonly underLease?: boolean
    }

/** The response that a client received. */
export interface ClientResponse {
  /** The store's revision after a write, or at the time of a read. */
  readonly revision: number
  readonly succeeded?: boolean
  /** For a read: the entries in the order of its keys, with undefined for a missing key. */
  readonly entries?: readonly (ObservedEntry | undefined)[]
  /** For a transaction: the keys that it deleted. */
  readonly deleted?: readonly string[]
  /** For a scan: the keys of the entries. For a transaction: the keys that remain in the deleted range. */
  readonly keys?: readonly string[]
  /** For a failed comparison: the current entry. */
  readonly current?: ObservedEntry | undefined
  /** For a put, a delete or a successful comparison: the previous entry. */
  readonly previous?: ObservedEntry | undefined
}

/** An entry as observed by a client. */
export interface ObservedEntry {
  readonly value: string
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
}

/** `failed` means that it definitely had no effect; `unknown` means that it may have. */
export type Outcome =
  | { readonly type: 'ok'; readonly response: ClientResponse }
  | { readonly type: 'failed' | 'unknown'; readonly code: string; readonly message: string }

/** An operation as observed by a client. Times are in milliseconds of virtual time. */
export interface RecordedOp {
  /** The logical process that sent it. A worker becomes a new process after an operation with an unknown outcome. */
  readonly process: string
  readonly request: ClientRequest
  readonly outcome: Outcome
  readonly startedAt: number
  readonly ended: number
}

/** True for a fast write, whose response is only an acknowledgment. */
export function isFast(request: ClientRequest): boolean {
  return 'fast' in request && request.fast === true
}

/** The conditions of a comparison or a transaction, starting with that on its own key. */
export function conditionsOf(
  request: KeyCondition & { readonly also?: readonly KeyCondition[] | undefined },
): KeyCondition[] {
  return [request, ...(request.also ?? [])]
}

/** True unless the request is read-only. */
export function isWrite({ type }: ClientRequest): boolean {
  return type !== 'get' && type !== 'scan'
}

/** The response to a fast write. */
const FAST_WRITE_RESPONSE: ClientResponse = Object.freeze({ revision: 0 })

/**
 * Sends a request through a client and returns its outcome.
 *
 * @param onEntry called for each entry of a scan
 */
export async function sendRequest(
  client: BalsaClient,
  request: ClientRequest,
  onEntry = (): void => {},
): Promise<Outcome> {
  try {
    return { type: 'ok', response: await responseOf(client, request, onEntry) }
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
    const { outcomeUnknown, code, message } = error
    return { type: outcomeUnknown ? 'unknown' : 'failed', code, message }
  }
}

async function responseOf(
  client: BalsaClient,
  request: ClientRequest,
  onEntry: () => void,
): Promise<ClientResponse> {
  switch (request.type) {
    case 'put': {
      if (request.fast)
        return client.put(request.key, request.value, { fast: true }).then(() => FAST_WRITE_RESPONSE)
      const { revision, previous } = await client.put(request.key, request.value, { previous: true })
      return { revision, previous: toObserved(previous) }
    }
    case 'putMany':
      if (request.fast) return client.putMany(request.puts, { fast: true }).then(() => FAST_WRITE_RESPONSE)
      return client.putMany(request.puts)
    case 'delete': {
      if (request.fast) return client.delete(request.key, { fast: true }).then(() => FAST_WRITE_RESPONSE)
      const { revision, deleted, previous } = await client.delete(request.key, { previous: true })
      return { revision, succeeded: deleted, previous: toObserved(previous) }
    }
    case 'cas': {
      const { key, expected, value } = request
      const result = await client.cas(key, expected, value, { previous: true })
      return { ...result, current: toObserved(result.current), previous: toObserved(result.previous) }
    }
    case 'compact':
      return client.compact(request.revision)
    case 'get': {
      const consistency = request.stale ? 'stale' : request.underLease ? 'lease' : 'linearizable'
      const past = request.revision
      const { revision, entries } = await client.read(request.keys, { consistency, revision: past })
      return { revision, entries: entries.map(toObserved) }
    }
    case 'transaction': {
      const { key, value, prefix } = request
      const { revision, succeeded, results } = await client.transaction({
        if: conditionsOf(request).map(({ key, expected }) =>
          'absent' in expected ? { key, exists: false } : { key, ...expected },
        ),
        then:
          prefix === undefined
            ? [{ put: key, value }]
            : [{ put: key, value }, { delete: { prefix }, previous: true }, { scan: { prefix } }],
        else: [{ get: key }],
      })
      const [first, deletion, after] = results as [
        { entry?: Entry },
        { previous: Entry[] },
        { entries: Entry[] },
      ]
      if (!succeeded) return { revision, succeeded, current: toObserved(first.entry) }
      if (prefix === undefined) return { revision, succeeded }
      return {
        revision,
        succeeded,
        deleted: deletion.previous.map(nameOf),
        keys: after.entries.map(nameOf),
      }
    }
    case 'scan': {
      const { prefix, pageSize, underLease } = request
      const consistency = underLease ? 'lease' : 'linearizable'
      const scan = client.scan({ prefix }, { pageSize, consistency })
      const found: Entry[] = []
      for await (const entry of scan) {
        found.push(entry)
        onEntry()
      }
      const keys = found.map(nameOf)
      return { revision: scan.revision!, keys, entries: found.map(toObserved) }
    }
  }
}

function toObserved(entry: Entry | undefined): ObservedEntry | undefined {
  if (entry === undefined) return undefined
  const { createRevision, modRevision, version } = entry
  return { value: entry.text(), createRevision, modRevision, version }
}

function nameOf({ key }: Entry): string {
  return Buffer.from(key).toString()
}
