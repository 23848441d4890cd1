import type { MemberAction, MemberChangeRequest } from '../../../src/wire/members.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { peerAddress } from '../engine/addresses.ts'
import type { Dice } from '../engine/dice.ts'
import type { World } from '../world.ts'
import type { Fault } from './fault.ts'

/** While nodes are missing, somebody looks after it this often, in milliseconds. */
const REPAIR_MS = 200

/** A leader that says that nobody is missing may have been replaced. It steps down within this time, in milliseconds. */
const STALE_MS = 3000

function change(action: MemberAction, id: NodeId): MemberChangeRequest {
  return { action, id, peerAddress: peerAddress(id), clientAddress: '', incarnation: 0, featureLevel: 0 }
}

/**
 * Asks the leader for changes. It refuses those that make no sense, or come too early. A leader of an older release does not
 * know such requests.
 */
function ask(world: World, changes: readonly MemberChangeRequest[], force: boolean): void {
  const leader = world.leader === undefined ? undefined : world.node(world.leader)
  if (leader?.isOld === false) void leader.replica?.memberChanges.change({ changes, force })
}

function drawn(world: World, dice: Dice): MemberChangeRequest {
  return change(dice.pick(['remove', 'remove', 'learner', 'voter']), world.leaderOrAny(dice))
}

/** Nodes leave the cluster, come back as learners, and vote again. */
const members: Fault<World> = {
  name: 'members',
  weight: 6,
  leastNodes: 3,
  lastsMs: 3000,
  apply(world, dice) {
    const changes = Array.from({ length: 1 + dice.below(3) }, () => drawn(world, dice))
    ask(world, changes, dice.chance(0.5))
    return () => repair(world)
  },
}

/** Some followers are learners for long enough to serve reads while other things go wrong. */
const learners: Fault<World> = {
  name: 'learners',
  weight: 4,
  leastNodes: 3,
  lastsMs: 8000,
  apply(world, dice) {
    if (world.readReplicas.size > 0) return undefined
    const followers = dice.shuffled(world.ids.filter((id) => id !== world.leader))
    const demoted = followers.slice(0, 1 + dice.below(followers.length / 2))
    ask(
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

/** Makes all nodes voters again, except read replicas, step by step. @param wholeSince since when nobody has been missing */
function repair(world: World, wholeSince?: number): void {
  const { leader } = world
  const listed = leader === undefined ? undefined : world.node(leader).replica?.memberChanges.list()
  const isInPlace = (id: NodeId): boolean =>
    listed?.some((member) => member.id === id && (member.voter || world.readReplicas.has(id))) === true
  const missing = world.ids.filter((id) => !isInPlace(id))
  const { now } = world.events
  const since = missing.length > 0 ? undefined : (wholeSince ?? now)
  if (since !== undefined && now - since >= STALE_MS) return
  if (listed !== undefined && missing.length > 0) {
    const isMember = (id: NodeId): boolean => listed.some((member) => member.id === id)
    ask(
      world,
      missing.map((id) => change(isMember(id) ? 'voter' : 'learner', id)),
      true,
    )
  }
  world.events.after(REPAIR_MS, () => repair(world, since))
}

export const MEMBER_FAULTS: readonly Fault<World>[] = [members, learners]
