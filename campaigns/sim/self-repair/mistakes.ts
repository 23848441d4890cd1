import type { AssembledNode } from '../../../src/server/assembly.ts'
import { examine } from '../../../src/storage/recovery/examination.ts'
import { makeNewCluster } from '../../../src/storage/recovery/new-cluster.ts'
import type { DiskImage } from '../engine/disk.ts'
import { runMicrotasks } from '../engine/microtasks.ts'
import { Network } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { DEFAULT_SETUP, isRetired, type NodeHost, SimulatedNode } from '../node.ts'
import type { World } from '../world.ts'
import { reportUnrepaired, runUntilRepaired } from './faults.ts'

// An operator's mistakes with disks. Only a node that runs and is reachable can detect one, so they come after the
// faults, in whatever state those have left the cluster, and with the clients still working.

/** Longer than the delay of any restart that a fault has scheduled, in milliseconds. */
const QUIET_MS = 2000

/** The time allowed for detecting a mistake, in milliseconds. A refused node tries again every five seconds. */
const DETECTION_MS = 12_000

const MISTAKES = {
  'retired copies': restoreRetiredCopies,
  'earlier installation': mountEarlierInstallation,
  'unfinished recovery': recoverOnlyOneNode,
} as const

/** Makes the plan's mistake, checks that it does no harm, and corrects it. */
export function makeMistake(world: World): void {
  const mistake = world.plan.selfRepair?.mistake
  if (mistake === undefined || world.breach !== undefined) return
  wait(world, QUIET_MS)
  expectRepair(world)
  world.trace.note('!', () => `mistake: ${mistake}`)
  world.faults.set(mistake, 1)
  MISTAKES[mistake](world, Rng.of(world.plan.seed, 'mistake'))
  for (const node of world.nodes) node.start()
  expectRepair(world)
}

/** Self-repair replaces the disks of a majority, and then snapshots of the old ones are put back. */
function restoreRetiredCopies(world: World, rng: Rng): void {
  const nodes = rng.shuffled(world.nodes)
  const victims = nodes.slice(0, (nodes.length >> 1) + 1)
  const witnesses = nodes.slice(victims.length)
  const images = victims.map(({ disk }) => disk.image())
  // A witness with a new disk has never seen the old ones.
  for (const node of rng.chance(0.3) ? nodes : victims) {
    node.crash(rng.chance(0.5))
    node.swapDisk()
    node.start()
    expectRepair(world)
  }
  wait(world, rng.between(200, 2000))
  const isLate = rng.chance(0.3)
  for (const node of isLate || rng.chance(0.5) ? nodes : victims) node.crash(rng.chance(0.5))
  if (!isLate) for (const node of witnesses) node.start()
  wait(world, QUIET_MS)
  // If nobody who knows better is running, the copies do serve, so clients must stay away from them.
  const copies = victims.map((node, i) => new Stranger(hostOf(world), node, images[i], isLate))
  for (const copy of copies) copy.start()
  if (isLate) {
    wait(world, rng.between(0, 4000))
    for (const node of witnesses) node.start()
  }
  const haveStopped = (): boolean => {
    const leader = copies.find(({ replica }) => replica?.status.role === 'leader')
    if (leader && !world.excuse('no witness is running', isLate))
      world.broken('one history', `a retired copy of ${leader.id} became the leader`)
    return copies.every(({ stopReason }) => isRetired(stopReason))
  }
  // A node learns nothing about one that refuses it as a stranger; see "What is not detected" in docs/node-reference.md.
  const hasRemovedWitnesses = ({ replica }: SimulatedNode): boolean => {
    const members = replica?.core.view().configurations.at(-1)!.configuration.contacts
    return witnesses.every(({ id }) => members?.has(id) === false)
  }
  world.checked('stopping retired copies')
  if (wait(world, DETECTION_MS, haveStopped)) return
  if (!world.excuse('the copies have removed the witnesses', copies.some(hasRemovedWitnesses)))
    world.broken('one history', `a retired copy did not stop within ${DETECTION_MS} ms`)
}

/** A node starts on a volume of an earlier cluster that had the same settings. */
function mountEarlierInstallation(world: World, rng: Rng): void {
  const network = new Network(world.events, rng, world.plan.latencyMs, { delivered() {}, lost() {} })
  const earlier = world.nodes.map(
    (node) => new Stranger({ ...hostOf(world), network }, node, undefined, false),
  )
  for (const node of earlier) node.start()
  const leftover = rng.pick(earlier)
  wait(world, DETECTION_MS, () => leftover.replica?.machine.lineage.identity !== undefined)
  // Long enough for a checkpoint, but usually shorter than their interval.
  wait(world, rng.between(1000, 3000))
  const { identity } = leftover.replica?.machine.lineage ?? {}
  for (const node of earlier) node.end()
  if (world.excuse('the earlier cluster has no identity', identity === undefined)) return
  world.checked('refusing an earlier installation')
  const victim = world.node(leftover.id)
  victim.crash(true)
  const stranger = new Stranger(hostOf(world), victim, leftover.disk.image(), true)
  stranger.start()
  wait(world, DETECTION_MS, () => {
    const { incarnation } = stranger.replica?.standing().identity ?? {}
    const { contacts } = world.leader
      ? world.node(world.leader).replica!.core.view().configurations.at(-1)!.configuration
      : {}
    const isMember = incarnation !== undefined && contacts?.get(victim.id)?.incarnation === incarnation
    if (isMember || stranger.replica?.status.leader !== undefined)
      world.broken('one history', `${victim.id} was admitted with the data of another cluster`)
    return false
  })
  if (!stranger.up) world.broken('one history', `${victim.id} stopped instead of being refused`)
  stranger.end()
}

/** One node is turned into a new cluster, as by a restore, but the others keep their data. */
function recoverOnlyOneNode(world: World, rng: Rng): void {
  // For a moment, the others still forward requests to a leader's address.
  const victim = world.leader && rng.chance(0.5) ? world.node(world.leader) : rng.pick(world.nodes)
  const others = world.nodes.filter((node) => node !== victim)
  const startsFirst = rng.chance(0.5)
  const stranger = new Stranger(hostOf(world), victim, victim.disk.image(), true)
  let isRecovered = false
  recover(stranger, new Process('operator', world.events), rng).then(
    () => (isRecovered = true),
    (error) => world.threw(error),
  )
  wait(world, DETECTION_MS, () => isRecovered)
  for (const node of startsFirst ? world.nodes : [victim]) node.crash(true)
  stranger.start()
  world.checked('one cluster after a recovery')
  if (startsFirst) {
    if (!wait(world, DETECTION_MS, () => isReady(stranger)))
      world.broken('one cluster', `${victim.id} is not ready, although no other node runs`)
    for (const node of others) node.start()
    // It cannot know of the others before they call.
    wait(world, world.plan.electionMs)
  }
  wait(world, DETECTION_MS, () => {
    if (isReady(stranger) && others.some(isReady)) world.broken('one cluster', 'two clusters are ready')
    return false
  })
  if (stranger.hasForwardedRequest)
    world.broken('one cluster', `${victim.id} accepted a request of the old cluster`)
  if (!others.some(isReady)) world.broken('one cluster', 'the old cluster is not ready either')
  stranger.end()
}

async function recover(node: SimulatedNode, operator: Process, rng: Rng): Promise<void> {
  const disk = node.disk.mount(operator)
  const found = await examine(disk, operator.clock)
  await makeNewCluster(
    disk,
    operator.clock,
    { identity: found.identity!, log: found.log! },
    { pickIncarnation: () => 1 + rng.below(2 ** 31), randomBytes: (count) => rng.bytes(count) },
  )
  await found.close()
}

/** A process with a node's settings, but on a disk that is not part of the checked history. */
class Stranger extends SimulatedNode {
  /** True once it has accepted a request that another node forwarded. */
  hasForwardedRequest = false
  #isOver = false

  constructor(host: NodeHost, { id }: SimulatedNode, image: DiskImage | undefined, isHidden: boolean) {
    super(host, id, { ...DEFAULT_SETUP, isHidden })
    if (image !== undefined) this.disk.restore(image)
    this.mayBeRetired = true
  }

  protected override assembled({ observer }: AssembledNode): void {
    const attempted = observer.attempted.bind(observer)
    observer.attempted = (request) => {
      this.hasForwardedRequest ||= request.caller.forwarded === true
      attempted(request)
    }
  }

  override start(): void {
    if (!this.#isOver && this.stopReason === undefined) super.start()
  }

  end(): void {
    this.#isOver = true
    this.crash(true)
  }
}

/** The world without its checkers, and with other random numbers. */
function hostOf(world: World): NodeHost {
  const { events, ids, network, plan, trace } = world
  const broken = (rule: string, what: string): void => world.broken(rule, what)
  return { events, ids, network, trace, broken, plan: { ...plan, seed: plan.seed + 2 ** 31 }, applied() {} }
}

function isReady({ replica }: SimulatedNode): boolean {
  if (replica?.status.leader === undefined) return false
  const { notReady, notServing } = replica.view()
  return notReady === undefined && notServing === undefined
}

function expectRepair(world: World): void {
  runMicrotasks()
  const broken = runUntilRepaired(world)
  if (broken.length > 0) reportUnrepaired(world, broken)
}

function wait(world: World, milliseconds: number, isDone?: () => boolean): boolean {
  runMicrotasks()
  return world.until(world.events.now + milliseconds, isDone)
}
