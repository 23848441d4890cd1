import type { StandbyState } from '../wire/recovery/archive-and-standby.ts'
import type { ClusterRef } from '../wire/types.ts'
import { type Ancestor, Lineage } from './history/lineage.ts'

// The rules for how one cluster succeeds another. Restores, promotions and forced recoveries all follow them, because
// in each case the old cluster may have kept running, and its clients may hold revisions, leases and sessions that
// were never inherited.

/** The distance from the known revisions to a successor's first one, when the clock cannot be used. */
const REVISION_GAP = 2 ** 40

/**
 * The highest revision at which a cluster can start. It leaves room for the cluster's own revisions and for another
 * restore.
 */
export const MAX_FIRST_REVISION = Number.MAX_SAFE_INTEGER - REVISION_GAP

/**
 * A provisional gap either equals REVISION_GAP or leaves this remainder, which no round number does. That is how it
 * is recognized, because older releases could not store a flag. Two steps, read as microseconds, must be shorter than
 * an election, or the provisional revision could be ahead of the first leader's clock.
 */
const PROVISIONAL = Object.freeze({ step: 2 ** 16, remainder: 0xba15 })

/** A clock that reads earlier than this, in milliseconds since 1970, was never set. Some machines boot at 1970. */
const EARLIEST_MS = Date.UTC(2026, 0)

/**
 * The revision for a cluster that starts now: the microseconds since 1970, or 0 if the clock was never set. No
 * cluster sustains a million revisions per second, so this is above every revision of the old cluster, and of any
 * earlier attempt to restore the same backup. However often a cluster is restored, the numbers last until the year
 * 2255.
 */
export function revisionOfNow(nowMs: number): number {
  return nowMs < EARLIEST_MS ? 0 : Math.floor(nowMs) * 1000
}

/**
 * A successor's first revision: `preferred`, provided that it is above the highest revision the lineage is known to
 * have reached.
 */
export function revisionAfter(reached: number, preferred: number): number {
  return preferred > reached && preferred <= MAX_FIRST_REVISION ? preferred : reached + REVISION_GAP
}

/**
 * The first revision for members that are restored separately, and therefore cannot use their clocks. Their first
 * leader raises it; see `assignIdentity`.
 *
 * @param isRaisedFirst false if the cluster may accept writes before that, because its feature level must rise first
 */
export function provisionalRevision(lastRevision: number, reached: number, isRaisedFirst: boolean): number {
  const { step, remainder } = PROVISIONAL
  const gap = Math.ceil((reached - lastRevision) / step) * step + remainder
  return lastRevision + (isRaisedFirst ? gap : Math.max(gap, REVISION_GAP))
}

/** The clusters whose state a standby holds, oldest first. */
export function sourcesOf({ sourceId, sourceIdentity, sourceAncestors = [] }: StandbyState): ClusterRef[] {
  return [...sourceAncestors.toReversed(), { clusterId: sourceId, identity: sourceIdentity }]
}

/** Appends the clusters whose state is inherited, oldest first, with the gap after the last of them. */
export function extendAncestors(
  { ancestors }: Lineage,
  predecessors: readonly ClusterRef[],
  gap: Pick<Ancestor, 'firstRevision' | 'lastRevision'>,
): Ancestor[] {
  const added = predecessors.map((predecessor, i) => ({
    ...predecessor,
    ...(i === predecessors.length - 1 ? gap : { lastRevision: 0, firstRevision: 0 }),
  }))
  return [...ancestors, ...added]
}

/**
 * Assigns a lineage its identity. If the store is still at a provisional first revision, also advances it to the
 * leader's clock. That adds a second gap, so that a watch started in the meantime can continue.
 *
 * @param clockRevision undefined if the revision must not change
 */
export function assignIdentity(
  lineage: Lineage,
  revision: number,
  identity: Uint8Array,
  clockRevision: number | undefined,
): { readonly lineage: Lineage; readonly revision: number } {
  const unchanged = { lineage: new Lineage(lineage.ancestors, identity), revision }
  const parent = lineage.ancestors.at(-1)
  if (clockRevision === undefined || parent?.firstRevision !== revision) return unchanged
  const gap = revision - parent.lastRevision
  const shouldAdvance =
    gap === REVISION_GAP ? clockRevision > revision : gap % PROVISIONAL.step === PROVISIONAL.remainder
  if (!shouldAdvance) return unchanged
  const firstRevision = revisionAfter(revision, clockRevision)
  if (firstRevision > MAX_FIRST_REVISION) return unchanged
  const ancestors = extendAncestors(lineage, [parent], { lastRevision: revision, firstRevision })
  return { lineage: new Lineage(ancestors, identity), revision: firstRevision }
}

/** The minimum id of a session that has an offset. */
export const MIN_SESSION_OFFSET = 2 ** 51

/**
 * The offset that a successor or standby adds to a log index to form a session id. It is random, so an id from
 * another cluster in the lineage matches no session here. Other clusters keep small ids, which are faster.
 */
export function sessionOffset({ identity, ancestors }: Lineage, following: StandbyState | undefined): number {
  if (identity === undefined || (ancestors.length === 0 && following === undefined)) return 0
  return MIN_SESSION_OFFSET + 8 * Buffer.from(identity).readUIntBE(8, 6)
}

/** The salt that makes a cluster's lease ids differ from every other cluster's. Undefined without an identity. */
export function leaseSalt({ identity }: Lineage): bigint | undefined {
  return identity && Buffer.from(identity).readBigUInt64BE()
}
