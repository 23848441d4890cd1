import type { Clock } from '../../clock.ts'
import type { Holdings, Holding } from '../../wire/fast-writes.ts'
import type { Addresses } from './endpoints.ts'
import type { Connector } from '../runtime.ts'
import { mayBeSame } from '../../wire/kinship.ts'
import type { FollowedCluster } from './followed-cluster.ts'
import { NodeStream, type NodeStreamEvents } from './node-stream.ts'

/** Milliseconds that a node has to say hello. */
const PATIENCE_MS = 4000

/** The pauses before a node is dialled again, at first and at most, in milliseconds. They double. */
const FIRST_PAUSE_MS = 100
const LONGEST_PAUSE_MS = 30_000

/** Milliseconds for which an address is left alone that leads to a node with another stream, or of another cluster. */
const USELESS_MS = 60_000

/** An address that is not dialled for now. */
interface Rest {
  readonly until: number
  readonly pauseMs: number
}

/**
 * Streams to the nodes that do not lead, for the copies of fast writes. They are opened before the first one is sent. A copy gets
 * lost if its node cannot be reached. Then the write takes as long as any other.
 */
export class Followers implements NodeStreamEvents {
  readonly #cluster: FollowedCluster
  readonly #addresses: Addresses
  readonly #connector: Connector
  readonly #clock: Clock
  readonly #held: (holdings: readonly Holdings[]) => void
  /** By address. */
  readonly #streams = new Map<string, NodeStream>()
  readonly #rests = new Map<string, Rest>()
  #closed = false

  /** @param held is told what a node says of the writes that it was sent */
  constructor(
    cluster: FollowedCluster,
    addresses: Addresses,
    connector: Connector,
    clock: Clock,
    held: (holdings: readonly Holdings[]) => void,
  ) {
    this.#cluster = cluster
    this.#addresses = addresses
    this.#connector = connector
    this.#clock = clock
    this.#held = held
  }

  /**
   * Sends a copy of a write to each node but the leader. Returns false if none of them is connected.
   *
   * @param leader the stream to the leader
   * @param size that of the request, in bytes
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

  /** Sends the copies that were collected. */
  flush(): void {
    for (const stream of this.#streams.values()) stream.flush()
  }

  /** Opens the streams that are missing. */
  open(): void {
    if (this.#closed) return
    for (const endpoint of [...this.#addresses.given, ...this.#addresses.told]) {
      const isAwake = (this.#rests.get(endpoint)?.until ?? 0) <= this.#clock.now()
      if (isAwake && !this.#streams.has(endpoint)) this.#dial(endpoint)
    }
  }

  /** Drops all streams, because another cluster has taken the place of theirs. */
  startAnew(): void {
    for (const stream of this.#streams.values()) stream.close()
    this.#streams.clear()
    this.#rests.clear()
  }

  close(): void {
    this.#closed = true
    this.startAnew()
  }

  // ---- events of the streams ----

  greeted(stream: NodeStream): void {
    const { endpoint } = stream.target
    const { nodeId } = stream.hello!
    const isStrange = this.#cluster.met(endpoint, stream.hello!) !== undefined
    // The client may have moved on to the node's cluster just now, and dropped this stream with the others.
    if (this.#streams.get(endpoint) !== stream) return
    const isKnown = [...this.#streams.values()].some(
      (other) => other !== stream && other.hello?.nodeId === nodeId,
    )
    if (!isKnown && !isStrange) this.#rests.delete(endpoint)
    else {
      stream.close()
      this.#streams.delete(endpoint)
      this.#rests.set(endpoint, { until: this.#clock.now() + USELESS_MS, pauseMs: FIRST_PAUSE_MS })
    }
  }

  held(_stream: NodeStream, holdings: readonly Holdings[]): void {
    this.#held(holdings)
  }

  lost(stream: NodeStream): void {
    const { endpoint } = stream.target
    if (this.#streams.get(endpoint) === stream) this.#streams.delete(endpoint)
    const pauseMs = this.#rests.get(endpoint)?.pauseMs ?? FIRST_PAUSE_MS
    const next = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)
    this.#rests.set(endpoint, { until: this.#clock.now() + pauseMs, pauseMs: next })
  }

  told(): void {}
  answered(): void {}
  drained(): void {}
  quiet(): void {}
  revived(): void {}

  #dial(endpoint: string): void {
    const target = { endpoint, forward: false }
    const stream = new NodeStream(target, this.#connector, this.#clock, PATIENCE_MS, this)
    this.#streams.set(endpoint, stream)
  }
}

/** The share of the time that copies must save. Without them, a write takes two round trips instead of one. */
const ENOUGH = 0.25

/** The weight of one write in the average. */
const WEIGHT = 1 / 16

/** While copies save too little, one write in this time is copied to find out if that has changed. In milliseconds. */
const PAUSE_MS = 100

/** A write that has no answer after this time in milliseconds says nothing. */
const FULL_MS = 2000

/**
 * Measures how much sooner fast writes are done because of the copies that followers get.
 *
 * Between data centres that is almost half of the time. But nodes side by side wait for disks and processors rather than
 * for the network, and copies are more work for these. Then they cost a third of the throughput and save next to nothing.
 * So they are sent only while they save enough.
 */
export class CopyBenefit {
  readonly #clock: Clock
  #average = 2 * ENOUGH
  /** One write at a time is measured; 0 if none is. */
  #measured = 0
  #sentAt = 0
  #doneAt = 0
  /** The next write may be measured from then on. */
  #nextAt = -Infinity
  #isFull = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** True if the next fast write should be copied. */
  get worthwhile(): boolean {
    if (this.#isFull) return false
    return this.#average >= ENOUGH || this.#clock.now() >= this.#nextAt
  }

  /** Nodes that are low on disk space refuse writes. Copies would only make it uncertain what becomes of them. */
  full(isFull: boolean): void {
    this.#isFull = isFull
  }

  /** Copies of a write were sent. */
  sent(id: number): void {
    const now = this.#clock.now()
    if (now < this.#nextAt) return
    this.#measured = id
    this.#sentAt = now
    this.#doneAt = Infinity
    this.#nextAt = now + FULL_MS
  }

  /** Enough nodes hold a write. */
  done(id: number): void {
    if (id === this.#measured) this.#doneAt = this.#clock.now()
  }

  /** The leader's answer to a write has arrived, which would have come without copies, too. */
  answered(id: number): void {
    if (id !== this.#measured) return
    const now = this.#clock.now()
    const saved = Math.max(0, now - this.#doneAt) / Math.max(1e-3, now - this.#sentAt)
    this.#average += WEIGHT * (saved - this.#average)
    this.#measured = 0
    this.#nextAt = this.#average >= ENOUGH ? now : now + PAUSE_MS
  }
}

/**
 * Counts the nodes that hold a fast write. It is done once enough of them hold it in one term and one configuration, and the
 * leader is among them: only the leader knows that it cannot be refused when it is applied. They must also go by the same rights,
 * because a node that does not know of a user yet would hold the write of nobody.
 */
export class Tally {
  #term = 0
  #configuration = 0
  #rights = 0
  #holders = 0
  /** The number of nodes that the leader demands; 0 until it holds the write. */
  #quorum = 0
  #isRenamed = false

  /** The write got another session. What the nodes hold is of the old one, and nobody would apply it. */
  renamed(): void {
    this.#isRenamed = true
  }

  /** A node holds the write. Each node may be counted once. Returns true if the write is done. */
  add({ term, configuration, rights, quorum }: Holding): boolean {
    if (this.#isRenamed) return false
    const isNewer = term > this.#term || (term === this.#term && configuration > this.#configuration)
    if (isNewer) {
      this.#term = term
      this.#configuration = configuration
      this.#rights = rights
      this.#holders = 0
      this.#quorum = 0
    } else if (term < this.#term || configuration < this.#configuration || rights !== this.#rights)
      return false
    // The leader may say so again, if the request was sent to it twice.
    if (quorum > 0 && this.#quorum > 0) return false
    if (quorum > 0) this.#quorum = quorum
    this.#holders++
    return this.#quorum > 0 && this.#holders >= this.#quorum
  }
}
