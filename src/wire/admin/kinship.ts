import type { ClusterIds, ClusterRef } from '../types.ts'

/**
 * How a cluster relates to a known one. `unconfirmed`: it has the same id, but has not presented an identity.
 * `unrelated` also covers two clusters that each claim to succeed the other, if there is no way to tell which claim
 * is true.
 */
export type Kinship = 'same' | 'unconfirmed' | 'successor' | 'ancestor' | 'unrelated'

/** Determines how `other` relates to `known`. */
export function kinshipOf(other: ClusterIds, known: ClusterIds): Kinship {
  if (isSame(other.clusterId, known.clusterId)) {
    if (known.identity === undefined) {
      // A restored cluster shows its ancestors before it has an identity. One that was founded again has none.
      if (other.identity !== undefined && other.ancestors.length === 0 && known.ancestors.length > 0)
        return 'unrelated'
      // After a failback under the old name, the new cluster has its own id among its ancestors.
      return descentEvidence(other, known) > descentEvidence(known, known) ? 'successor' : 'same'
    }
    if (other.identity === undefined) return 'unconfirmed'
    if (isSame(other.identity, known.identity)) return 'same'
  }
  const evidence = descentEvidence(other, known) - descentEvidence(known, other)
  return evidence > 0 ? 'successor' : evidence < 0 ? 'ancestor' : 'unrelated'
}

/** False if two nodes are known to belong to different clusters. */
export function mayBeSame(one: ClusterRef, other: ClusterRef): boolean {
  if (!isSame(one.clusterId, other.clusterId)) return false
  return !one.identity?.length || !other.identity?.length || isSame(one.identity, other.identity)
}

/** True if two nodes show the same id, and either the same identity or none. */
export function isSameCluster(one: ClusterRef, other: ClusterRef): boolean {
  return mayBeSame(one, other) && !one.identity?.length === !other.identity?.length
}

/**
 * The strength of the evidence that one cluster succeeds another: 2 by identity, 1 by id if an identity is unknown, 0
 * for none.
 */
function descentEvidence(cluster: ClusterIds, { clusterId, identity }: ClusterRef): number {
  let evidence = 0
  for (const ancestor of ancestorsOf(cluster)) {
    if (!isSame(ancestor.clusterId, clusterId)) continue
    if (identity === undefined || ancestor.identity === undefined) evidence = 1
    else if (isSame(ancestor.identity, identity)) return 2
  }
  return evidence
}

/** The ancestors of a cluster, newest first. */
export function ancestorsOf({ ancestors, ancestorIdentities }: ClusterIds): ClusterRef[] {
  return ancestors.map((clusterId, i) => {
    const identity = ancestorIdentities?.[i]
    return { clusterId, identity: identity?.length ? identity : undefined }
  })
}

/** The inverse of `ancestorsOf`. */
export function withAncestors(
  { clusterId, identity }: ClusterRef,
  ancestors: readonly ClusterRef[],
): ClusterIds {
  const hasIdentities = ancestors.some((ancestor) => ancestor.identity !== undefined)
  return {
    clusterId,
    identity,
    ancestors: ancestors.map((ancestor) => ancestor.clusterId),
    ancestorIdentities: hasIdentities
      ? ancestors.map((ancestor) => ancestor.identity ?? new Uint8Array(0))
      : [],
  }
}

/** True if two ids or identities are equal. */
export function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return Buffer.compare(one, other) === 0
}
