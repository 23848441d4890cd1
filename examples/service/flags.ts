import { createHash } from 'node:crypto'
import type { Mirror } from 'balsa-client'

/**
 * Whether a feature is on for a user. The value of a flag is the percentage of users who get it. A mirror answers from memory, also
 * while the cluster is down.
 */
export function isEnabled(flags: Mirror, feature: string, user: string): boolean {
  // A hash, so that every copy of the service picks the same users, and they keep the feature as it spreads.
  const bucket = createHash('sha256').update(`${feature}/${user}`).digest().readUInt32BE() % 100
  return bucket < Number(flags.get(feature)?.text() ?? 0)
}
