import type { Message } from '../raft/messages.ts'
import type { NodeId } from '../raft/types.ts'
import type { KnownMembers, Start, Verdict } from '../wire/hello.ts'
import type { SnapshotOffer } from '../wire/snapshot-frame.ts'

/** The identity of a peer, from its Hello. */
export interface PeerIdentity {
  readonly id: NodeId
  /** A random number, drawn when the data directory was created. */
  readonly incarnation: number
  /** The address for clients; empty if the node advertises none. */
  readonly clientAddress: string
}

/** The current state of a node, as it tells every peer in its Hello. */
export interface Greeting {
  /** The last starts of the data directory, the current one last; empty if the node does not record them. */
  readonly starts: readonly Start[]
  /** True if the node knows a leader and is connected to a majority. */
  readonly inMajority: boolean
  /** True if the node has never taken part in the cluster. */
  readonly isNew: boolean
  /** The address at which other nodes reach it. Default: the one in their own settings. */
  readonly peerAddress?: string
  /** The highest feature level that it knows: which log entries it can apply. */
  readonly featureLevel: number
  /** The size of its disk in bytes. Undefined or 0 if that is not known. */
  readonly diskBytes?: number | undefined
  /** Its memory limit in bytes. Undefined if that is not known. */
  readonly memoryBytes?: number | undefined
  /** The members as it knows them. Undefined while the cluster has its initial ones. */
  readonly members?: KnownMembers | undefined
}

/** Another node, as its Hello describes it. */
export interface Peer extends PeerIdentity, Greeting {
  /** The additions to the protocol that it knows. */
  readonly features: readonly string[]
}

/** The reason for refusing a peer. */
export interface Refusal {
  /** A description for the log. */
  readonly reason: string
  /** What the refusal means for one of the two nodes beyond this connection. Default: nothing. */
  readonly verdict?: Verdict
}

/** The owner of a transport: answers its questions and receives its events. */
export interface TransportHandler {
  greeting(): Greeting
  /**
   * A peer of the same cluster and protocol has said who it is. Its messages are ignored until this resolves. Resolves
   * to a refusal, or to undefined to admit the peer.
   */
  admit(peer: Peer): Promise<Refusal | undefined>
  /** A peer whose identity is certain has refused this node. `verdict` says what that means beyond their connection. */
  judged(by: NodeId, verdict: Verdict): void
  /** Takes the snapshots that peers send on separate connections. */
  readonly snapshots: SnapshotReceiver
  /**
   * Takes messages of an admitted peer, in the order in which it sent them. If no correct node can have sent them,
   * returns a description of the fault. Then all of them are ignored and the stream ends.
   *
   * @param logBatch the newest batch of the peer's log that was on its disk when it sent them; 0 if it took no part yet
   */
  receive(messages: readonly Message[], from: NodeId, logBatch: number): string | undefined
  /**
   * An admitted peer is alive, although no whole message shows it: a long one is still on its way, from it or to it.
   * Called repeatedly while bytes of it arrive.
   */
  alive(id: NodeId): void
  /** The newest batch of the log on this node's disk, which every frame reports; 0 while the node takes no part yet. */
  logBatch(): number
  /** The stream to a peer is open. Both sides have admitted each other. */
  connected(peer: Peer): void
  /**
   * The stream has ended or was refused by either side. Repeated only after a `connected` or with a different reason.
   */
  disconnected(id: NodeId, reason: string, refused: boolean): void
}

/**
 * Carries Raft messages between the nodes of a cluster. It may lose and delay messages. Over reconnects it may also
 * reorder or repeat them. Raft tolerates all of this. It never blocks the caller and has no unbounded queue: a message
 * that cannot be sent is dropped.
 */
export interface Transport {
  /** Starts to listen and to dial. */
  start(handler: TransportHandler): Promise<void>
  /** Sends each message to the peer that it names. Does not throw if that peer is not connected. */
  send(messages: readonly Message[]): void
  /**
   * The members have changed: these are the other ones now, with their addresses. Opens streams to new ones, and closes
   * those to nodes that are no members any more.
   */
  follow(peers: ReadonlyMap<NodeId, string>): void
  /**
   * Sends a snapshot to a peer on a separate connection. Call it only between `start` and `close`, which ends the
   * transfer.
   */
  sendSnapshot(to: NodeId, source: SnapshotSource): SnapshotTransfer
  /** @param lastWord a refusal to send to every connected peer before closing, if any */
  close(lastWord?: Refusal): Promise<void>
}

/** A snapshot to send, as a transport sees it: chunks of bytes, numbered from 1. */
export interface SnapshotSource {
  readonly offer: SnapshotOffer
  /**
   * Returns the chunks after the first `chunks`, read on demand, with the last one marked. Undefined if the source
   * cannot start there.
   */
  chunksAfter(
    chunks: number,
  ): AsyncIterable<{ readonly bytes: Uint8Array; readonly last: boolean }> | undefined
}

/** A transfer in progress. */
export interface SnapshotTransfer {
  /** Resolves to true if the peer has the snapshot or a newer state, else to false. Rejects if the source fails. */
  readonly done: Promise<boolean>
  /** Ends the transfer. */
  cancel(): void
}

/** The destination of a snapshot that a peer sends. */
export interface SnapshotSink {
  /** The number of chunks already taken. */
  readonly chunks: number
  /** True if all chunks are there and only `finish` is missing. */
  readonly complete: boolean
  /** Takes the next chunk. Throws TransferError. */
  add(chunk: Uint8Array): Promise<void>
  /** Resolves when the snapshot is in use. Throws TransferError. */
  finish(): Promise<void>
}

/** The answer to an offer: take the snapshot, say that it is not needed, or refuse it with a reason. */
export type SnapshotAnswer =
  | { readonly type: 'take'; readonly sink: SnapshotSink }
  | { readonly type: 'have' }
  | { readonly type: 'refuse'; readonly reason: string }

/** Decides on the snapshots that peers offer. */
export interface SnapshotReceiver {
  offered(from: NodeId, offer: SnapshotOffer): Promise<SnapshotAnswer>
}

/** A chunk or a snapshot cannot be taken. */
export class TransferError extends Error {
  override readonly name = 'TransferError'
  /** True if nothing is lost and the transfer can continue over another connection. */
  readonly resumable: boolean

  constructor(message: string, options: { resumable: boolean; cause?: unknown }) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.resumable = options.resumable
  }
}
