import type { Message } from '../raft/messages.ts'
import type { NodeId } from '../raft/types.ts'
import type { Verdict, Hello } from '../wire/peers/hello.ts'
import type { SnapshotOffer } from '../wire/peers/snapshot-frame.ts'
import type { MessageListener, MessageStream } from '../rpc/message-stream.ts'

/** The replica runs the ping streams itself. */
export type { IncomingListener, IncomingStream, MessageStream } from '../rpc/message-stream.ts'

/** The identity of a peer, from its Hello. */
export interface PeerIdentity {
  readonly id: NodeId
  /** A random number generated when the data directory was created. */
  readonly incarnation: number
  /** The client address; empty if the node does not advertise one. */
  readonly clientAddress: string
}

/** A node's current state, as reported to every peer in its Hello. */
export interface Greeting
  extends
    Pick<Hello, 'starts' | 'inMajority' | 'isNew' | 'featureLevel' | 'holdsLevel'>,
    Pick<Hello, 'diskBytes' | 'memoryBytes' | 'indexBytes' | 'restored'>,
    Pick<Hello, 'joined' | 'recordedAt' | 'leaderPriority' | 'members' | 'lineage' | 'admittedAt'> {
  /** Its advertised peer address. Default: the one in the other node's settings. */
  readonly peerAddress?: string
}

/** Another node, as described by its Hello. */
export interface Peer extends PeerIdentity, Greeting {}

/** A node of another cluster. */
export interface ForeignNode extends Pick<PeerIdentity, 'id' | 'clientAddress'> {
  /** The same as this node's if only their lineages differ. */
  readonly clusterId: Uint8Array
  /** Undefined if it has not reported one. A node of another cluster may run any release. */
  readonly clusterName?: string | undefined
  /** True if it knows a leader and is connected to a majority. */
  readonly inMajority: boolean
  /** True if its cluster has a member with this node's id. */
  readonly claimsId: boolean
}

/** The reason for refusing a peer. */
export interface Refusal {
  /** A description for the log. */
  readonly reason: string
  /** The refusal's consequence for one of the two nodes, beyond this connection. Default: none. */
  readonly verdict?: Verdict
}

/** The owner of a transport, which makes its decisions and receives its events. */
export interface TransportHandler {
  greeting(): Greeting
  /**
   * Called when a peer with the same cluster and a compatible protocol has identified itself. Its messages are
   * ignored until this resolves, either to a refusal or to undefined to admit the peer.
   */
  admit(peer: Peer): Promise<Refusal | undefined>
  /** Called instead of `admit` for a node that is not a member. Returns a refusal that says more than that, if any. */
  screen(peer: Peer): Refusal | undefined
  /** Called when a node of another cluster responds in a member's place, or takes this node for one of its own. */
  foreign(node: ForeignNode): void
  /** Called when a verified peer has refused this node. `verdict` is the consequence beyond their connection. */
  onVerdict(by: NodeId, verdict: Verdict): void
  /** Receives the snapshots that peers send on separate connections. */
  readonly snapshots: SnapshotReceiver
  /**
   * Receives an admitted peer's messages, in the order they were sent. If no correct node could have sent them,
   * returns a description of the fault; all of them are then ignored and the stream is closed.
   *
   * @param logBatch the newest log batch on the peer's disk when it sent them; 0 if it has not participated yet
   */
  receive(messages: readonly Message[], from: NodeId, logBatch: number): string | undefined
  /**
   * An admitted peer is alive, even though no complete message has arrived: a large one is still in transit to or
   * from it. Called repeatedly while its bytes arrive.
   */
  alive(id: NodeId): void
  /** The newest log batch on this node's disk, which is reported in every frame; 0 until the node participates. */
  logBatch(): number
  /** The stream to a peer is open. Both sides have admitted each other. */
  connected(peer: Peer): void
  /**
   * The stream has ended or was refused by either side. Called again only after `connected`, or with a different
   * reason.
   */
  disconnected(id: NodeId, reason: string, refused: boolean): void
}

/**
 * Carries Raft messages between the nodes of a cluster. It may lose or delay messages and, across reconnects, reorder
 * or duplicate them, all of which Raft tolerates. It never blocks the caller and has no unbounded queue: a message
 * that cannot be sent is dropped.
 */
export interface Transport {
  /** Starts listening and dialing. */
  start(handler: TransportHandler): Promise<void>
  /** Sends each message to its recipient. Does not throw if that peer is not connected. */
  send(messages: readonly Message[]): void
  /**
   * Sets the other members and their addresses after a membership change. Opens streams to new members, and closes
   * those to removed ones.
   */
  setPeers(peers: ReadonlyMap<NodeId, string>): void
  /** Replaces the stream to a peer, if there is one, so that both sides send a new Hello. */
  reconnect(id: NodeId): void
  /**
   * Sends a snapshot to a peer on a separate connection. Call this only between `start` and `close`; closing aborts
   * the transfer.
   */
  sendSnapshot(to: NodeId, source: SnapshotSource): SnapshotTransfer
  /** Opens `Raft.Ping` to a connected peer, on a separate connection. Without it, links are not measured. */
  dialPings?(to: NodeId, listener: MessageListener): MessageStream
  /** Asks the node at an address for its cluster. Resolves to undefined unless it responds, and belongs to another. */
  probe(address: string): Promise<ForeignNode | undefined>
  /** @param finalRefusal an optional refusal to send to every connected peer before closing */
  close(finalRefusal?: Refusal): Promise<void>
}

/** The transport's view of a snapshot to send: chunks of bytes, numbered from 1. */
export interface SnapshotSource {
  readonly offer: SnapshotOffer
  /**
   * Skips the first `chunks` chunks and returns the rest, read on demand, with the last one flagged. Returns
   * undefined if the source cannot start there.
   */
  chunksAfter(
    chunks: number,
  ): AsyncIterable<{ readonly bytes: Uint8Array; readonly last: boolean }> | undefined
}

/** A transfer in progress. */
export interface SnapshotTransfer {
  /**
   * Resolves to true if the peer has the snapshot or a newer state, otherwise to false. Rejects if the source fails.
   */
  readonly done: Promise<boolean>
  /** Aborts the transfer. */
  cancel(): void
}

/** The destination of an incoming snapshot. */
export interface SnapshotSink {
  /** The number of chunks accepted so far. */
  readonly chunks: number
  /** True if all chunks have arrived and only `finish` remains. */
  readonly complete: boolean
  /** Accepts the next chunk. Throws TransferError. */
  add(chunk: Uint8Array): Promise<void>
  /** Resolves when the snapshot is in use. Throws TransferError. */
  finish(): Promise<void>
}

/** The response to an offer: accept the snapshot, report that it is not needed, or refuse it with a reason. */
export type SnapshotDecision =
  | { readonly type: 'take'; readonly sink: SnapshotSink }
  | { readonly type: 'have' }
  | { readonly type: 'refuse'; readonly reason: string }

/** Decides whether to accept the snapshots that peers offer. */
export interface SnapshotReceiver {
  offered(from: NodeId, offer: SnapshotOffer): Promise<SnapshotDecision>
}

/** A chunk or snapshot could not be accepted. */
export class TransferError extends Error {
  override readonly name = 'TransferError'
  /** True if nothing was lost and the transfer can resume on another connection. */
  readonly resumable: boolean

  constructor(message: string, options: { resumable: boolean; cause?: unknown }) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.resumable = options.resumable
  }
}

/** A transfer never resumes more than this many chunks before the last one that was sent. */
export const MAX_CHUNKS_IN_FLIGHT = 256
