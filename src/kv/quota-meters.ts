import type { Quota, QuotaUsage } from '../wire/limits.ts'
import { keyAfter, type KeyRange, prefixEnd } from '../wire/range.ts'
import { keyString } from '../wire/transaction.ts'
import type { KeyIndex } from './index/key-index.ts'
import type { LongWork } from './long-work.ts'
import { partitionPoint } from '../binary-search.ts'

/** The usage of one quota. */
export interface QuotaMeter extends QuotaUsage {
  /** The meter of the closest quota whose prefix contains this one's. */
  readonly parent: QuotaMeter | undefined
  /** Exclusive. Undefined: no upper bound. */
  readonly end: Uint8Array | undefined
  bytes: number
  keys: number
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
    index: KeyIndex,
    previous: QuotaMeters | undefined,
    keysPerTurn: number,
  ): LongWork<QuotaMeters> {
    const meters: QuotaMeter[] = []
    const children = new Map<QuotaMeter, QuotaMeter[]>()
    for (const quota of quotas.toSorted((a, b) => Buffer.compare(a.prefix, b.prefix))) {
      const parent = containing(meters.at(-1), quota.prefix)
      const meter = { quota, parent, end: prefixEnd(quota.prefix), bytes: 0, keys: 0 }
      meters.push(meter)
      children.set(meter, [])
      if (parent !== undefined) children.get(parent)!.push(meter)
    }
    const known = new Map(previous?.all.map((meter) => [keyString(meter.quota.prefix), meter]))
    const counter = new ByteCounter(index, keysPerTurn)
    // Nested quotas come first, so that no key is visited twice.
    for (const meter of meters.toReversed()) {
      const { prefix } = meter.quota
      const same = known.get(keyString(prefix))
      meter.keys = same?.keys ?? index.count(prefix, meter.end)
      meter.bytes = same?.bytes ?? (yield* counter.countMeter(meter, children.get(meter)!))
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
    for (let meter = this.innermost(key); meter !== undefined; meter = meter.parent) {
      meter.bytes += bytes
      meter.keys += keys
    }
  }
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

/** Adds up the sizes of live keys and their values, a limited number per event loop turn. */
export class ByteCounter {
  readonly #index: KeyIndex
  readonly #keysPerTurn: number
  #keysLeft: number

  constructor(index: KeyIndex, keysPerTurn: number) {
    this.#index = index
    this.#keysPerTurn = this.#keysLeft = keysPerTurn
  }

  /** @param children the meters directly within this one, in order and already counted */
  *countMeter(meter: QuotaMeter, children: readonly QuotaMeter[]): LongWork<number> {
    let bytes = 0
    let from = meter.quota.prefix
    for (const child of children) {
      bytes += child.bytes + (yield* this.count({ from, to: child.quota.prefix }))
      if (child.end === undefined) return bytes
      from = child.end
    }
    return bytes + (yield* this.count({ from, to: meter.end }))
  }

  *count({ from: start, to }: KeyRange): LongWork<number> {
    const { cells } = this.#index
    let bytes = 0
    for (let from: Uint8Array | undefined = start; from !== undefined;) {
      const batches = this.#index.within({ from, to }, false, false)
      from = undefined
      for (const batch of batches) {
        for (const cell of batch) bytes += cells.keyLength(cell) + cells.valueLength(cell)
        this.#keysLeft -= batch.length
        if (this.#keysLeft > 0 || batch.length === 0) continue
        // Cleanup may rearrange the index during the yield, so the scan resumes by key.
        from = keyAfter(cells.key(batch.at(-1)!))
        break
      }
      if (from === undefined) break
      yield
      this.#keysLeft = this.#keysPerTurn
    }
    return bytes
  }
}
