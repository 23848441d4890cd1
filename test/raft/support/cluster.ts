import { ModelServer, type ServerObserver } from './server.ts'
import { Invariants } from './invariants.ts'
import { command, entriesOfTerms } from './entries.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { configurationCodec } from '../../../src/wire/log/configuration.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import type { RaftOptions } from '../../../src/raft/state.ts'
import type { Output } from '../../../src/raft/boundary.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { NodeId, Term } from '../../../src/raft/types.ts'

/** Options for tests: an election timeout of 10 ticks, and a heartbeat every tick. */
export function raftOptions(
  id: NodeId,
  voters: readonly NodeId[],
  options: Partial<RaftOptions> = {},
): RaftOptions {
  return {
    id,
    initialConfiguration: configurationOf(voters),
    electionTicks: 10,
    heartbeatTicks: 1,
    leaseMs: 90,
    maxAppendBytes: 1 << 20,
    maxInFlightBytes: 1 << 20,
    maxInFlightEntries: 256,
    maxTailBytes: 1 << 20,
    maxApplyBytes: 1 << 20,
    seal: sealEntries,
    configurationCodec,
    ...options,
    seed: (options.seed ?? 1) * 1000 + voters.indexOf(id),
  }
}

/** What a server has on disk before it starts: a log, written as the terms of its entries, and hard state. */
export interface InitialDisk {
  readonly log?: readonly Term[]
  readonly term?: Term
  readonly votedFor?: NodeId
}

export interface ClusterOptions {
  /** How many servers, n1 to nN. */
  readonly size?: number
  readonly raft?: Partial<RaftOptions>
  readonly found?: Readonly<Record<NodeId, InitialDisk>>
  /** Notified of everything, before the invariants are checked. */
  readonly observer?: Partial<ServerObserver>
}

/** A snapshot in flight, and the request it is for. */
export type Transfer = NonNullable<ReturnType<ModelServer['takeSnapshot']>>

/** Selects messages by type, sender and recipient. Omitted fields match anything. */
export interface MessageFilter {
  readonly type?: Message['type']
  readonly from?: NodeId
  readonly to?: NodeId
}

/**
 * A small network of model servers: messages wait in `pool`, in the order in which they were sent, until the
 * test delivers, drops or duplicates them. All invariants are checked after every step.
 */
export class Cluster {
  readonly #servers = new Map<NodeId, ModelServer>()
  readonly servers: ReadonlyMap<NodeId, ModelServer> = this.#servers
  readonly #observed: ServerObserver
  readonly #raft: Partial<RaftOptions> | undefined
  readonly invariants: Invariants
  pool: Message[] = []
  readonly #cuts = new Set<string>()

  constructor({ size = 3, raft, found = {}, observer = {} }: ClusterOptions = {}) {
    const ids = Array.from({ length: size }, (_, i) => `n${i + 1}`)
    this.#raft = raft
    this.invariants = new Invariants(this.#servers)
    this.#observed = {
      send: (message) => {
        observer.send?.(message)
        this.invariants.sent(this.server(message.from), message)
        if (!this.isCut(message.from, message.to)) this.pool.push(message)
      },
      accepted: (server, input) => this.invariants.accepted(server, input),
      stepped: (server, input, output) => {
        observer.stepped?.(server, input, output)
        this.invariants.stepped(server, input, output)
      },
      persisted: (server, writes) => observer.persisted?.(server, writes),
      installed: (server) => {
        observer.installed?.(server)
        this.invariants.installed(server)
      },
      applied: (server, entry) => observer.applied?.(server, entry),
    }
    for (const id of ids) {
      const { log, term, votedFor }: InitialDisk = found[id] ?? {}
      const server = new ModelServer(raftOptions(id, ids, raft), this.#observed)
      server.disk.hardState = { currentTerm: term ?? log?.at(-1) ?? 0, votedFor }
      server.disk.entries = entriesOfTerms(log ?? [])
      this.#start(server)
    }
  }

  /** Starts an empty server with no peers, which waits until a leader adds it. */
  join(id: NodeId): ModelServer {
    const seed = (this.#raft?.seed ?? 1) * 1000 + this.#servers.size
    return this.#start(new ModelServer({ ...raftOptions(id, [], this.#raft), seed }, this.#observed))
  }

  #start(server: ModelServer): ModelServer {
    this.#servers.set(server.id, server)
    this.invariants.started(server.start())
    return server
  }

  get ids(): NodeId[] {
    return [...this.servers.keys()]
  }

  server(id: NodeId): ModelServer {
    const server = this.servers.get(id)
    if (server === undefined) throw new Error(`there is no server ${id}`)
    return server
  }

  /** The running leaders, highest term first. */
  get leaders(): ModelServer[] {
    const leaders = [...this.servers.values()].filter((server) => server.up && server.view.role === 'leader')
    return leaders.sort((a, b) => b.view.term - a.view.term)
  }

  // ---- messages ----

  /** Delivers the currently queued messages that match `filter`, in order. Messages sent in response stay queued. */
  deliver(filter: MessageFilter = {}): Message[] {
    const messages = this.take(filter)
    for (const message of messages) this.deliverOne(message)
    return messages
  }

  /** Delivers until no message is queued. */
  run(filter: MessageFilter = {}): void {
    for (let rounds = 0; this.deliver(filter).length > 0; rounds++) {
      if (rounds > 1000) throw new Error('the messages never end')
    }
  }

  /**
   * Delivers partial chunks of the queued messages. Each receiver learns that the sender is alive, and reports the
   * same about itself.
   */
  arrive(filter: MessageFilter = {}): void {
    for (const { from, to } of this.pool.filter((message) => matches(message, filter))) {
      if (this.server(to).up) this.server(to).step({ type: 'alive', peer: from })
      if (this.server(from).up) this.server(from).step({ type: 'alive', peer: to })
    }
  }

  /** Delivers every snapshot that a leader has requested for a follower. Returns false if there is none. */
  deliverSnapshots(): boolean {
    let brought = false
    for (const server of this.servers.values()) {
      for (let taken = server.takeSnapshot(); taken !== undefined; taken = server.takeSnapshot()) {
        brought = true
        this.deliverSnapshot(server, taken)
      }
    }
    return brought
  }

  /** Delivers one snapshot to a follower, and notifies the leader. */
  deliverSnapshot(sender: ModelServer, { request, snapshot }: Transfer): void {
    const receiver = this.server(request.to)
    const arrives = receiver.up && !this.isCut(sender.id, receiver.id)
    if (arrives) receiver.receiveSnapshot(snapshot)
    if (!sender.up) return
    sender.step({ type: 'snapshotSent', request, position: arrives ? snapshot.position : undefined })
  }

  /** Removes messages from the network. They are dropped unless the test delivers them later. */
  take(filter: MessageFilter = {}): Message[] {
    const taken = this.pool.filter((message) => matches(message, filter))
    this.pool = this.pool.filter((message) => !taken.includes(message))
    return taken
  }

  /** Delivers one message, which need not be queued: a duplicate, a late one or a handcrafted one. */
  deliverOne(message: Message): Output | undefined {
    const server = this.server(message.to)
    return server.up && !this.isCut(message.from, message.to) ? server.receive(message) : undefined
  }

  /** Cuts the link between two servers, in both directions. */
  cut(a: NodeId, b: NodeId): void {
    this.#cuts.add(`${a}-${b}`).add(`${b}-${a}`)
  }

  /** Cuts a server off from all others. */
  isolate(id: NodeId): void {
    for (const other of this.ids) if (other !== id) this.cut(id, other)
  }

  heal(): void {
    this.#cuts.clear()
  }

  // ---- servers ----

  crash(id: NodeId, reachedDisk = 0): void {
    this.server(id).crash(reachedDisk)
  }

  restart(id: NodeId, tail?: number): ModelServer {
    const server = this.server(id).start(tail)
    this.invariants.started(server)
    return server
  }

  /** Ticks a server until it campaigns. */
  timeout(id: NodeId): void {
    const server = this.server(id)
    const { electionTicks } = server.options
    for (let ticks = 0; ticks < 3 * electionTicks; ticks++) {
      server.tick()
      if (server.view.role !== 'follower') return
    }
    throw new Error(`${id} does not campaign`)
  }

  /**
   * Makes a server the leader: expires the other followers' leader contact, campaigns, and delivers all messages. Any
   * running, connected leader must be stopped first.
   */
  elect(id: NodeId): ModelServer {
    for (const other of this.servers.values()) {
      if (other.id === id || !other.up || other.view.leader === undefined) continue
      if (other.view.role === 'follower') other.tick(other.options.electionTicks)
      this.take({ from: other.id }) // it may have started its own campaign
    }
    this.timeout(id)
    this.run()
    const server = this.server(id)
    if (server.view.role !== 'leader') throw new Error(`${id} was not elected`)
    return server
  }

  /** Ticks all running servers, delivering everything after each tick. */
  pass(ticks: number): void {
    for (let i = 0; i < ticks; i++) {
      for (const server of this.servers.values()) if (server.up) server.tick()
      this.run()
      while (this.deliverSnapshots()) this.run()
    }
  }

  /** Makes all servers candidates of one term. Each gets its pre-votes from servers that get none from it. */
  splitVote(): void {
    const { ids } = this
    for (const id of ids) this.timeout(id)
    for (const [at, from] of ids.entries())
      for (let step = 1; step < ids.length / 2; step++)
        this.deliver({ type: 'preVote', from, to: ids[(at + step) % ids.length]! })
    this.take({ type: 'preVote' })
    this.deliver({ type: 'preVoteReply' })
  }

  /** Proposes a command and delivers its messages, followed by a heartbeat, so that all servers apply it. */
  write(id: NodeId, text: string): void {
    this.server(id).propose(command(text))
    this.run()
    this.server(id).tick()
    this.run()
  }

  /** Whether messages between these two servers are dropped. */
  isCut(a: NodeId, b: NodeId): boolean {
    return this.#cuts.has(`${a}-${b}`)
  }
}

function matches(message: Message, { type, from, to }: MessageFilter): boolean {
  return (
    (type === undefined || message.type === type) &&
    (from === undefined || message.from === from) &&
    (to === undefined || message.to === to)
  )
}
