import type { Clock, Timer } from '../common/clock.ts'
import type { Message } from '../raft/messages.ts'
import type { NodeId } from '../raft/types.ts'
import { splitAddress } from '../rpc/dialed-connection.ts'
import type { IncomingStream, MessageListener, MessageStream, StreamHandler } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import { connectMethod, pingMethod, snapshotMethod } from '../wire/services.ts'
import type { PeerDial } from './dialing.ts'
import { PEER_PROTOCOL, type LocalIdentity, type ProtocolRange } from './hello.ts'
import { shouldDial, type PeerStream, PeerStreams, type TransportLogger } from './peer-streams.ts'
import { probe } from './probe.ts'
import { SnapshotStreams } from './snapshots.ts'
import type {
  ForeignNode,
  SnapshotSource,
  SnapshotTransfer,
  PeerIdentity,
  Refusal,
  Transport,
  TransportHandler,
} from './transport.ts'

export interface TransportOptions {
  readonly self: PeerIdentity
  /** Connects to other nodes, over gRPC or a simulated network. */
  readonly dial: PeerDial
  /** A hash of the cluster's name and its initial members. */
  readonly clusterId: Uint8Array
  /** Default: not reported to other nodes. */
  readonly clusterName?: string
  /** The other nodes and their peer addresses (`host:port`). */
  readonly peers: ReadonlyMap<NodeId, string>
  /** The election timeout, in milliseconds. Determines how quickly a lost peer must be detected and reconnected. */
  readonly electionMs: number
  readonly clock: Clock
  readonly logger: TransportLogger
  /** Fallback addresses for peers that are not reachable at their address in `peers`. Default: none. */
  readonly settings?: ReadonlyMap<NodeId, string>
  /** Default: the versions that this build supports. */
  readonly protocol?: ProtocolRange
  /** A stream with more unsent bytes than this is closed. Default: no limit. */
  readonly maxUnsentBytes?: number
  /** The memory for the unacknowledged chunks of one snapshot. Default: what the receiver accepts. */
  readonly maxInFlightBytes?: number
  /** The delay before redialing a peer that refused the connection, in milliseconds. Default: 5000. */
  readonly refusedBackoffMs?: number
  /** Uniform in [0, 1). Default: Math.random. */
  readonly random?: () => number
}

/**
 * While a large frame is arriving, its sender gets this many keepalives per election timeout, matching the heartbeat
 * rate.
 */
const KEEPALIVES_PER_TIMEOUT = 10

/** The minimum handshake timeout, in milliseconds. It includes the check of the peer, which writes to disk. */
const MIN_HANDSHAKE_MS = 500

/** A snapshot transfer is aborted after this long without progress. */
const SNAPSHOT_STALL_MS = 30_000

/** Maintains one stream to every peer. In each pair of nodes, the one whose id sorts first dials. */
export class StreamTransport implements Transport {
  readonly #options: TransportOptions
  readonly #self: LocalIdentity
  readonly #dialers = new Map<NodeId, Dialer>()
  readonly #addresses: AddressBook
  /** After a refusal in either direction, when the peer may get the next knock. */
  readonly #knockAt = new Map<NodeId, number>()
  readonly #down = new Set<NodeId>()
  #peers: PeerStreams | undefined
  #snapshots: SnapshotStreams | undefined
  #upkeepTimer: Timer | undefined

  constructor(options: TransportOptions) {
    this.#options = Object.freeze({ ...options })
    this.#addresses = new AddressBook(options.peers, options.settings ?? new Map())
    this.#self = Object.freeze({
      ...options.self,
      clusterId: options.clusterId,
      clusterName: options.clusterName,
      protocol: options.protocol ?? PEER_PROTOCOL,
    })
  }

  async start(handler: TransportHandler): Promise<void> {
    const { logger, maxUnsentBytes, clock, electionMs } = this.#options
    const { hints } = this.#options.dial
    const peers = this.#addresses.latest
    const shared = {
      self: this.#self,
      peers,
      clock,
      handler,
      handshakeMs: Math.max(electionMs, MIN_HANDSHAKE_MS),
      keepaliveMs: electionMs / KEEPALIVES_PER_TIMEOUT,
    }
    this.#snapshots = new SnapshotStreams({
      ...shared,
      backoffMs: electionMs / 4,
      stallMs: SNAPSHOT_STALL_MS,
      maxInFlightBytes: this.#options.maxInFlightBytes ?? Infinity,
      dial: this.#options.dial,
    })
    this.#peers = new PeerStreams({
      ...shared,
      logger,
      maxUnsentBytes: maxUnsentBytes ?? Infinity,
      knocked: (id, hasRestarted, address, ip) => {
        if (address !== '') this.#addresses.recordClaim(id, address)
        this.#suggest(id, ip)
        // If the peer's machine lost power, the old stream was never closed.
        if (hasRestarted) this.#dialers.get(id)?.dial()
        else this.#dialers.get(id)?.wake()
      },
      identified: ({ dialed, remoteIp }, id) => {
        if (remoteIp === undefined) return
        // Calls and snapshots may use another of the node's names.
        for (const address of this.#addresses.all(id))
          if (splitAddress(address).port === splitAddress(dialed!).port) hints?.verify(address, remoteIp)
      },
      verified: ({ dialed, remoteIp }, id, address) => {
        this.#down.delete(id)
        if (address !== undefined) this.#addresses.recordVerified(id, address)
        if (dialed !== undefined) return
        this.#suggest(id, remoteIp)
        // Calls and snapshots need their own connections to the peer. A knock finds out where those should go.
        if (this.#hasUnverifiedHint(id)) this.#dial(this.#peers!, id)
      },
      ended: (stream, id, { refused, opened }) => {
        if (id === undefined) return
        const { dialed, remoteIp, isIdentified, isPortClosed } = stream
        if (isPortClosed && !this.#peers!.isOpen(id)) this.#down.add(id)
        else this.#down.delete(id)
        if (!opened && dialed !== undefined) this.#addresses.recordFailure(id)
        if (dialed !== undefined && remoteIp !== undefined && !isIdentified)
          this.#reject(id, dialed, remoteIp)
        // A refusal needs an operator to fix something. But if there is another address to try, it may have come from
        // the wrong node.
        const needsOperator = refused && this.#addresses.next(id) === dialed && !this.#hasUnverifiedHint(id)
        this.#dialers.get(id)?.ended(stream, needsOperator)
        // A knock would also end the backoff of a peer whose own stream was refused.
        if (needsOperator || (refused && dialed === undefined))
          this.#knockAt.set(id, clock.now() + this.#refusedBackoffMs)
      },
    })
    for (const id of peers.keys()) this.#connect(this.#peers, id)
    this.#scheduleUpkeep()
  }

  setPeers(peers: ReadonlyMap<NodeId, string>): void {
    const { left, moved } = this.#addresses.update(peers)
    if (this.#peers === undefined) return
    for (const id of [...left, ...moved]) {
      this.#dialers.get(id)?.close()
      this.#dialers.delete(id)
    }
    for (const id of left) this.#scheduleDisconnect(id)
    // The new configuration may admit a peer that was refused.
    for (const id of peers.keys()) {
      if (this.#peers.isOpen(id) || moved.includes(id)) continue
      if (shouldDial(this.#self.id, id)) this.#dialers.get(id)?.wake()
      else this.#dial(this.#peers, id)
    }
    for (const id of moved) {
      this.#peers.disconnect(id)
      this.#connect(this.#peers, id)
    }
  }

  /**
   * A removed node may have been the leader until now, and may still owe responses to requests that were forwarded to
   * it.
   */
  #scheduleDisconnect(id: NodeId): void {
    const { clock, electionMs } = this.#options
    clock.after(electionMs, () => {
      if (!this.#addresses.latest.has(id)) this.#peers?.disconnect(id)
    })
  }

  /** A restarted peer may have a new IP address long before DNS does. */
  #suggest(id: NodeId, ip: string | undefined): void {
    if (ip === undefined) return
    for (const address of this.#addresses.all(id)) this.#options.dial.hints?.suggest(address, ip)
  }

  /** The old IP address of a peer may have been reassigned, even to another node. */
  #reject(id: NodeId, address: string, ip: string): void {
    const { hints } = this.#options.dial
    const before = hints?.get(address)?.trust
    hints?.reject(address, ip)
    // A dialer retries by itself. A knock is repeated only for a hint that it has not tried yet.
    const isPromoted = before === 'fallback' && hints?.get(address)?.trust === 'preferred'
    if (isPromoted && this.#peers !== undefined && !shouldDial(this.#self.id, id)) this.#dial(this.#peers, id)
  }

  #hasUnverifiedHint(id: NodeId): boolean {
    return this.#options.dial.hints?.isUnverified(this.#addresses.next(id)) === true
  }

  /** Connects to a peer, or prompts it to connect. */
  #connect(peers: PeerStreams, id: NodeId): void {
    if (!shouldDial(this.#self.id, id)) {
      // Knock, so that a peer that is backing off redials immediately.
      this.#dial(peers, id)
      return
    }
    const { clock, random, electionMs } = this.#options
    const dialer = new Dialer({
      clock,
      random: random ?? Math.random,
      maxBackoffMs: electionMs,
      refusedBackoffMs: this.#refusedBackoffMs,
      dial: () => this.#dial(peers, id),
    })
    this.#dialers.set(id, dialer)
    dialer.dial()
  }

  /** True if a peer's machine has refused the last connection. A peer that is merely out of reach is not known to be down. */
  isDown(id: NodeId): boolean {
    return this.#down.has(id)
  }

  /** The size of the messages that have not left this process yet. */
  get unsentBytes(): number {
    return (this.#peers?.unsentBytes ?? 0) + (this.#snapshots?.unsentBytes ?? 0)
  }

  send(messages: readonly Message[]): void {
    this.#peers?.send(messages)
  }

  reconnect(id: NodeId): void {
    this.#peers?.reconnect(id)
  }

  sendSnapshot(to: NodeId, source: SnapshotSource): SnapshotTransfer {
    return this.#snapshots!.send(to, source)
  }

  dialPings(to: NodeId, listener: MessageListener): MessageStream {
    return this.#options.dial(this.#addresses.next(to), pingMethod.path, listener)
  }

  probe(address: string): Promise<ForeignNode | undefined> {
    const { clock, dial, electionMs } = this.#options
    return probe(address, {
      self: this.#self,
      clock,
      dial,
      timeoutMs: Math.max(electionMs, MIN_HANDSHAKE_MS),
    })
  }

  async close(finalRefusal?: Refusal): Promise<void> {
    this.#upkeepTimer?.cancel()
    this.#snapshots?.close()
    this.#snapshots = undefined
    for (const dialer of this.#dialers.values()) dialer.close()
    this.#dialers.clear()
    const peers = this.#peers
    this.#peers = undefined
    peers?.close(finalRefusal)
  }

  /** The handlers for incoming streams, by path. */
  get streamHandlers(): ReadonlyMap<string, StreamHandler> {
    return new Map<string, StreamHandler>([
      [connectMethod.path, (stream) => this.#accept(stream)],
      [snapshotMethod.path, (stream) => this.#acceptSnapshot(stream)],
    ])
  }

  #accept(stream: IncomingStream): void {
    if (this.#peers === undefined) return this.#refuse(stream)
    this.#peers.startStream({ role: 'acceptor', peers: this.#addresses.latest }, (listener) => {
      stream.listen(listener)
      return stream
    })
  }

  #acceptSnapshot(stream: IncomingStream): void {
    if (this.#snapshots === undefined) this.#refuse(stream)
    else this.#snapshots.accept(stream)
  }

  #refuse(stream: IncomingStream): void {
    stream.fail({ code: status.UNAVAILABLE, details: `${this.#self.id} is starting or stopping` })
  }

  #scheduleUpkeep(): void {
    const { clock, electionMs } = this.#options
    this.#upkeepTimer = clock.after(electionMs, () => {
      this.#peers!.announce()
      this.#knock(this.#peers!)
      this.#scheduleUpkeep()
    })
  }

  /**
   * Knocks on peers that should have dialed this node but have not. One that was down when this node moved keeps
   * dialing its old address, and one that has lost its disk may not know this node at all. Also repeats a knock that
   * failed to verify a hint.
   */
  #knock(peers: PeerStreams): void {
    const now = this.#options.clock.now()
    for (const [id, at] of this.#knockAt) if (now >= at) this.#knockAt.delete(id)
    for (const id of this.#addresses.latest.keys()) {
      if (shouldDial(this.#self.id, id) || this.#knockAt.has(id)) continue
      if (!peers.isOpen(id) || this.#hasUnverifiedHint(id)) this.#dial(peers, id)
    }
  }

  get #refusedBackoffMs(): number {
    return this.#options.refusedBackoffMs ?? 5000
  }

  #dial(peers: PeerStreams, id: NodeId): PeerStream {
    const address = this.#addresses.next(id)
    return peers.startStream({ role: 'dialer', id, address }, (listener) =>
      this.#options.dial(address, connectMethod.path, listener),
    )
  }
}

export interface DialerOptions {
  readonly clock: Clock
  /** Uniform in [0, 1). Adds jitter, so that nodes that disconnected at the same time do not retry in lockstep. */
  readonly random: () => number
  /** The maximum delay between attempts after a lost connection, in milliseconds. */
  readonly maxBackoffMs: number
  /** The delay after a refusal, in milliseconds. Longer, because an operator has to fix something first. */
  readonly refusedBackoffMs: number
  /** Starts one attempt. */
  dial(): PeerStream
}

const INITIAL_BACKOFF_MS = 10

/** Maintains one stream to one peer. There is never more than one attempt or one timer. */
export class Dialer {
  readonly #options: DialerOptions
  #stream: PeerStream | undefined
  #timer: Timer | undefined
  #dialedAt = 0
  #failures = 0
  #knocked = false
  #closed = false

  constructor(options: DialerOptions) {
    this.#options = options
  }

  /** Starts an attempt immediately, canceling any scheduled one. */
  dial(): void {
    if (this.#closed) return
    this.#timer?.cancel()
    this.#timer = undefined
    this.#knocked = false
    this.#dialedAt = this.#options.clock.now()
    this.#stream = this.#options.dial()
  }

  /** The peer has reported that it is up, so earlier failures no longer count. */
  wake(): void {
    this.#failures = 0
    if (this.#timer !== undefined) this.dial()
    else this.#knocked = true
  }

  /**
   * Called when the dialed stream ends. The backoff doubles with each failure, and jitter shortens it by up to half.
   */
  ended(stream: PeerStream, refused: boolean): void {
    if (stream !== this.#stream || this.#closed) return
    const { clock, random, maxBackoffMs, refusedBackoffMs } = this.#options
    const lasted = clock.now() - this.#dialedAt
    // A long-lived stream does not count as a failure. One that breaks immediately does, or the two nodes would
    // reconnect in a tight loop.
    this.#failures = lasted > maxBackoffMs && !refused ? 0 : this.#failures + 1
    const backoff = refused
      ? refusedBackoffMs
      : Math.min(maxBackoffMs, INITIAL_BACKOFF_MS * 2 ** Math.min(this.#failures, 16))
    const pause = backoff * (0.5 + random() / 2)
    // The time spent on a failed attempt counts toward the backoff.
    const wait = this.#knocked ? 0 : Math.max(refused ? pause : pause - lasted, INITIAL_BACKOFF_MS / 2)
    this.#timer = clock.after(wait, () => this.dial())
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
    this.#timer = undefined
  }
}

/**
 * The addresses of the other members. A member's address may differ from the one that the cluster has recorded: it
 * may report a new one when it knocks, or this node's own settings may be more recent. Each known address is tried in
 * turn. Trying a wrong one is harmless, because a node has to prove its identity.
 */
export class AddressBook {
  /** Each member's last verified address, or the recorded one until then. */
  readonly latest = new Map<NodeId, string>()
  #recorded: ReadonlyMap<NodeId, string> = new Map()
  readonly #settings: ReadonlyMap<NodeId, string>
  /** Addresses that members reported when they knocked, pending verification. */
  readonly #claimed = new Map<NodeId, string>()
  /** Failed attempts since the last address update. */
  readonly #failures = new Map<NodeId, number>()

  /** @param settings the addresses that this node was started with */
  constructor(recorded: ReadonlyMap<NodeId, string>, settings: ReadonlyMap<NodeId, string>) {
    this.#settings = settings
    this.update(recorded)
  }

  /**
   * Updates the members and their recorded addresses. Returns the members that have left, and those that have joined
   * or moved away from their last verified address.
   */
  update(recorded: ReadonlyMap<NodeId, string>): { readonly left: NodeId[]; readonly moved: NodeId[] } {
    const left = [...this.latest.keys()].filter((id) => !recorded.has(id))
    const moved = [...recorded].filter(
      ([id, address]) => this.#recorded.get(id) !== address && this.latest.get(id) !== address,
    )
    this.#recorded = recorded
    for (const id of left) for (const known of [this.latest, this.#claimed, this.#failures]) known.delete(id)
    for (const [id, address] of moved) {
      this.latest.set(id, address)
      this.#failures.delete(id)
    }
    return { left, moved: moved.map(([id]) => id) }
  }

  /** The address for the next attempt to reach a member. */
  next(id: NodeId): string {
    const all = this.all(id)
    return all[(this.#failures.get(id) ?? 0) % all.length] ?? ''
  }

  /** A member's known addresses, the most likely first. */
  all(id: NodeId): string[] {
    const known = [this.#claimed, this.latest, this.#recorded, this.#settings].map(
      (from) => from.get(id) ?? '',
    )
    return [...new Set(known.filter((address) => address !== ''))]
  }

  /** Records a failed attempt to reach the member. */
  recordFailure(id: NodeId): void {
    this.#failures.set(id, (this.#failures.get(id) ?? 0) + 1)
  }

  /** Records an address reported by a node that claims to be this member. */
  recordClaim(id: NodeId, address: string): void {
    this.#claimed.set(id, address)
    this.#failures.delete(id)
  }

  /** Records that the member has proven its identity at this address. */
  recordVerified(id: NodeId, address: string): void {
    this.latest.set(id, address)
    this.#claimed.delete(id)
    this.#failures.delete(id)
  }
}
