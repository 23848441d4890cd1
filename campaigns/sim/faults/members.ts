import type { MemberAction, MemberChangeRequest } from '../../../src/wire/admin/members.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { peerAddress } from '../engine/addresses.ts'
import type { Rng } from '../engine/rng.ts'
import type { World } from '../world.ts'
import type { Fault } from './fault.ts'

/** The interval between repair attempts while nodes are missing, in milliseconds. */
const REPAIR_MS = 200

/**
 * A leader that reports no missing nodes may have been replaced. If so, it steps down within this many milliseconds.
 */
const STALE_MS = 3000

function change(action: MemberAction, id: NodeId): MemberChangeRequest {
  return { action, id, peerAddress: peerAddress(id), clientAddress: '', incarnation: 0, featureLevel: 0 }
}

/** Requests membership changes from the leader, which refuses those that are invalid or too early. */
function requestChanges(world: World, changes: readonly MemberChangeRequest[], force: boolean): void {
  void world.leaderNode?.replica?.memberChanges.change({ changes, force })
}

function randomChange(world: World, rng: Rng): MemberChangeRequest {
  return change(rng.pick(['remove', 'remove', 'learner', 'voter']), world.leaderOrAny(rng))
}

/** Nodes leave the cluster, rejoin as learners, and become voters again. */
const members: Fault<World> = {
  name: 'members',
  weight: 6,
  minNodes: 3,
  durationMs: 3000,
  apply(world, rng) {
    const drawn = Array.from({ length: 1 + rng.below(3) }, () => randomChange(world, rng))
    const changes = drawn.filter(({ id }) => world.voterIds.includes(id))
    requestChanges(world, changes, rng.chance(0.5))
    return () => repair(world)
  },
}

/** Demotes some followers to learners for long enough to serve reads during other faults. */
const learners: Fault<World> = {
  name: 'learners',
  weight: 4,
  minNodes: 3,
  durationMs: 8000,
  apply(world, rng) {
    if (world.readReplicas.size > 0) return undefined
    const followers = rng.shuffled(world.voterIds.filter((id) => id !== world.leader))
    const demoted = followers.slice(0, 1 + rng.below(followers.length / 2))
    requestChanges(
      world,
      demoted.map((id) => change('learner', id)),
      true,
    )
    for (const id of demoted) world.readReplicas.add(id)
    return () => {
      world.readReplicas.clear()
      repair(world)
    }
  },
}

/**
 * Gradually makes all nodes voters again, except read replicas.
 *
 * @param completeSince the time since which no node has been missing
 */
function repair(world: World, completeSince?: number): void {
  const { leader } = world
  const listed = leader === undefined ? undefined : world.node(leader).replica?.memberChanges.list()
  const isInPlace = (id: NodeId): boolean =>
    listed?.some((member) => member.id === id && (member.voter || world.readReplicas.has(id))) === true
  const missing = world.voterIds.filter((id) => !isInPlace(id))
  const { now } = world.events
  // A leader that is paused cannot step down, so its list proves nothing.
  const since = missing.length === 0 && world.leaderNode?.isReady ? (completeSince ?? now) : undefined
  if (since !== undefined && now - since >= STALE_MS) return
  if (listed !== undefined && missing.length > 0) {
    const isMember = (id: NodeId): boolean => listed.some((member) => member.id === id)
    requestChanges(
      world,
      missing.map((id) => change(isMember(id) ? 'voter' : 'learner', id)),
      true,
    )
  }
  world.events.after(REPAIR_MS, () => repair(world, since))
}

export const MEMBER_FAULTS: readonly Fault<World>[] = [members, learners]
