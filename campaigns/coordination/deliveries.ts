import { createHash } from 'node:crypto'
import type { Change } from '../../src/index.ts'
import { describeChange } from '../sim/workload/expected-changes.ts'

const MAX_TEXT_LENGTH = 300

/** The changes of one revision that a watch delivered together, as text. */
export interface Delivery {
  readonly revision: number
  readonly changes: readonly string[]
}

/** What a watch is expected to deliver. */
export interface WatchSpec {
  readonly has: (key: string) => boolean
  readonly previous: boolean
  /** The first and the last revision. */
  readonly first: number
  readonly last: number
}

/** Formats one revision's changes in key order, since a transaction applies them atomically. */
export function deliveryOf(changes: readonly Change[]): Delivery {
  return { revision: changes[0]!.revision, changes: changes.map(abbreviate).sort() }
}

/** Many of these are kept, so long text is replaced by its hash. */
function abbreviate(change: Change): string {
  const text = describeChange(change)
  if (text.length <= MAX_TEXT_LENGTH) return text
  return `${text.slice(0, 40)}… (SHA-1 ${createHash('sha1').update(text).digest('hex')})`
}

/** The deliveries that a watch should have made. `history` holds each key's changes, oldest first. */
export function expectedDeliveries(
  history: ReadonlyMap<string, readonly Change[]>,
  { has, previous, first, last }: WatchSpec,
): Delivery[] {
  const byRevision = new Map<number, Change[]>()
  for (const [key, changes] of history) {
    if (!has(key)) continue
    for (const [i, change] of changes.entries()) {
      const { revision } = change
      if (revision < first || revision > last) continue
      const replaced = previous ? changes[i - 1]?.entry : undefined
      const together = byRevision.get(revision) ?? []
      together.push(replaced === undefined ? change : { ...change, previous: replaced })
      byRevision.set(revision, together)
    }
  }
  return Array.from(byRevision.values(), deliveryOf).sort((a, b) => a.revision - b.revision)
}

/** Describes the first delivery that is missing, extra or different. */
export function firstDifference(
  found: readonly Delivery[],
  expected: readonly Delivery[],
): string | undefined {
  for (let i = 0; i < Math.max(found.length, expected.length); i++) {
    const [got, wanted] = [formatDelivery(found[i]), formatDelivery(expected[i])]
    if (got !== wanted) return `delivery ${i + 1} of ${expected.length} was ${got}, instead of ${wanted}`
  }
  return undefined
}

function formatDelivery(delivery: Delivery | undefined): string {
  return delivery === undefined ? 'nothing' : `revision ${delivery.revision}: ${delivery.changes.join('; ')}`
}
