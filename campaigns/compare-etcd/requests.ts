import type { Rng } from '../sim/engine/rng.ts'

/** The fields of an etcd API message, under etcd's names. Bytes are strings here, one character per byte. */
export type Fields = Readonly<Record<string, unknown>>

/** A request that is sent to both stores. */
export interface Request {
  /** Such as `KV.Put`. */
  readonly method: string
  readonly fields: Fields
  /** For `Watch.Watch`: the index of the stream to use. */
  readonly stream?: number
}

/** The store state that a request may refer to. */
export interface StoreState {
  readonly revision: number
  /** The revisions at which the store was compacted. */
  readonly compactions: readonly number[]
  /** The existing leases. */
  readonly leases: readonly number[]
  /** Some runs have large values, so that watches send fragments. */
  readonly largeValues: boolean
}

/** Few keys, so that requests collide. Must stay below 13, where etcd's sort of equal entries becomes unstable. */
const KEYS = ['a', 'a/1', 'a/2', 'b', 'b/1', 'c', 'd', 'e']
const LEASES = [1, 2, 3, 4]
export const STREAMS = [0, 1]

const WEIGHTS: readonly (readonly [weight: number, draw: (rng: Rng, now: StoreState) => Request])[] = [
  [30, (rng, now) => ({ method: 'KV.Put', fields: put(rng, now) })],
  [24, (rng, now) => ({ method: 'KV.Range', fields: range(rng, now) })],
  [8, (rng) => ({ method: 'KV.DeleteRange', fields: deletion(rng) })],
  [24, (rng, now) => ({ method: 'KV.Txn', fields: transaction(rng, now) })],
  [2, (rng, now) => ({ method: 'KV.Compact', fields: { revision: Math.max(2, revision(rng, now)) } })],
  [
    6,
    (rng) => ({
      method: 'Lease.LeaseGrant',
      fields: { ID: rng.pick(LEASES), TTL: rng.pick([600, 6000, 1e10]) },
    }),
  ],
  [3, (rng) => ({ method: 'Lease.LeaseRevoke', fields: { ID: rng.pick(LEASES) } })],
  [2, (rng) => ({ method: 'Lease.LeaseKeepAlive', fields: { ID: rng.pick(LEASES) } })],
  [
    3,
    (rng) => ({
      method: 'Lease.LeaseTimeToLive',
      fields: { ID: rng.pick(LEASES), keys: rng.chance(0.7) },
    }),
  ],
  [1, () => ({ method: 'Lease.LeaseLeases', fields: {} })],
  [7, (rng, now) => watchRequest(rng, { create_request: watch(rng, now) })],
  [2, (rng) => watchRequest(rng, { cancel_request: { watch_id: rng.below(4) } })],
]

/** Generates a request. It depends only on `rng`, except for revisions, which are near the current one. */
export function randomRequest(rng: Rng, now: StoreState): Request {
  const [, draw] = rng.weighted(WEIGHTS, ([weight]) => weight)
  return draw(rng, now)
}

/** A field that is present with the given probability. */
function maybe(rng: Rng, probability: number, name: string, draw: () => unknown): Fields {
  return rng.chance(probability) ? { [name]: draw() } : {}
}

function flag(rng: Rng, probability: number, name: string): Fields {
  return maybe(rng, probability, name, () => true)
}

function key(rng: Rng): string {
  return rng.chance(0.005) ? '' : rng.pick(KEYS)
}

/** A single key, a range, a prefix, all keys from one onward, or all keys. Some ranges end before they start. */
function keys(rng: Rng): Fields {
  const from = key(rng)
  return rng.weighted(
    [
      [8, { key: from }],
      [4, { key: from, range_end: rng.pick(KEYS) }],
      [2, { key: 'a/', range_end: 'a0' }],
      [2, { key: from, range_end: '\0' }],
      [2, { key: '\0', range_end: '\0' }],
    ] as const,
    ([weight]) => weight,
  )[1]
}

function value(rng: Rng, { largeValues }: StoreState): string {
  if (largeValues && rng.chance(0.3)) return rng.pick(['x', 'y']).repeat(200_000)
  return rng.pick(['', '1', '2', '3', '10'])
}

function put(rng: Rng, now: StoreState): Fields {
  return {
    key: key(rng),
    ...maybe(rng, 0.9, 'value', () => value(rng, now)),
    ...maybe(rng, 0.25, 'lease', () => rng.pick(LEASES)),
    ...flag(rng, 0.3, 'prev_kv'),
    ...flag(rng, 0.04, 'ignore_value'),
    ...flag(rng, 0.06, 'ignore_lease'),
  }
}

function deletion(rng: Rng): Fields {
  // Usually a single key, so that the store does not run empty.
  return { ...(rng.chance(0.7) ? { key: key(rng) } : keys(rng)), ...flag(rng, 0.4, 'prev_kv') }
}

/** Usually a past revision; sometimes a future or compacted one. */
function revision(rng: Rng, now: StoreState): number {
  return Math.max(0, now.revision + 1 - rng.below(15))
}

function range(rng: Rng, now: StoreState): Fields {
  const filters = ['min_mod_revision', 'max_mod_revision', 'min_create_revision', 'max_create_revision']
  return {
    ...keys(rng),
    ...maybe(rng, 0.3, 'limit', () => rng.below(5)),
    ...maybe(rng, 0.25, 'revision', () => revision(rng, now)),
    ...(rng.chance(0.4) && {
      sort_order: 1 + rng.below(2),
      ...maybe(rng, 0.8, 'sort_target', () => rng.below(5)),
    }),
    ...flag(rng, 0.1, 'serializable'),
    ...flag(rng, 0.15, 'keys_only'),
    ...flag(rng, 0.1, 'count_only'),
    ...Object.fromEntries(filters.filter(() => rng.chance(0.07)).map((name) => [name, revision(rng, now)])),
  }
}

/** A condition. Some have no operand, and some have one for a different field of the entry. */
function condition(rng: Rng, now: StoreState): Fields {
  const parts = ['version', 'create_revision', 'mod_revision', 'value', 'lease'] as const
  const target = rng.below(parts.length)
  const compared = parts[rng.chance(0.02) ? rng.below(parts.length) : target]!
  const operands = {
    version: () => rng.below(4),
    create_revision: () => (rng.chance(0.4) ? 0 : revision(rng, now)),
    mod_revision: () => (rng.chance(0.2) ? 0 : revision(rng, now)),
    value: () => value(rng, now),
    lease: () => rng.pick([0, ...LEASES]),
  }
  return {
    ...(rng.chance(0.8) ? { key: key(rng) } : keys(rng)),
    ...{ target, result: rng.below(4) },
    ...maybe(rng, 0.97, compared, operands[compared]),
  }
}

/**
 * A transaction that avoids the known differences that would end most runs: it has no sibling nested transactions and
 * never deletes to the end of the keyspace. In those cases etcd misses keys that are changed twice.
 */
function transaction(rng: Rng, now: StoreState, depth = 0): Fields {
  const branch = (): Fields[] => {
    const length = rng.below(4)
    const nestedAt = depth < 2 && rng.chance(0.4) ? rng.below(length + 1) : length
    return Array.from({ length }, (_, at) => {
      if (at === nestedAt) return { request_txn: transaction(rng, now, depth + 1) }
      const kind = rng.below(8)
      if (kind < 3) return { request_range: range(rng, now) }
      return kind < 4 ? { request_delete_range: bounded(deletion(rng)) } : { request_put: put(rng, now) }
    })
  }
  const compare = Array.from({ length: rng.below(3) }, () => condition(rng, now))
  return { compare, success: branch(), failure: branch() }
}

function bounded({ range_end: end, ...rest }: Fields): Fields {
  return end === undefined || end === '\0' ? rest : { range_end: end, ...rest }
}

function watchRequest(rng: Rng, fields: Fields): Request {
  return { method: 'Watch.Watch', fields, stream: rng.pick(STREAMS) }
}

function watch(rng: Rng, now: StoreState): Fields {
  return {
    ...keys(rng),
    ...maybe(rng, 0.5, 'start_revision', () => revision(rng, now) + rng.below(3)),
    ...flag(rng, 0.5, 'prev_kv'),
    ...flag(rng, 0.5, 'fragment'),
    ...flag(rng, 0.1, 'progress_notify'),
    ...maybe(rng, 0.3, 'filters', () => rng.pick([[0], [1], [0, 1]])),
    ...maybe(rng, 0.2, 'watch_id', () => rng.below(4)),
  }
}
