import { Level } from '../wire/feature-level.ts'

/** The highest feature level of each release that added one, oldest first. */
const RELEASES = [
  ['0.1.0a', Level.Rights],
  ['0.1.0b', Level.EtcdRules],
  ['0.2.0', Level.Encryption],
  ['0.3.0', Level.Issuers],
  ['0.4.0', Level.Times],
  ['0.6.0', Level.Segments],
  ['0.7.0', Level.Reserves],
] as const

/** The oldest release that can run at a feature level, or undefined if that is newer than this one. */
export function oldestReleaseAt(level: number): string | undefined {
  return RELEASES.find(([, highest]) => highest >= level)?.[0]
}
