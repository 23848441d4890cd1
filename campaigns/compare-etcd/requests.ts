import type { Dice } from '../sim/engine/dice.ts'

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
export interface Situation {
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

const WEIGHTS: readonly (readonly [weight: number, draw: (dice: Dice, now: Situation) => Request])[] = [
  [30, (dice, now) => ({ method: 'KV.Put', fields: put(dice, now) })],
  [24, (dice, now) => ({ method: 'KV.Range', fields: range(dice, now) })],
  [8, (dice) => ({ method: 'KV.DeleteRange', fields: deletion(dice) })],
  [24, (dice, now) => ({ method: 'KV.Txn', fields: transaction(dice, now) })],
  [2, (dice, now) => ({ method: 'KV.Compact', fields: { revision: Math.max(2, revision(dice, now)) } })],
  [
    6,
    (dice) => ({
      method: 'Lease.LeaseGrant',
      fields: { ID: dice.pick(LEASES), TTL: dice.pick([600, 6000, 1e10]) },
    }),
  ],
  [3, (dice) => ({ method: 'Lease.LeaseRevoke', fields: { ID: dice.pick(LEASES) } })],
  [2, (dice) => ({ method: 'Lease.LeaseKeepAlive', fields: { ID: dice.pick(LEASES) } })],
  [
    3,
    (dice) => ({
      method: 'Lease.LeaseTimeToLive',
      fields: { ID: dice.pick(LEASES), keys: dice.chance(0.7) },
    }),
  ],
  [1, () => ({ method: 'Lease.LeaseLeases', fields: {} })],
  [7, (dice, now) => watching(dice, { create_request: watch(dice, now) })],
  [2, (dice) => watching(dice, { cancel_request: { watch_id: dice.below(4) } })],
]

/** Generates a request. It depends only on `rng`, except for revisions, which are near the current one. */
export function drawRequest(dice: Dice, now: Situation): Request {
  const [, draw] = dice.weighted(WEIGHTS, ([weight]) => weight)
  return draw(dice, now)
}

/** A field that is present with the given probability. */
function rarely(dice: Dice, probability: number, name: string, draw: () => unknown): Fields {
  return dice.chance(probability) ? { [name]: draw() } : {}
}

function flag(dice: Dice, probability: number, name: string): Fields {
  return rarely(dice, probability, name, () => true)
}

function key(dice: Dice): string {
  return dice.chance(0.005) ? '' : dice.pick(KEYS)
}

/** A single key, a range, a prefix, all keys from one onward, or all keys. Some ranges end before they start. */
function keys(dice: Dice): Fields {
  const from = key(dice)
  return dice.weighted(
    [
      [8, { key: from }],
      [4, { key: from, range_end: dice.pick(KEYS) }],
      [2, { key: 'a/', range_end: 'a0' }],
      [2, { key: from, range_end: '\0' }],
      [2, { key: '\0', range_end: '\0' }],
    ] as const,
    ([weight]) => weight,
  )[1]
}

function value(dice: Dice, { largeValues }: Situation): string {
  if (largeValues && dice.chance(0.3)) return dice.pick(['x', 'y']).repeat(200_000)
  return dice.pick(['', '1', '2', '3', '10'])
}

function put(dice: Dice, now: Situation): Fields {
  return {
    key: key(dice),
    ...rarely(dice, 0.9, 'value', () => value(dice, now)),
    ...rarely(dice, 0.25, 'lease', () => dice.pick(LEASES)),
    ...flag(dice, 0.3, 'prev_kv'),
    ...flag(dice, 0.04, 'ignore_value'),
    ...flag(dice, 0.06, 'ignore_lease'),
  }
}

function deletion(dice: Dice): Fields {
  // Usually a single key, so that the store does not run empty.
  return { ...(dice.chance(0.7) ? { key: key(dice) } : keys(dice)), ...flag(dice, 0.4, 'prev_kv') }
}

/** Usually a past revision; sometimes a future or compacted one. */
function revision(dice: Dice, now: Situation): number {
  return Math.max(0, now.revision + 1 - dice.below(15))
}

function range(dice: Dice, now: Situation): Fields {
  const filters = ['min_mod_revision', 'max_mod_revision', 'min_create_revision', 'max_create_revision']
  return {
    ...keys(dice),
    ...rarely(dice, 0.3, 'limit', () => dice.below(5)),
    ...rarely(dice, 0.25, 'revision', () => revision(dice, now)),
    ...(dice.chance(0.4) && {
      sort_order: 1 + dice.below(2),
      ...rarely(dice, 0.8, 'sort_target', () => dice.below(5)),
    }),
    ...flag(dice, 0.1, 'serializable'),
    ...flag(dice, 0.15, 'keys_only'),
    ...flag(dice, 0.1, 'count_only'),
    ...Object.fromEntries(filters.filter(() => dice.chance(0.07)).map((name) => [name, revision(dice, now)])),
  }
}

/** A condition. Some have no operand, and some have one for a different field of the entry. */
function condition(dice: Dice, now: Situation): Fields {
  const parts = ['version', 'create_revision', 'mod_revision', 'value', 'lease'] as const
  const target = dice.below(parts.length)
  const compared = parts[dice.chance(0.02) ? dice.below(parts.length) : target]!
  const operands = {
    version: () => dice.below(4),
    create_revision: () => (dice.chance(0.4) ? 0 : revision(dice, now)),
    mod_revision: () => (dice.chance(0.2) ? 0 : revision(dice, now)),
    value: () => value(dice, now),
    lease: () => dice.pick([0, ...LEASES]),
  }
  return {
    ...(dice.chance(0.8) ? { key: key(dice) } : keys(dice)),
    ...{ target, result: dice.below(4) },
    ...rarely(dice, 0.97, compared, operands[compared]),
  }
}

/**
 * A transaction that avoids the known differences that would end most runs: it has no sibling nested transactions and
 * never deletes to the end of the keyspace. In those cases etcd misses keys that are changed twice.
 */
function transaction(dice: Dice, now: Situation, depth = 0): Fields {
  const branch = (): Fields[] => {
    const length = dice.below(4)
    const nestedAt = depth < 2 && dice.chance(0.4) ? dice.below(length + 1) : length
    return Array.from({ length }, (_, at) => {
      if (at === nestedAt) return { request_txn: transaction(dice, now, depth + 1) }
      const kind = dice.below(8)
      if (kind < 3) return { request_range: range(dice, now) }
      return kind < 4 ? { request_delete_range: bounded(deletion(dice)) } : { request_put: put(dice, now) }
    })
  }
  const compare = Array.from({ length: dice.below(3) }, () => condition(dice, now))
  return { compare, success: branch(), failure: branch() }
}

function bounded({ range_end: end, ...rest }: Fields): Fields {
  return end === undefined || end === '\0' ? rest : { range_end: end, ...rest }
}

function watching(dice: Dice, fields: Fields): Request {
  return { method: 'Watch.Watch', fields, stream: dice.pick(STREAMS) }
}

function watch(dice: Dice, now: Situation): Fields {
  return {
    ...keys(dice),
    ...rarely(dice, 0.5, 'start_revision', () => revision(dice, now) + dice.below(3)),
    ...flag(dice, 0.5, 'prev_kv'),
    ...flag(dice, 0.5, 'fragment'),
    ...flag(dice, 0.1, 'progress_notify'),
    ...rarely(dice, 0.3, 'filters', () => dice.pick([[0], [1], [0, 1]])),
    ...rarely(dice, 0.2, 'watch_id', () => dice.below(4)),
  }
}
