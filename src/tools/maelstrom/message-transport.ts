import { NEWEST_LEVEL } from '../../kv/feature-level.ts'
import type { Message } from '../../raft/messages.ts'
import type { NodeId } from '../../raft/types.ts'
import type {
  SnapshotTransfer,
  Peer,
  PeerIdentity,
  Transport,
  TransportHandler,
} from '../../transport/transport.ts'
import { decodePeerFrame, encodePeerFrame } from '../../wire/peers/message.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { Body } from './protocol.ts'

/** The body type that carries Raft messages. */
export const RAFT = 'raft'

interface MessageTransportOptions {
  readonly self: Pick<PeerIdentity, 'id' | 'incarnation'>
  readonly peers: readonly NodeId[]
  readonly send: (to: NodeId, body: Body) => void
  readonly logger: { warn(fields: object, message: string): void }
}

/**
 * The peer incarnation whose messages are accepted. None are accepted while the check of the peer is pending or after a refusal.
 */
interface PeerCheck {
  readonly incarnation: number
  admitted: boolean
}

/**
 * Sends Raft messages over Maelstrom's network, which may drop and reorder them. The frames are the same as over
 * gRPC, base64-encoded. There are no connections, so each message carries its sender's incarnation.
 */
export class MessageTransport implements Transport {
  readonly #options: MessageTransportOptions
  readonly #peerChecks = new Map<NodeId, PeerCheck>()
  #handler: TransportHandler | undefined

  constructor(options: MessageTransportOptions) {
    this.#options = options
  }

  async start(handler: TransportHandler): Promise<void> {
    this.#handler = handler
  }

  send(messages: readonly Message[]): void {
    if (this.#handler === undefined) return
    const { incarnation } = this.#options.self
    for (const [to, group] of groupByReceiver(messages)) {
      const frame = Buffer.from(encodePeerFrame(group)).toString('base64')
      this.#options.send(to, { type: RAFT, incarnation, frame })
    }
  }

  /** Membership never changes here. */
  setPeers(): void {}

  reconnect(): void {}

  /** Never called: the log is never trimmed here, so no node needs a snapshot. */
  sendSnapshot(): SnapshotTransfer {
    return { done: Promise.resolve(false), cancel() {} }
  }

  /** There is only one cluster here. */
  async probe(): Promise<undefined> {}

  async close(): Promise<void> {
    this.#handler = undefined
  }

  /** Receives a body of type `raft`. An invalid one is dropped, as if the network had lost it. */
  receive(from: NodeId, { incarnation, frame }: Body): void {
    const handler = this.#handler
    if (handler === undefined || !this.#options.peers.includes(from)) return
    if (typeof incarnation !== 'number' || typeof frame !== 'string') return
    const check = this.#peerChecks.get(from)
    if (check?.incarnation !== incarnation) this.#admit(handler, from, incarnation, frame)
    else if (check.admitted) this.#deliver(handler, from, frame)
  }

  /** Admits a sender, then handles its first frame. Frames that arrive in the meantime are dropped. */
  #admit(handler: TransportHandler, id: NodeId, incarnation: number, frame: string): void {
    const check: PeerCheck = { incarnation, admitted: false }
    this.#peerChecks.set(id, check)
    const peer: Peer = {
      id,
      incarnation,
      clientAddress: '',
      starts: [],
      inMajority: false,
      isNew: true,
      featureLevel: NEWEST_LEVEL, // all nodes run this version
    }
    handler.admit(peer).then(
      (refusal) => {
        if (refusal !== undefined) {
          this.#options.logger.warn({ peer: id, refusal: refusal.reason }, 'peer refused')
          handler.disconnected(id, refusal.reason, true)
          return
        }
        check.admitted = true
        handler.connected(peer)
        this.#deliver(handler, id, frame)
      },
      (error: unknown) => this.#options.logger.warn({ peer: id, err: error }, 'failed to admit peer'),
    )
  }

  #deliver(handler: TransportHandler, from: NodeId, frame: string): void {
    try {
      const { messages } = decodePeerFrame(Buffer.from(frame, 'base64'))
      const { id } = this.#options.self
      const addressed = messages.filter((message) => message.from === from && message.to === id)
      const fault = handler.receive(addressed, from, 0)
      if (fault !== undefined) throw new WireError(fault)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#options.logger.warn({ peer: from, reason: error.message }, 'invalid frame dropped')
    }
  }
}

/** Groups messages by receiver, preserving their order. */
function groupByReceiver(messages: readonly Message[]): ReadonlyMap<NodeId, readonly Message[]> {
  const groups = new Map<NodeId, Message[]>()
  for (const message of messages) {
    const group = groups.get(message.to)
    if (group === undefined) groups.set(message.to, [message])
    else group.push(message)
  }
  return groups
}
