import type { Quota } from '../wire/access/limits.ts'
import { isDetailsKey } from '../wire/keys/job-details.ts'
import { type KeyRange, prefixEnd } from '../wire/keys/range.ts'
import { keyString } from '../wire/keys/transaction.ts'
import { Level } from './feature-level.ts'
import type { LongWork } from './long-work.ts'
import { partitionPoint } from '../common/binary-search.ts'

interface CountedKeys {
  every(range: KeyRange, visit: (cell: number) => boolean): LongWork<boolean>
  keyView(cell: number): Uint8Array
  size(cell: number): number
}

export interface Tally {
  bytes: number
  keys: number
  detailsBytes: number
  detailsKeys: number
}

export const EMPTY: Readonly<Tally> = Object.freeze({ bytes: 0, keys: 0, detailsBytes: 0, detailsKeys: 0 })

/** The usage of one quota. */
export interface QuotaMeter extends Tally {
  readonly quota: Quota
  /** The meter of the closest quota whose prefix contains this one's. */
  readonly parent: QuotaMeter | undefined
  /** Exclusive. Undefined: no upper bound. */
  readonly end: Uint8Array | undefined
}

/**
 * The usage of all quotas. It is a function of the live keys, so it is neither stored nor hashed: it is counted when a
 * quota is set or a state is loaded, and then follows every change.
 */
export class QuotaMeters {
  /** Sorted by prefix, so a meter precedes those nested in it. */
  readonly all: readonly QuotaMeter[]

  private constructor(all: readonly QuotaMeter[]) {
    this.all = all
  }

  /**
   * Counts the keys under each quota, except for prefixes that `previous` already tracks. No key may change until
   * this finishes.
   */
  static *count(
    quotas: readonly Quota[],
    keys: CountedKeys,
    previous: QuotaMeters | undefined,
  ): LongWork<QuotaMeters> {
    const meters: QuotaMeter[] = []
    const children = new Map<QuotaMeter, QuotaMeter[]>()
    for (const quota of quotas.toSorted((a, b) => Buffer.compare(a.prefix, b.prefix))) {
      const parent = containing(meters.at(-1), quota.prefix)
      const meter = { quota, parent, end: prefixEnd(quota.prefix), ...EMPTY }
      meters.push(meter)
      children.set(meter, [])
      if (parent !== undefined) children.get(parent)!.push(meter)
    }
    const known = new Map(previous?.all.map((meter) => [keyString(meter.quota.prefix), meter]))
    // Nested quotas come first, so that no key is visited twice.
    for (const meter of meters.toReversed()) {
      const same = known.get(keyString(meter.quota.prefix))
      if (same === undefined) yield* measure(meter, children.get(meter)!, keys)
      else addTally(meter, same)
    }
    return new QuotaMeters(meters)
  }

  /** The meter of the longest prefix of a key. The others that apply to it are that meter's ancestors. */
  innermost(key: Uint8Array): QuotaMeter | undefined {
    const low = partitionPoint(this.all.length, (i) => compare(this.all[i]!.quota.prefix, key) <= 0)
    // Any prefix of the key is also a prefix of the last quota that does not sort after the key.
    return low === 0 ? undefined : containing(this.all[low - 1], key)
  }

  /** Records that a key has changed the usage by these amounts. */
  add(key: Uint8Array, bytes: number, keys: number): void {
    for (let meter = this.innermost(key); meter !== undefined; meter = meter.parent)
      addKey(meter, key, bytes, keys)
  }
}

/** The part of a quota's limit that the details of jobs may take beside it. */
export function detailsAllowance(limit: number): number {
  return limit === 0 ? Infinity : Math.floor(limit / 2)
}

/** Details grow a little when their job ends, and that write is not refused. */
const DETAILS_GROWTH = 1.25

/** The usage charged to a quota. Details are charged only beyond their allowance. */
export function chargeOf(tally: Tally, quota: Quota, featureLevel: number): Pick<Tally, 'bytes' | 'keys'> {
  if (featureLevel < Level.Reserves) return tally
  return {
    bytes:
      tally.bytes -
      Math.min(tally.detailsBytes, Math.floor(DETAILS_GROWTH * detailsAllowance(quota.maxBytes))),
    keys: tally.keys - Math.min(tally.detailsKeys, detailsAllowance(quota.maxKeys)),
  }
}

export function addKey(tally: Tally, key: Uint8Array, bytes: number, keys: number): void {
  tally.bytes += bytes
  tally.keys += keys
  if (!isDetailsKey(key)) return
  tally.detailsBytes += bytes
  tally.detailsKeys += keys
}

export function addTally(tally: Tally, added: Tally): void {
  tally.bytes += added.bytes
  tally.keys += added.keys
  tally.detailsBytes += added.detailsBytes
  tally.detailsKeys += added.detailsKeys
}

/** The first of a meter and its ancestors that applies to a key. */
function containing(start: QuotaMeter | undefined, key: Uint8Array): QuotaMeter | undefined {
  let meter = start
  while (meter !== undefined && !startsWith(key, meter.quota.prefix)) meter = meter.parent
  return meter
}

export function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  if (key.length < prefix.length) return false
  for (let i = 0; i < prefix.length; i++) if (key[i] !== prefix[i]) return false
  return true
}

/** Like `Buffer.compare`, whose native call costs more than comparing a short prefix. */
function compare(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return a[i]! - b[i]!
  return a.length - b.length
}

/** @param children the meters directly within this one, in order and already counted */
function* measure(meter: QuotaMeter, children: readonly QuotaMeter[], keys: CountedKeys): LongWork<void> {
  const visit = (cell: number): boolean => {
    addKey(meter, keys.keyView(cell), keys.size(cell), 1)
    return true
  }
  let from = meter.quota.prefix
  for (const child of children) {
    addTally(meter, child)
    yield* keys.every({ from, to: child.quota.prefix }, visit)
    if (child.end === undefined) return
    from = child.end
  }
  yield* keys.every({ from, to: meter.end }, visit)
}
