import { type Catalog, reachOf, type Span } from '../../../../src/backup/archive/catalog.ts'

/** The revisions after which an archive may have a gap, because something was lost before it was archived. */
export class ExcusedGaps {
  readonly #spans: Span[] = []

  get isEmpty(): boolean {
    return this.#spans.length === 0
  }

  /** The archive may break off after any of these revisions. */
  allow(span: Span): void {
    this.#spans.push(span)
  }

  firstUnexcused(gaps: readonly Span[]): Span | undefined {
    return gaps.find(
      (gap) => !this.#spans.some(({ first, last }) => first < gap.first && gap.first <= last + 1),
    )
  }
}

/** The changes after a revision that the writers have skipped. A base may be ahead of the changes, but no segment. */
export function skippedAfter(catalog: Catalog, revision: number): Span[] {
  const reach = reachOf(catalog, revision)
  const next = Math.min(...catalog.segments.map(({ first }) => first).filter((first) => first > reach + 1))
  if (next === Infinity) return []
  const later = skippedAfter(catalog, next - 1)
  // A segment with only events holds no revision, so it does not divide a gap.
  const last = later[0]?.first === next ? later.shift()!.last : next - 1
  return [{ first: reach + 1, last }, ...later]
}
