import { systemClock, type Clock } from '../../src/common/clock.ts'
import { EntryKind, LOG_START, type NodeId } from '../../src/raft/types.ts'
import type { Message } from '../../src/raft/messages.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import type { Verdict } from '../../src/wire/peers/hello.ts'
import type { ProtocolRange } from '../../src/transport/hello.ts'
import type {
  ForeignNode,
  SnapshotReceiver,
  Peer,
  Greeting,
  PeerIdentity,
  Refusal,
  Transport,
  TransportHandler,
} from '../../src/transport/transport.ts'

export const CLUSTER = Buffer.from('the-same-cluster')

/** How a lab node differs from the default. */
export interface NodeOptions {
  readonly incarnation?: number
  readonly clusterId?: Uint8Array
  readonly protocol?: ProtocolRange
  /** Maps each peer to the node whose lab address is used for it. Default: n1 to n3, each at its own address. */
  readonly peers?: ReadonlyMap<NodeId, NodeId>
  /** The node whose address it listens on. Default: its own. */
  readonly at?: NodeId
  readonly maxUnsentBytes?: number
  /** In milliseconds. Used only by networks with timers, which have a default. */
  readonly electionMs?: number
  readonly admit?: TransportHandler['admit']
  readonly greeting?: Greeting
  readonly offered?: SnapshotReceiver['offered']
  /** Validates incoming messages. Default: accepts all. */
  readonly faultOf?: (messages: readonly Message[]) => string | undefined
  /** Used only by networks with timers. Default: the system clock. */
  readonly clock?: Clock
}

/** Nodes on one kind of network, with the faults that a test can inject. */
export interface TransportLab {
  /** Starts a transport with a handler that records its calls. */
  start(id: NodeId, options?: NodeOptions): Promise<LabNode>
  /** Breaks every connection to `id`'s address, and blocks new ones. */
  cut(id: NodeId): void
  heal(id: NodeId): void
  /** Makes the node at `id`'s address stop reading without notifying its peers, as if it were paused. */
  freeze(id: NodeId): void
  thaw(id: NodeId): void
  /** Runs the network until the condition holds. */
  until(what: string, condition: () => boolean): Promise<void>
  close(): Promise<void>
}

/** Records a handler's calls as strings that a test can compare. */
export class Recorder implements TransportHandler {
  readonly events: string[] = []
  readonly messages: Message[] = []
  /** The peers reported as alive. */
  readonly lives: NodeId[] = []
  readonly admitted: Peer[] = []
  readonly foreignNodes: ForeignNode[] = []
  /** The log batch numbers that peers reported as on disk. */
  readonly logBatches: number[] = []
  /** Handles the snapshots that peers send. */
  readonly snapshots: SnapshotReceiver
  readonly #admit: TransportHandler['admit']
  readonly #greeting: Greeting
  readonly #faultOf: (messages: readonly Message[]) => string | undefined

  constructor({ admit, offered, greeting, faultOf }: NodeOptions = {}) {
    this.snapshots = { offered: offered ?? (async () => ({ type: 'refuse', reason: 'not wanted' })) }
    this.#admit = admit ?? (async () => undefined)
    this.#greeting = greeting ?? { starts: [], inMajority: false, isNew: false, featureLevel: 0 }
    this.#faultOf = faultOf ?? (() => undefined)
  }

  greeting(): Greeting {
    return this.#greeting
  }

  logBatch(): number {
    return this.#greeting.starts.at(-1)?.logBatch ?? 0
  }

  admit(peer: Peer): Promise<Refusal | undefined> {
    this.admitted.push(peer)
    return this.#admit(peer)
  }

  screen(): undefined {}

  foreign(node: ForeignNode): void {
    this.foreignNodes.push(node)
  }

  onVerdict(by: NodeId, verdict: Verdict): void {
    this.events.push(`judged ${by}: ${verdict}`)
  }

  receive(messages: readonly Message[], _from: NodeId, logBatch: number): string | undefined {
    const fault = this.#faultOf(messages)
    if (fault !== undefined) return fault
    this.messages.push(...messages)
    this.logBatches.push(logBatch)
    return undefined
  }

  alive(id: NodeId): void {
    this.lives.push(id)
  }

  connected(peer: PeerIdentity): void {
    this.events.push(`connected ${peer.id}`)
  }

  disconnected(id: NodeId, reason: string, refused: boolean): void {
    this.events.push(`${refused ? 'refused' : 'lost'} ${id}: ${reason}`)
  }

  /** Whether the latest event for a peer says that it is connected. */
  isConnected(id: NodeId): boolean {
    return this.events.findLast((event) => event.split(/[ :]/)[1] === id) === `connected ${id}`
  }

  refusal(id: NodeId): string | undefined {
    return this.events.find((event) => event.startsWith(`refused ${id}: `))
  }
}

export interface LabNode {
  readonly id: NodeId
  readonly transport: Transport
  readonly heard: Recorder
  /** Applies a membership change: the new peers, and the lab address of each. */
  follow(peers: ReadonlyMap<NodeId, NodeId>): void
  /** Stops the node's transport and its listener. */
  stop(): Promise<void>
}

/** A node's default peers. */
export function usualPeers(self: NodeId): ReadonlyMap<NodeId, NodeId> {
  return new Map(['n1', 'n2', 'n3'].filter((id) => id !== self).map((id) => [id, id]))
}

/** A small message, identified by its `readContext`. */
export function heartbeat(from: NodeId, to: NodeId, readContext: number): Message {
  return { type: 'heartbeat', from, to, term: 7, leaderCommit: 0, readContext }
}

/** An append with one entry that carries `data`. */
export function bigAppend(from: NodeId, to: NodeId, data: Uint8Array): Message {
  const entries = sealEntries(LOG_START, 7, [{ kind: EntryKind.Command, data }])
  const previous = { prevLogIndex: 0, prevLogTerm: 0, prevChecksum: 0 }
  return { type: 'append', from, to, term: 7, ...previous, entries, leaderCommit: 0 }
}

/** Runs `step` until the condition holds. Fails after 20 seconds, which only a broken test reaches. */
export async function poll(
  what: string,
  condition: () => boolean,
  step: () => void | Promise<void>,
): Promise<void> {
  const clock = systemClock({ keepAlive: true })
  const end = clock.now() + 20_000
  while (!condition()) {
    if (clock.now() > end) throw new Error(`waited in vain until ${what}`)
    await step()
  }
}
