import { Random } from '../../../src/raft/random.ts'
import { Cluster, type Transfer } from './cluster.ts'
import type { MemberChange } from '../../../src/raft/configuration.ts'
import { command, textOf } from './entries.ts'
import { EntryKind, type NodeId } from '../../../src/raft/types.ts'
import type { ModelServer } from './server.ts'

/** What happened in a run, to show that it exercised something. */
export interface ChaosCounts {
  steps: number
  committed: number
  acknowledged: number
  reads: number
  crashes: number
  terms: number
  fetches: number
  snapshots: number
  compactions: number
  transfers: number
  /** Committed membership changes. */
  changes: number
  /** Reads that were served under a lease. */
  leased: number
  /** Reads that followers and learners served. */
  followerReads: number
  /** Read rounds and requests that started while others were in flight. */
  pipelined: number
  /** Cycles in which a core was given several inputs. */
  cycles: number
}

export interface ChaosOptions {
  /** The servers that found the cluster. */
  readonly size: number
  /** Empty servers that may join. Without any, the members never change. */
  readonly spares?: number
  /** Whether clients also issue lease reads to each leader. */
  readonly leases?: boolean
}

/**
 * A cluster subjected to random events from a single seed. Messages are delivered, lost, duplicated and reordered;
 * servers tick, sleep, crash and restart; disks are slow and lose unpersisted writes; clients write and read; leaders
 * transfer leadership. Every invariant is checked after every step.
 */
export class Chaos {
  readonly cluster: Cluster
  readonly counts: ChaosCounts
  readonly #random: Random
  /** Leadership transfers use a separate RNG, so that they do not shift a seed's other random choices. */
  readonly #transferRng: Random
  /** Pending commands, and the server at which each was proposed. */
  readonly #waiting = new Map<string, NodeId>()
  #nextId = 1
  /** Snapshots in flight. */
  readonly #transfers: Transfer[] = []
  /** A paused server. It does and receives nothing, then resumes with its old state. */
  #asleep: NodeId | undefined
  /** How often the oldest message is delivered first, in percent. */
  readonly #inOrder: number
  /** How often time advances relative to other actions, in thousandths above the minimum. */
  readonly #tickRate: number

  /** How often the members change, in thousandths. */
  readonly #memberChangeRate: number
  /** The clock by which all leaders measure their leases. */
  #now = 1
  readonly #leaseRng: Random | undefined

  constructor(seed: number, { size, spares = 0, leases = false }: ChaosOptions) {
    this.#leaseRng = leases ? new Random(seed) : undefined
    this.counts = {
      steps: 0,
      committed: 0,
      acknowledged: 0,
      reads: 0,
      crashes: 0,
      terms: 0,
      fetches: 0,
      snapshots: 0,
      compactions: 0,
      changes: 0,
      transfers: 0,
      leased: 0,
      followerReads: 0,
      pipelined: 0,
      cycles: 0,
    }
    this.#random = new Random(seed)
    this.#transferRng = new Random(seed)
    this.#memberChangeRate = spares > 0 ? 1 + this.#random.below(20) : 0
    this.#inOrder = 30 + this.#random.below(70)
    this.#tickRate = this.#random.below(60)
    const small = { electionTicks: 4, maxAppendBytes: 120, maxInFlightBytes: 300, maxInFlightEntries: 6 }
    // The first tick of a server's promise may come immediately, so it does not count.
    const longer = { electionTicks: 10, leaseMs: 9, firstElectionTicks: 1 }
    this.cluster = new Cluster({
      size,
      raft: { ...small, ...(leases && longer), maxTailBytes: 1500, maxApplyBytes: 150, seed },
      observer: {
        stepped: (server, input, output) => {
          if (input.type === 'readIndex' && input.now !== undefined) this.counts.leased += output.reads.length
          if (input.type === 'pipelineReads' && output.messages.length > 0) this.counts.pipelined++
          this.counts.reads += output.reads.length
          if (server.view.role !== 'leader') this.counts.followerReads += output.reads.length
          this.counts.fetches += output.fetches.length
          this.counts.terms = Math.max(this.counts.terms, server.view.term)
        },
        installed: () => void this.counts.snapshots++,
        applied: (server, entry) => {
          if (this.#waiting.get(textOf(entry)) !== server.id) return
          this.#waiting.delete(textOf(entry))
          this.counts.acknowledged++
          this.cluster.invariants.acknowledged(entry.index)
        },
      },
    })
    for (let i = 1; i <= spares; i++) this.cluster.join(`n${size + i}`)
    for (const server of this.cluster.servers.values()) {
      server.auto.persist = server.auto.apply = server.auto.fetch = false
    }
  }

  /** Performs `steps` random actions. */
  run(steps: number): void {
    for (let i = 0; i < steps; i++) this.#act()
    this.#count()
  }

  /** Ends all faults, and advances time until the cluster has settled. */
  recover(): void {
    this.cluster.heal()
    this.#asleep = undefined
    for (const server of this.cluster.servers.values()) {
      if (!server.up) this.cluster.restart(server.id)
      server.auto.persist = server.auto.apply = server.auto.fetch = true
      server.settle()
    }
    for (const transfer of this.#transfers.splice(0)) {
      this.cluster.deliverSnapshot(this.cluster.server(transfer.snapshot.from), transfer)
    }
    this.cluster.run()
    this.cluster.pass(200)
    this.#count()
  }

  #count(): void {
    const { committed, steps } = this.cluster.invariants
    this.counts.steps = steps
    this.counts.committed = committed.length
    this.counts.changes = committed.filter(({ kind }) => kind === EntryKind.Configuration).length
  }

  #act(): void {
    const { cluster } = this
    const dice = this.#random.below(1000)
    const server = this.#anyServer()
    this.#sleepOrWake()
    if (this.#memberChangeRate > 0 && this.#random.below(1000) < this.#memberChangeRate) this.#changeMembers()
    if (this.#transferRng.below(400) === 0) this.#transferLeadership()
    if (this.#leaseRng?.below(10) === 0) this.#readUnderLease()
    if (server.up && server.id !== this.#asleep && this.#chance(4)) this.#cycle(server)
    else if (dice < 450) this.#deliver()
    else if (dice < 470) this.#lose()
    else if (dice < 490) this.#deliver(true)
    else if (dice < 491) this.#breakAnyLink(server.id)
    else if (dice < 495) this.#partition()
    else if (dice < 500) cluster.heal()
    else if (!server.up) {
      if (this.#chance(10)) cluster.restart(server.id, this.#chance(50) ? this.#random.below(8) : undefined)
    } else if (server.id === this.#asleep) return
    else if (dice < 580 + this.#tickRate) this.#tick(server)
    else if (dice < 760) this.#disk(server)
    else if (dice < 840) this.#machine(server)
    else if (dice < 880) server.completeFetch()
    else if (dice < 942) this.#write()
    else if (dice < 977) this.#read()
    else if (dice < 986) this.#checkpoint(server)
    else if (dice < 996) this.#deliverSnapshot(server)
    else this.#crash(server)
  }

  /**
   * With leases, time advances for all servers together, and each ticks at most once per unit. A promise therefore
   * lasts at least as many time units as it has ticks, minus one.
   */
  #tick(server: ModelServer): void {
    if (this.#leaseRng === undefined) return server.tick()
    if (this.#leaseRng.below(this.cluster.servers.size) > 0) return
    this.#now++
    for (const each of this.cluster.servers.values()) {
      if (each.up && each.id !== this.#asleep && this.#leaseRng.below(20) > 0)
        each.step({ type: 'tick', now: this.#now })
    }
  }

  /** Gives a core several inputs in any order, and collects one output. */
  #cycle(server: ModelServer): void {
    this.counts.cycles++
    server.gather(() => {
      for (let left = 2 + this.#random.below(6); left > 0; left--) {
        const dice = this.#random.below(100)
        if (dice < 60) this.#deliverTo(server)
        else if (dice < 70) this.#disk(server)
        else if (dice < 80) server.apply()
        else if (dice < 90) server.give({ type: 'readIndex', id: this.#nextId++ })
        else this.#reportApplied(server)
      }
      if (server.view.role === 'leader' && this.#chance(30)) this.#writeAt(server)
    })
  }

  #deliverTo(server: ModelServer): void {
    const at = this.cluster.pool.findIndex(({ to }) => to === server.id)
    const message = this.cluster.pool[at]
    if (message === undefined) return
    this.#removeAt(at)
    if (!this.cluster.isCut(message.from, message.to)) server.give({ type: 'message', message })
  }

  /** A random server reports its applied index, as in the response to a forwarded write. */
  #reportApplied(server: ModelServer): void {
    const other = this.#anyServer()
    if (other.up) server.give({ type: 'committed', term: other.view.term, index: other.machineIndex })
  }

  /** Also trims the log, usually as far as allowed. */
  #checkpoint(server: ModelServer): void {
    if (this.#chance(80)) server.checkpoint()
    const { firstIndex } = server.view
    const { applied } = server.disk.checkpoint
    if (this.#chance(70))
      server.compact(this.#chance(70) ? applied : Math.min(applied, firstIndex + this.#random.below(4)))
    if (server.view.firstIndex > firstIndex) this.counts.compactions++
  }

  /** Takes a snapshot from a leader, or handles one taken earlier: delivers it late, duplicates it or loses it. */
  #deliverSnapshot(server: ModelServer): void {
    const taken = server.takeSnapshot()
    if (taken !== undefined) this.#transfers.push(taken)
    if (this.#transfers.length === 0) return
    const at = this.#random.below(this.#transfers.length)
    const transfer = this.#transfers[at]!
    const sender = this.cluster.server(transfer.snapshot.from)
    if (transfer.request.to === this.#asleep || sender.id === this.#asleep) return
    if (this.#chance(80)) this.#transfers.splice(at, 1)
    if (this.#chance(80)) this.cluster.deliverSnapshot(sender, transfer)
    else if (sender.up) sender.step({ type: 'snapshotSent', request: transfer.request, position: undefined })
  }

  #deliver(keep = false): void {
    const { pool } = this.cluster
    const at = this.#anyMessage()
    const message = pool[at]
    if (message === undefined) return
    if (!keep) this.#removeAt(at)
    this.cluster.deliverOne(message)
  }

  /** Loses a message partway, after some of its chunks have arrived. */
  #lose(): void {
    const at = this.#anyMessage()
    const message = this.cluster.pool[at]
    if (message === undefined) return
    const { from, to } = message
    if (this.cluster.server(to).up) this.cluster.server(to).step({ type: 'alive', peer: from })
    this.#removeAt(at)
  }

  /** Pauses a server long enough for the others to notice. Leaders are picked disproportionately often. */
  #sleepOrWake(): void {
    const dice = this.#random.below(1500)
    if (this.#asleep !== undefined) {
      if (dice >= 3) return
      const woken = this.cluster.server(this.#asleep)
      this.#asleep = undefined
      this.#readAt(woken) // a client request that arrived during the pause
    } else if (dice === 0) {
      this.#asleep = (this.#chance(70) ? this.#anyLeader() : undefined)?.id ?? this.#anyServer().id
    }
  }

  /** The position in the network of the next message to act on. */
  #anyMessage(): number {
    const { pool } = this.cluster
    let at = this.#chance(this.#inOrder) ? 0 : this.#random.below(pool.length)
    while (at < pool.length && pool[at]!.to === this.#asleep) at++
    return at
  }

  #removeAt(at: number): void {
    this.cluster.pool.splice(at, 1)
  }

  #disk(server: ModelServer): void {
    server.persist(1 + this.#random.below(server.pendingWrites.length))
  }

  #machine(server: ModelServer): void {
    if (server.pendingInstall) server.install()
    server.apply(1 + this.#random.below(server.pendingApply.length))
    if (this.#chance(30)) server.step({ type: 'tellCommit' })
  }

  #write(): void {
    const leader = this.#anyLeader()
    if (leader !== undefined) this.#writeAt(leader)
  }

  #writeAt(leader: ModelServer): void {
    const text = `set k${this.#random.below(5)} v${this.#nextId++}`
    this.#waiting.set(text, leader.id)
    leader.propose(command(text))
  }

  /** Asks a leader for one to three simultaneous changes. It refuses invalid or premature ones. */
  #changeMembers(): void {
    const changes = Array.from({ length: 1 + this.#random.below(3) }, (): MemberChange => {
      const type = (['voter', 'voter', 'learner', 'remove'] as const)[this.#random.below(4)]!
      return { type, id: this.#anyServer().id }
    })
    this.#anyLeader()?.step({ type: 'reconfigure', changes })
  }

  /** Reads at a random leader, or at any server. */
  #read(): void {
    const server = this.#chance(50) ? this.#anyLeader() : this.#anyServer()
    if (server !== undefined && server.id !== this.#asleep) this.#readAt(server)
  }

  #readAt(server: ModelServer): void {
    if (!server.up) return
    server.step({ type: 'readIndex', id: this.#nextId++ })
    if (this.#nextId % 2 === 0) server.step({ type: 'pipelineReads' })
  }

  /** Reads at every server that believes it is the leader. A resuming server may get a read before any message. */
  #readUnderLease(): void {
    for (const leader of this.cluster.leaders) {
      if (leader.id !== this.#asleep) leader.step({ type: 'readIndex', id: this.#nextId++, now: this.#now })
    }
  }

  /** Transfers to one of the others, or to whichever is ready first. */
  #transferLeadership(): void {
    const leader = this.cluster.leaders.find(({ id }) => id !== this.#asleep)
    if (leader === undefined) return
    const others = this.cluster.ids.filter((id) => id !== leader.id)
    const first = this.#transferRng.below(2 * others.length)
    const { status } = leader.step({
      type: 'transferLeadership',
      to: first < others.length ? [others[first]!] : others,
    })
    if (status !== undefined) this.counts.transfers++
  }

  #crash(server: ModelServer): void {
    this.counts.crashes++
    for (const [text, id] of this.#waiting) if (id === server.id) this.#waiting.delete(text)
    this.cluster.crash(server.id, this.#random.below(server.pendingWrites.length + 1))
    for (const id of this.cluster.ids) if (this.#chance(70)) this.#breakLink(server.id, id)
  }

  #breakAnyLink(id: NodeId): void {
    const other = this.#anyOther(id)
    if (other !== undefined) this.#breakLink(id, other)
  }

  /** Messages in flight on the link may still arrive, over its replacement. */
  #breakLink(a: NodeId, b: NodeId): void {
    for (const [id, peer] of [
      [a, b],
      [b, a],
    ] as const) {
      const server = this.cluster.server(id)
      if (server.up && id !== peer && id !== this.#asleep) server.step({ type: 'linkLost', peer })
    }
  }

  #partition(): void {
    const away = this.#anyServer().id
    if (this.#chance(50)) return this.cluster.isolate(away)
    const other = this.#anyOther(away)
    if (other !== undefined) this.cluster.cut(away, other)
  }

  #anyServer(): ModelServer {
    return this.cluster.server(`n${1 + this.#random.below(this.cluster.servers.size)}`)
  }

  /** Undefined if there is no other server. */
  #anyOther(id: NodeId): NodeId | undefined {
    const others = this.cluster.ids.filter((other) => other !== id)
    return others[this.#random.below(others.length)]
  }

  #anyLeader(): ModelServer | undefined {
    const leaders = this.cluster.leaders.filter(({ id }) => id !== this.#asleep)
    return leaders[this.#random.below(leaders.length)]
  }

  #chance(percent: number): boolean {
    return this.#random.below(100) < percent
  }
}
