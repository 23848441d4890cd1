import { type ErrorDetail, refusalFor } from '../wire/errors/error-detail.ts'
import type { Quota } from '../wire/access/limits.ts'
import type { KeyRange } from '../wire/keys/range.ts'
import type { KeySpace } from './key-space.ts'
import { quotePrefix } from './limit-changes.ts'
import type { LongWork } from './long-work.ts'
import {
  addKey,
  addTally,
  chargeOf,
  EMPTY,
  type QuotaMeter,
  type QuotaMeters,
  type Tally,
} from './quota-meters.ts'
import type { QuotaViolations } from './types.ts'
import { partitionPoint } from '../common/binary-search.ts'

/** A put, as far as quotas are concerned. */
export interface SizedPut {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly keepsValue?: boolean | undefined
}

/** The change in a quota's usage that a write would cause. Negative if it shrinks. */
type Growth = Tally

/**
 * Decides whether a write fits the quotas, before it changes anything. Only growth is limited, so a prefix that is
 * over its quota can always be reduced.
 */
export class QuotaGuard {
  readonly #keys: KeySpace
  /** For monitoring only: not part of the replicated state. */
  readonly #violations = new Map<Quota, QuotaViolations>()

  constructor(keys: KeySpace) {
    this.#keys = keys
  }

  /** Returns a refusal if these puts of distinct keys exceed a quota. */
  refusalOf(meters: QuotaMeters, puts: readonly SizedPut[], featureLevel: number): ErrorDetail | undefined {
    return this.#decide(this.#growthOf(meters, puts), featureLevel)
  }

  /** Like `refusalOf`, for the net effect of puts and of sorted deletes that cover none of the puts' keys. */
  *netRefusalOf(
    meters: QuotaMeters,
    puts: readonly SizedPut[],
    disjointDeletes: readonly KeyRange[],
    featureLevel: number,
  ): LongWork<ErrorDetail | undefined> {
    const growths = this.#growthOf(meters, puts)
    for (const [meter, growth] of growths) {
      const { prefix } = meter.quota
      const first = partitionPoint(disjointDeletes.length, (i) => {
        const { to } = disjointDeletes[i]!
        return to !== undefined && Buffer.compare(to, prefix) <= 0
      })
      for (let i = first; i < disjointDeletes.length; i++) {
        // Measuring a delete means visiting its keys, so it is done only while it can change the decision.
        if (violationOf(meter, growth, featureLevel) === undefined) break
        const range = intersection(disjointDeletes[i]!, { from: prefix, to: meter.end })
        if (range === undefined) break
        yield* this.#keys.every(range, (cell) => {
          addKey(growth, this.#keys.keyView(cell), -this.#keys.size(cell), -1)
          return true
        })
      }
    }
    return this.#decide(growths, featureLevel)
  }

  /** Returns the violations since the last call. */
  takeViolations(): readonly QuotaViolations[] {
    if (this.#violations.size === 0) return NO_VIOLATIONS
    const violations = [...this.#violations.values()]
    this.#violations.clear()
    return violations
  }

  #growthOf(meters: QuotaMeters, puts: readonly SizedPut[]): Map<QuotaMeter, Growth> {
    const growths = new Map<QuotaMeter, Growth>()
    for (const { key, value, keepsValue } of puts) {
      let meter = keepsValue ? undefined : meters.innermost(key)
      if (meter === undefined) continue
      const cell = this.#keys.find(key)
      const bytes = key.length + value.length - (cell === 0 ? 0 : this.#keys.size(cell))
      for (; meter !== undefined; meter = meter.parent) {
        const growth = growths.get(meter) ?? { ...EMPTY }
        addKey(growth, key, bytes, cell === 0 ? 1 : 0)
        growths.set(meter, growth)
      }
    }
    return growths
  }

  #decide(growths: ReadonlyMap<QuotaMeter, Growth>, featureLevel: number): ErrorDetail | undefined {
    for (const [meter, growth] of growths) {
      const message = violationOf(meter, growth, featureLevel)
      if (message === undefined) continue
      const { quota } = meter
      this.#violations.set(quota, { quota, count: (this.#violations.get(quota)?.count ?? 0) + 1, message })
      if (quota.mode === 'enforce') return quotaRefusal(message)
    }
    return undefined
  }
}

const NO_VIOLATIONS: readonly QuotaViolations[] = Object.freeze([])

/** `lasting` stops clients from retrying, including those of releases that do not know the reason. */
export function quotaRefusal(message: string): ErrorDetail {
  return { ...refusalFor('QUOTA_EXCEEDED', message), lasting: true }
}

/** Describes how a write would exceed a quota, if it does. It omits the usage, which a writer may not be allowed to see. */
function violationOf(meter: QuotaMeter, growth: Growth, featureLevel: number): string | undefined {
  const { quota } = meter
  const grown = { ...growth }
  addTally(grown, meter)
  const [before, after] = [chargeOf(meter, quota, featureLevel), chargeOf(grown, quota, featureLevel)]
  const { prefix, maxBytes, maxKeys } = quota
  const limit = exceeds(before.keys, after.keys, maxKeys)
    ? `${maxKeys} ${maxKeys === 1 ? 'key' : 'keys'}`
    : exceeds(before.bytes, after.bytes, maxBytes)
      ? `${maxBytes} bytes`
      : undefined
  return limit && `quota exceeded: prefix ${quotePrefix(prefix)} is limited to ${limit}`
}

function exceeds(before: number, after: number, max: number): boolean {
  return max > 0 && after > before && after > max
}

function intersection(a: KeyRange, b: KeyRange): KeyRange | undefined {
  const from = Buffer.compare(a.from, b.from) > 0 ? a.from : b.from
  const to = a.to === undefined || (b.to !== undefined && Buffer.compare(b.to, a.to) < 0) ? b.to : a.to
  return to === undefined || Buffer.compare(from, to) < 0 ? { from, to } : undefined
}
