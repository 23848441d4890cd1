import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { type Clock, systemClock, type Timer } from '../../../common/clock.ts'
import { resetSocket } from '../../../workarounds/reset-socket.ts'
import { type LinkFaults, linkState, NO_LINK_FAULTS, type LinkState } from './link-faults.ts'

const HOST = '127.0.0.1'

export interface RelayOptions {
  /** Maps each node ID to the port on 127.0.0.1 where the node listens for peers. */
  readonly nodes: ReadonlyMap<string, number>
  readonly clock?: Clock
  /** Returns a uniform number in [0, 1). Determines which packets are lost. */
  readonly random?: () => number
}

/** A connection from one node to another. */
interface Connection {
  readonly from: string
  readonly to: string
  readonly downstream: Socket
  /** Undefined while a cut prevents connecting to the destination node. */
  flows: readonly Flow[] | undefined
}

/**
 * A TCP proxy that connects the nodes of a local cluster and injects faults into their links. It needs no special
 * privileges. Each (caller, peer) pair gets its own port, so the relay knows both ends of every connection. One node
 * of a pair opens the connection and both use it. A one-way cut holds back only that direction.
 */
export class Relay {
  readonly #options: RelayOptions
  readonly #clock: Clock
  readonly #random: () => number
  readonly #servers = new Map<string, Server>()
  readonly #connections = new Set<Connection>()
  /** One link per (sender, receiver) pair, regardless of which side opened the connection. */
  readonly #links = new Map<string, Link>()
  #faults = NO_LINK_FAULTS

  private constructor(options: RelayOptions) {
    this.#options = options
    this.#clock = options.clock ?? systemClock()
    this.#random = options.random ?? Math.random
  }

  /** Starts a relay. Resolves once it is listening on all its ports. */
  static async listen(options: RelayOptions): Promise<Relay> {
    const relay = new Relay(options)
    const ids = [...options.nodes.keys()]
    const pairs = ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => [from, to] as const))
    try {
      for (const [from, to] of pairs) {
        const bandwidth = () => linkState(relay.#faults, from, to).mbitPerSecond
        relay.#links.set(`${from} ${to}`, new Link(relay.#clock, bandwidth))
      }
      await Promise.all(pairs.map(([from, to]) => relay.#listen(from, to)))
    } catch (error) {
      await relay.close()
      throw error
    }
    return relay
  }

  get nodes(): readonly string[] {
    return [...this.#options.nodes.keys()]
  }

  /** The `host:port` at which `from` reaches `to`. */
  address(from: string, to: string): string {
    const { port } = this.#servers.get(`${from} ${to}`)!.address() as AddressInfo
    return `${HOST}:${port}`
  }

  get faults(): LinkFaults {
    return this.#faults
  }

  /** Replaces all faults. They take effect before this returns. */
  setFaults(faults: LinkFaults): void {
    this.#faults = faults
    for (const link of this.#links.values()) link.update()
    for (const connection of this.#connections) this.#update(connection)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Stops listening and closes all connections. */
  async close(): Promise<void> {
    const closed = [...this.#servers.values()].map(
      (server) => new Promise<void>((resolve) => server.close(() => resolve())),
    )
    for (const { downstream } of this.#connections) downstream.destroy()
    await Promise.all(closed)
  }

  #listen(from: string, to: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const server = createServer({ allowHalfOpen: true, pauseOnConnect: true, noDelay: true })
      server.on('connection', (downstream) => this.#accept({ from, to, downstream, flows: undefined }))
      server.once('error', reject)
      server.listen({ host: HOST, port: 0 }, resolve)
      this.#servers.set(`${from} ${to}`, server)
    })
  }

  #accept(connection: Connection): void {
    const { downstream } = connection
    this.#connections.add(connection)
    downstream.on('error', () => {})
    downstream.on('close', () => this.#connections.delete(connection))
    this.#update(connection)
  }

  #update(connection: Connection): void {
    if (connection.flows !== undefined) {
      for (const flow of connection.flows) flow.update()
      return
    }
    const { from, to, downstream } = connection
    const forward = () => linkState(this.#faults, from, to)
    const reverse = () => linkState(this.#faults, to, from)
    // The TCP handshake needs both directions.
    if (forward().cut || reverse().cut) return
    const port = this.#options.nodes.get(to)!
    const upstream = connect({ host: HOST, port, allowHalfOpen: true, noDelay: true })
    upstream.on('error', () => resetSocket(downstream))
    const common = { clock: this.#clock, random: this.#random }
    connection.flows = [
      new Flow({
        from: downstream,
        to: upstream,
        state: forward,
        line: this.#links.get(`${from} ${to}`)!,
        ...common,
      }),
      new Flow({
        from: upstream,
        to: downstream,
        state: reverse,
        line: this.#links.get(`${to} ${from}`)!,
        ...common,
      }),
    ]
  }
}

/** A sender is paused while it has more than this many bytes in flight on a slow link. */
const MAX_HELD_BYTES = 4 * 1024 * 1024
const PACKET_BYTES = 1460
/** TCP's minimum retransmission timeout. Later packets wait behind the lost one. */
const RETRANSMISSION_MS = 200

interface FlowOptions {
  readonly from: Socket
  readonly to: Socket
  /** The current state of the link. */
  readonly state: () => LinkState
  /** Provides the bandwidth, which all connections in this direction share. */
  readonly line: Link
  readonly clock: Clock
  /** Returns a uniform number in [0, 1). */
  readonly random: () => number
}

/** Data, or the way the connection closes. */
type Payload = Buffer | 'end' | 'destroy'

interface HeldPayload {
  /** The earliest delivery time. */
  readonly at: number
  readonly what: Payload
}

/**
 * One direction of a connection. As in TCP, bytes arrive in order or not at all, so a lost packet only causes a
 * delay. A cut holds back everything, even the close, until it heals. The bytes then arrive late, as they would after
 * a real partition shorter than TCP's timeout.
 */
class Flow implements Sender {
  readonly #options: FlowOptions
  /** Data waiting for room on the link. Reading is paused until it is sent. */
  readonly #unsent: Payload[] = []
  readonly #held: HeldPayload[] = []
  #heldBytes = 0
  #timer: Timer | undefined
  #blocked = false
  #closed = false

  constructor(options: FlowOptions) {
    this.#options = options
    const { from, to } = options
    from.on('data', (chunk: Buffer) => this.#enqueue(chunk))
    from.on('end', () => this.#enqueue('end'))
    from.on('close', () => this.#enqueue('destroy'))
    to.on('drain', () => {
      this.#blocked = false
      this.update()
    })
    to.on('close', () => this.#close())
    this.update()
  }

  /** Call this when the state of the link may have changed. */
  update(): void {
    this.#deliver()
    if (this.#closed) return
    const { from, state } = this.#options
    const isFull = this.#unsent.length > 0 || this.#heldBytes > MAX_HELD_BYTES
    if (state().cut || this.#blocked || isFull) from.pause()
    else from.resume()
  }

  /** Called by the link when it has room for the next bytes, or for the close. */
  send(maxBytes: number, passedAt: (bytes: number) => number): boolean {
    const next = this.#unsent.shift()
    if (next === undefined) return false
    if (typeof next === 'string') {
      this.#hold(next, passedAt(0))
      return true
    }
    if (next.length > maxBytes) this.#unsent.unshift(next.subarray(maxBytes))
    const bytes = next.subarray(0, maxBytes)
    this.#hold(bytes, passedAt(bytes.length))
    return true
  }

  #enqueue(payload: Payload): void {
    if (this.#closed) return
    this.#unsent.push(payload)
    this.#options.line.request(this)
    this.update()
  }

  #hold(payload: Payload, passedAt: number): void {
    const { random, state } = this.#options
    const { delayMs, lossRate } = state()
    const size = typeof payload === 'string' ? 0 : payload.length
    // The chunk may span several packets. It is delayed if any of them is lost.
    const isLost = lossRate > 0 && random() < 1 - (1 - lossRate) ** Math.max(1, size / PACKET_BYTES)
    const at = passedAt + delayMs + (isLost ? RETRANSMISSION_MS : 0)
    this.#held.push({ at: Math.max(at, this.#held.at(-1)?.at ?? 0), what: payload })
    this.#heldBytes += size
    this.update()
  }

  #deliver(): void {
    const { to, clock, state } = this.#options
    this.#timer?.cancel()
    this.#timer = undefined
    if (state().cut) return
    for (
      let next = this.#held[0];
      next !== undefined && !this.#blocked && !this.#closed;
      next = this.#held[0]
    ) {
      const wait = next.at - clock.now()
      if (wait > 0) {
        this.#timer = clock.after(wait, () => this.update())
        return
      }
      this.#held.shift()
      if (next.what === 'end') to.end()
      else if (next.what === 'destroy') to.destroy()
      else {
        this.#heldBytes -= next.what.length
        this.#blocked = !to.write(next.what)
      }
    }
  }

  #close(): void {
    this.#closed = true
    this.#timer?.cancel()
    this.#options.line.remove(this)
    this.#unsent.length = 0
    this.#held.length = 0
    // The receiver is gone.
    this.#options.from.destroy()
  }
}

/** The queue of a slow link, like a router's, holds this many milliseconds' worth of its bandwidth. */
const QUEUE_MS = 200
/** Converts Mbit/s to bytes per millisecond. */
const BYTES_PER_MS_PER_MBIT = 125

/** A connection that has bytes to send. */
interface Sender {
  /**
   * Puts the next bytes on the link.
   * @param passedAt reserves the link for that many bytes and returns the time at which they will have been
   *   transmitted
   * @returns false if there was nothing to send
   */
  send(maxBytes: number, passedAt: (bytes: number) => number): boolean
}

/**
 * One direction between two nodes, whose bandwidth is shared by all connections. They take turns sending one packet
 * each. Data that does not fit in the queue stays with its sender, which TCP then slows down.
 */
export class Link {
  readonly #clock: Clock
  readonly #mbitPerSecond: () => number
  readonly #waiting = new Set<Sender>()
  /** The time at which everything on the link will have been transmitted. */
  #freeAt = 0
  #timer: Timer | undefined

  /** @param mbitPerSecond the current bandwidth; Infinity means no limit */
  constructor(clock: Clock, mbitPerSecond: () => number) {
    this.#clock = clock
    this.#mbitPerSecond = mbitPerSecond
  }

  /** Adds a sender to the queue. Its `send` is called when there is room. */
  request(sender: Sender): void {
    this.#waiting.add(sender)
    this.update()
  }

  /** Removes a sender from the queue. */
  remove(sender: Sender): void {
    this.#waiting.delete(sender)
  }

  /** Hands the available capacity to waiting senders. Also call this when the bandwidth may have changed. */
  update(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    const bandwidth = this.#mbitPerSecond() * BYTES_PER_MS_PER_MBIT
    const now = this.#clock.now()
    if (bandwidth === Infinity) this.#freeAt = 0
    const passedAt = (bytes: number): number => {
      this.#freeAt = Math.max(this.#freeAt, now) + bytes / bandwidth
      return this.#freeAt
    }
    // Round robin: a sender moves to the back of the queue after each turn.
    for (const sender of this.#waiting) {
      const wait = this.#freeAt - now - QUEUE_MS
      if (wait > 0) {
        this.#timer = this.#clock.after(wait, () => this.update())
        return
      }
      this.#waiting.delete(sender)
      if (sender.send(Math.max(PACKET_BYTES, Math.floor(bandwidth)), passedAt)) this.#waiting.add(sender)
    }
  }
}
