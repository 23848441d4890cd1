import type { BalsaClient } from '../../../src/client/client.ts'
import { indexBudgetsFor } from '../../../src/config/memory.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import type { ConditionKind } from '../../../src/health/conditions.ts'
import { AMPLE_SPACE } from '../engine/disk.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import { createClient } from '../workload/library.ts'
import type { WorldView } from '../world-view.ts'
import { AMPLE_MEMORY } from './features.ts'
import type { SwarmSites } from './sites.ts'

const POLL_MS = 500

/** Memory is added once neither keys nor excess history have been left for this many polls. */
const MAX_FRUITLESS_POLLS = 30

/** The number of polls for which a repair may wait for a low disk. */
const MAX_REPAIR_POLLS = 60

/** The number of polls after which a standby should have replayed a delete, and after which it gets more memory. */
const STANDBY_POLLS = Object.freeze({ toDelete: 8, toAddMemory: 12 })

/**
 * Reads every node's conditions. Once the faults have ended, it applies the remedies that they name, and no others.
 * It does as little as they allow, so that the cluster has to do the rest by itself.
 */
export class SwarmOperator {
  /** Set once no application depends on its keys. */
  mayDeleteKeys = false
  /** Cleared by a check that needs a full store. */
  mayAddMemory = true
  /** Until this is set, a low disk gets more space only if it blocks all writes, or a repair. */
  freesAllDisks = false
  /** The end of the last poll interval in which it restarted a node, or had to make room for writes or at the standby. */
  readonly remedyUntil = { restart: 0, room: 0, standby: 0 }
  readonly #world: WorldView
  readonly #sites: SwarmSites | undefined
  readonly #process: Process
  readonly #client: BalsaClient
  /** The number of consecutive polls at which the standby was low on memory at this revision. */
  #stall = { revision: 0, polls: 0 }
  #fruitlessPolls = 0
  #blockedRepairPolls = 0

  constructor(world: WorldView, sites: SwarmSites | undefined) {
    this.#world = world
    this.#sites = sites
    this.#process = new Process('operator', world.events)
    this.#client = createClient(this.#process, world, world.ids, Rng.of(world.plan.seed, 'operator'))
  }

  start(): void {
    this.#work().catch((error: unknown) => this.#world.threw(error))
  }

  /** Describes a condition that some node still has, other than one whose message contains `ignored`. */
  findProblem(ignored?: string): string | undefined {
    for (const { id, up, conditions, memoryBytes, replica } of [
      ...this.#world.nodes,
      ...this.#standbyNodes,
    ]) {
      if (!up) return `${id} is down`
      const condition = conditions.find(({ message }) => ignored === undefined || !message.includes(ignored))
      if (condition !== undefined) return `${id}: ${condition.message}`
      if (replica!.machine.indexUsage.totalBytes > indexBudgetsFor(memoryBytes).totalBytes)
        return `${id} keeps running, although it is too small for the keys`
    }
    return undefined
  }

  get #standbyNodes(): readonly SimulatedNode[] {
    return this.#sites?.standby?.nodes ?? []
  }

  async #work(): Promise<void> {
    for (;;) {
      await this.#process.sleep(POLL_MS)
      const own = this.#survey(this.#world.nodes, 'conditions')
      const standby = this.#survey(this.#standbyNodes, 'conditions of the standby')
      if (this.#world.isInjectingFaults) continue
      this.#freeDisks(own('disk low'), standby('disk low'))
      this.#unblockRepair(own('connected'), own('disk low'))
      if (own('clock').length > 0) for (const node of this.#world.nodes) node.skewWallClock(0)
      const isLowOnMemory = own('memory low').length > 0
      if (isLowOnMemory) this.#hasRemedy('room')
      if (standby('memory low').length > 0) this.#hasRemedy('standby')
      this.#relieveStandby(standby('memory low'))
      await this.#relieve(own('memory low')).catch((error: unknown) => {
        if (!(error instanceof BalsaError)) throw error
      })
      if (isLowOnMemory) this.#hasRemedy('room')
    }
  }

  #hasRemedy(kind: keyof SwarmOperator['remedyUntil']): void {
    this.remedyUntil[kind] = this.#world.events.now + POLL_MS
  }

  /** Returns a function that lists the nodes with a condition. */
  #survey(nodes: readonly SimulatedNode[], title: string): (kind: ConditionKind) => SimulatedNode[] {
    const kinds = nodes.map(({ conditions }) => conditions.map(({ kind }) => kind))
    for (const kind of kinds.flat()) this.#world.traits.add(`${title}: ${kind}`)
    return (kind) => nodes.filter((_, i) => kinds[i]!.includes(kind))
  }

  #freeDisks(own: readonly SimulatedNode[], standby: readonly SimulatedNode[]): void {
    const voters = own.filter(this.#isVoter)
    const needed = 2 * voters.length >= this.#voterIds.length ? voters.slice(0, 1) : []
    for (const node of this.freesAllDisks ? [...own, ...standby] : needed) this.#freeDisk(node)
  }

  /**
   * A node with a low disk gets no vote if the cluster would then tolerate fewer failures. That can happen while a voter
   * is impaired, or if the majority would grow.
   */
  #unblockRepair(withoutData: readonly SimulatedNode[], low: readonly SimulatedNode[]): void {
    const waiting = low.filter(
      (node) => !this.#isVoter(node) && this.#world.plan.swarm!.readReplica !== node.id,
    )
    const growsMajority = this.#voterIds.length % 2 === 1
    const isBlocked = waiting.length > 0 && (growsMajority || [...withoutData, ...low].some(this.#isVoter))
    this.#blockedRepairPolls = isBlocked ? this.#blockedRepairPolls + 1 : 0
    if (this.#blockedRepairPolls > MAX_REPAIR_POLLS) for (const node of waiting) this.#freeDisk(node)
  }

  get #voterIds(): string[] {
    const members = this.#world.leaderNode?.replica?.memberChanges.list() ?? []
    return members.filter(({ voter }) => voter).map(({ id }) => id)
  }

  readonly #isVoter = ({ id }: SimulatedNode): boolean => this.#voterIds.includes(id)

  #freeDisk({ disk, id }: SimulatedNode): void {
    this.#note(`frees space on ${id}`)
    this.#hasRemedy(this.#world.ids.includes(id) ? 'room' : 'standby')
    disk.behavior.freeBytes = AMPLE_SPACE
  }

  async #relieve(low: readonly SimulatedNode[]): Promise<void> {
    const world = this.#world
    const { features, memoryRemedy } = world.plan.swarm!
    for (const node of low) {
      const smallest = node.replica?.view().memory?.node
      if (smallest !== undefined && memoryRemedy === 'add memory' && this.mayAddMemory)
        this.#addMemory(world.node(smallest))
    }
    if (memoryRemedy === 'add memory' || !low.some(({ replica }) => replica?.view().memory!.isLow)) return
    if (!this.mayDeleteKeys) return
    this.#note('deletes all keys')
    const { deleted, revision } = await this.#client.deleteRange({ prefix: '' })
    // Tiny rows can fill a node with tombstones, which go only after further writes.
    const leader = world.leaderNode?.replica
    this.#fruitlessPolls =
      deleted === 0 && leader && leader.historyUse.usedRatio <= 1 ? this.#fruitlessPolls + 1 : 0
    if (this.#fruitlessPolls > MAX_FRUITLESS_POLLS) this.#addMemory(world.node(leader!.view().memory!.node))
    // Only these settings make a node keep history for which it has no room.
    if (features.has('history-limits')) await this.#client.compact(revision)
  }

  /** A standby's keys can only be deleted at its source. If they do not fit until then, it needs more memory. */
  #relieveStandby(low: readonly SimulatedNode[]): void {
    const world = this.#world
    const { primary, standby } = this.#sites ?? {}
    const revision = standby?.revision ?? 0
    const isStalled = low.length > 0 && revision === this.#stall.revision
    const { polls } = (this.#stall = { revision, polls: isStalled ? this.#stall.polls + 1 : 0 })
    if (polls >= STANDBY_POLLS.toAddMemory)
      for (const { replica } of low) if (replica) this.#addMemory(standby!.node(replica.view().memory!.node))
    if (polls !== STANDBY_POLLS.toDelete || primary!.step!.compactedRevision > revision) return
    const next = world.ledger.changesOf(revision + 1)
    const { copying, error = '' } = standby!.leader?.services?.standby.status ?? {}
    if (
      !copying &&
      error.startsWith('low on') &&
      next.length > 0 &&
      next.every(({ now }) => now.value === undefined)
    )
      world.broken('standbys', `it refuses revision ${revision + 1}, which only deletes keys: ${error}`)
  }

  #addMemory(node: SimulatedNode): void {
    if (node.memoryBytes === AMPLE_MEMORY) return
    this.#note(`restarts ${node.id} with more memory`)
    this.#hasRemedy(this.#world.ids.includes(node.id) ? 'restart' : 'standby')
    node.memoryBytes = AMPLE_MEMORY
    if (node.crash(false)) node.start()
  }

  #note(what: string): void {
    this.#world.trace.note('operator', () => what)
  }
}
