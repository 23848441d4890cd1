import type { Clock } from '../../common/clock.ts'
import type { KeyEntry } from '../../wire/types.ts'

/** The key of a scan's internal option for a `PageSizer`. */
export const PAGE_SIZER = Symbol.for('balsa.pageSizer')

type Page = readonly (Pick<KeyEntry, 'key' | 'value'> | undefined)[]

/** Returns the number of keys for the next page, given that of the first. */
export type PageSizer = (firstSize: number, previous: Page) => Promise<number>

/** The node also limits a page's bytes. */
const MAX_FACTOR = 8
/** Pages grow while they take less than this, and shrink at twice this, which is still far from a timeout. */
const QUICK_PAGE_MS = 400
/** Shorter scans would gain nothing. */
const FIXED_PAGES = 3
/** An estimate for the objects of a decoded entry. */
const ENTRY_OVERHEAD_BYTES = 384

/**
 * Options for one long scan. A page starts at the previous one's last key, so only larger pages save round trips.
 *
 * @param mayGrow called at most once
 * @param maxPageBytes the memory beyond which a page does not grow
 */
export function growingPages(
  clock: Pick<Clock, 'now'>,
  mayGrow: () => Promise<boolean> = () => Promise.resolve(true),
  maxPageBytes = Infinity,
): { readonly [PAGE_SIZER]: PageSizer } {
  let pages = 0
  let factor = 1
  let isAllowed: boolean | undefined
  let requestedAt = clock.now()
  return {
    async [PAGE_SIZER](firstSize, previous) {
      const elapsedMs = clock.now() - requestedAt
      if (++pages >= FIXED_PAGES && elapsedMs < QUICK_PAGE_MS) {
        isAllowed ??= await mayGrow()
        if (isAllowed) factor = Math.min(2 * factor, MAX_FACTOR)
      } else if (elapsedMs > 2 * QUICK_PAGE_MS) factor = Math.max(factor / 2, 1)
      requestedAt = clock.now()
      return Math.max(firstSize, Math.min(factor * firstSize, keysThatFit(maxPageBytes, previous)))
    },
  }
}

/** How many entries like those of a nonempty page fit in this much memory. At least one. */
export function keysThatFit(memoryBytes: number, page: Page): number {
  const bytes = page.reduce((sum, entry) => sum + entry!.key.length + entry!.value.length, 0)
  return Math.ceil(memoryBytes / (bytes / page.length + ENTRY_OVERHEAD_BYTES))
}
