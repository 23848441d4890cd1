import { createHash } from 'node:crypto'
import type { Mirror } from 'balsa-client'

/**
 * Returns whether a feature is enabled for a user. A flag's value is the percentage of users who get it. The mirror
 * serves reads from memory, even while the cluster is down.
 */
export function isEnabled(flags: Mirror, feature: string, user: string): boolean {
  // Hashing ensures that every instance picks the same users, and that they keep the feature as the rollout grows.
  const bucket = createHash('sha256').update(`${feature}/${user}`).digest().readUInt32BE() % 100
  return bucket < Number(flags.get(feature)?.text() ?? 0)
}
