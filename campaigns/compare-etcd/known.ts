import { isDeepStrictEqual } from 'node:util'
import type { Difference } from './comparison.ts'
import { formatMessage } from './messages.ts'
import type { Fields, Request } from './requests.ts'

/** A known difference and the reason for it. */
export interface KnownDifference {
  readonly name: string
  readonly reason: string
  /** Requests to send to fresh stores. The last one shows the difference. */
  readonly example: readonly Request[]
  /**
   * Whether a difference matches this one. Absent if `requests.ts` avoids it because the stores would diverge
   * afterward.
   */
  readonly explains?: (difference: Difference) => boolean
}

const put = (key: string, more: Fields = {}): Request => ({ method: 'KV.Put', fields: { key, ...more } })
const txn = (fields: Fields): Request => ({ method: 'KV.Txn', fields })

/** All of them. `npm run campaign -- compare-etcd` says which ones are no longer there. */
export const KNOWN: readonly KnownDifference[] = [
  {
    name: 'lease with keys_only',
    reason: 'etcd 3.7.4 omits it by mistake (etcd#22209)',
    example: [
      { method: 'Lease.LeaseGrant', fields: { ID: 1, TTL: 600 } },
      put('a', { lease: 1 }),
      { method: 'KV.Range', fields: { key: 'a', keys_only: true } },
    ],
    explains: ({ of, etcd, balsa }) =>
      formatMessage(of).includes('keys_only: true') &&
      isDeepStrictEqual(without(etcd, 'lease'), without(balsa, 'lease')),
  },
  {
    name: 'a transaction that deletes to the end of the keyspace and puts a key in that range',
    reason: 'etcd forbids changing a key twice, but misses this case',
    example: [
      txn({
        success: [{ request_delete_range: { key: 'a', range_end: '\0' } }, { request_put: { key: 'a' } }],
      }),
    ],
  },
  {
    name: 'two nested transactions, one of which puts what the other deletes',
    reason: 'etcd forbids changing a key twice, but misses this case',
    example: [
      txn({
        success: [
          { request_txn: { success: [{ request_put: { key: 'a' } }] } },
          { request_txn: { success: [{ request_delete_range: { key: 'a' } }] } },
        ],
      }),
    ],
  },
  {
    name: 'a limit with a sort target but no sort order',
    reason: 'etcd sorts only as many keys as it returns, plus one',
    example: [
      put('a', { value: '3' }),
      put('b', { value: '2' }),
      put('c', { value: '1' }),
      { method: 'KV.Range', fields: { key: 'a', range_end: 'd', limit: 1, sort_target: 4 } },
    ],
  },
  {
    name: 'a key of more than 64 KiB',
    reason: 'Balsa refuses it',
    example: [put('k'.repeat(65_537))],
  },
  {
    name: 'a lease with a negative id',
    reason: 'Balsa refuses it',
    example: [{ method: 'Lease.LeaseGrant', fields: { ID: -5, TTL: 600 } }],
  },
  {
    name: 'a compaction at revision 0',
    reason: 'etcd accepts the first one as a no-op',
    example: [{ method: 'KV.Compact', fields: { revision: 0 } }],
  },
]

/** Removes every field with the given name from a response. */
function without(response: unknown, omitted: string): unknown {
  if (Array.isArray(response)) return response.map((item) => without(item, omitted))
  if (typeof response !== 'object' || response === null) return response
  const fields = Object.entries(response).filter(([name]) => name !== omitted)
  return Object.fromEntries(fields.map(([name, value]) => [name, without(value, omitted)]))
}
