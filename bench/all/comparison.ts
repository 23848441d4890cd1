import { BASELINE, THIS_CHECKOUT } from '../etcd/contestants.ts'

/** Returns the headings of a comparison: the builds of Balsa, etcd, and the advantage of each build. */
export function comparisonHead(builds: readonly string[], baseline = BASELINE): string[] {
  const titles = builds.map(titleOf)
  const advantages = titles.map((title) => (titles.length === 1 ? 'Advantage' : `Advantage of ${title}`))
  return [...titles, baseline, ...advantages]
}

/** Formats the ratio of a build's figure to etcd's, so that more than 1 favors the build. */
export function advantageOf(ratio: number | undefined, better: 'higher' | 'lower'): string {
  if (!ratio || !Number.isFinite(ratio)) return ''
  return (better === 'higher' ? ratio : 1 / ratio).toFixed(2)
}

export function titleOf(label: string): string {
  return label === THIS_CHECKOUT.label ? 'Balsa' : label
}
