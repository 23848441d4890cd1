import type { Clock } from '../../common/clock.ts'
import type { Holdings } from '../../wire/exchange/fast-writes.ts'
import type { ServerResponse } from '../../wire/exchange/frames.ts'
import type { Addresses } from './addresses.ts'
import type { Connector } from '../network/runtime.ts'
import { mayBeSame } from '../../wire/admin/kinship.ts'
import type { FollowedCluster } from './followed-cluster.ts'
import { NodeStream, type NodeStreamEvents } from './node-stream.ts'

/** Timeout for a node's hello, in milliseconds. */
const HELLO_TIMEOUT_MS = 4000

/** The initial and maximum delay before redialing a node, in milliseconds. It doubles each time. */
const INITIAL_REDIAL_MS = 100
const MAX_REDIAL_MS = 30_000

/** How long to skip an address whose node already has a stream or belongs to another cluster, in milliseconds. */
const SKIP_ADDRESS_MS = 60_000

/** An address that is temporarily not dialed. */
interface Cooldown {
  readonly until: number
  readonly delayMs: number
}

export interface MemberEvents extends Pick<NodeStreamEvents, 'responded' | 'held'> {
  /** The stream has closed, or has gone quiet with a response outstanding. */
  failed(stream: NodeStream): void
}

/**
 * One stream to each member, for fast write copies and for reads that do not need the leader. The streams are opened
 * on the first such call. If a node is unreachable, its copy is dropped, and the write takes as long as a normal one.
 */
export class MemberStreams implements NodeStreamEvents {
  readonly #cluster: FollowedCluster
  readonly #addresses: Addresses
  readonly #connector: Connector
  readonly #clock: Clock
  readonly #events: MemberEvents
  /** Keyed by address. */
  readonly #streams = new Map<string, NodeStream>()
  readonly #cooldowns = new Map<string, Cooldown>()
  #closed = false

  constructor(
    cluster: FollowedCluster,
    addresses: Addresses,
    connector: Connector,
    clock: Clock,
    events: MemberEvents,
  ) {
    this.#cluster = cluster
    this.#addresses = addresses
    this.#connector = connector
    this.#clock = clock
    this.#events = events
  }

  /** Includes streams that have not received a hello yet. */
  get streams(): Iterable<NodeStream> {
    return this.#streams.values()
  }

  /**
   * Sends a copy of a write to every node except the leader. Returns false if none of them is connected.
   *
   * @param size the request size in bytes
   * @param leader the stream to the leader
   */
  copy(id: number, command: Uint8Array, size: number, leader: NodeStream): boolean {
    const { leader: hint } = leader.hello!
    let isSent = false
    for (const stream of this.#streams.values()) {
      const { hello } = stream
      if (hello === undefined || hello.nodeId === hint?.id || stream.congested) continue
      if (!mayBeSame(hello, leader.hello!)) continue
      stream.add({ id, body: { type: 'hold', command } }, size)
      isSent = true
    }
    return isSent
  }

  /** Sends the buffered requests. */
  flush(): void {
    for (const stream of this.#streams.values()) stream.flush()
  }

  /** Opens any missing streams. */
  open(): void {
    if (this.#closed) return
    for (const endpoint of [...this.#addresses.configured, ...this.#addresses.discovered]) {
      const mayDial = (this.#cooldowns.get(endpoint)?.until ?? 0) <= this.#clock.now()
      if (mayDial && !this.#streams.has(endpoint)) this.#dial(endpoint)
    }
  }

  /** Drops all streams, because a restored cluster has replaced theirs. */
  reset(): void {
    for (const stream of this.#streams.values()) stream.close()
    this.#streams.clear()
    this.#cooldowns.clear()
  }

  close(): void {
    this.#closed = true
    this.reset()
  }

  // ---- stream events ----

  greeted(stream: NodeStream): void {
    const { endpoint } = stream.target
    const { nodeId } = stream.hello!
    const isForeign = this.#cluster.verify(endpoint, stream.hello!) !== undefined
    // The client may have just switched to this node's cluster, dropping this stream with the others.
    if (this.#streams.get(endpoint) !== stream) return
    const isDuplicate = [...this.#streams.values()].some(
      (other) => other !== stream && other.hello?.nodeId === nodeId,
    )
    if (!isDuplicate && !isForeign) this.#cooldowns.delete(endpoint)
    else {
      stream.close()
      this.#streams.delete(endpoint)
      this.#cooldowns.set(endpoint, {
        until: this.#clock.now() + SKIP_ADDRESS_MS,
        delayMs: INITIAL_REDIAL_MS,
      })
    }
  }

  held(stream: NodeStream, holdings: readonly Holdings[]): void {
    this.#events.held(stream, holdings)
  }

  responded(stream: NodeStream, responses: readonly ServerResponse[]): void {
    this.#events.responded(stream, responses)
  }

  quiet(stream: NodeStream): void {
    this.#events.failed(stream)
  }

  lost(stream: NodeStream): void {
    const { endpoint } = stream.target
    if (this.#streams.get(endpoint) === stream) this.#streams.delete(endpoint)
    const delayMs = this.#cooldowns.get(endpoint)?.delayMs ?? INITIAL_REDIAL_MS
    const next = Math.min(2 * delayMs, MAX_REDIAL_MS)
    this.#cooldowns.set(endpoint, { until: this.#clock.now() + delayMs, delayMs: next })
    this.#events.failed(stream)
  }

  helloChanged(): void {}
  drained(): void {}
  revived(): void {}

  #dial(endpoint: string): void {
    const target = { endpoint, forward: false }
    const stream = new NodeStream(target, this.#connector, this.#clock, HELLO_TIMEOUT_MS, this)
    this.#streams.set(endpoint, stream)
  }
}
