import type { Field } from '../../../src/rpc/http2/hpack.ts'
import type { Dial, IncomingStream } from '../../../src/rpc/message-stream.ts'
import { Link, type NetworkWatcher } from './link.ts'
import { Queue } from './queue.ts'
import type { Rng } from './rng.ts'
import { Connection } from './connection.ts'
import type { Events } from './events.ts'
import type { Process } from './process.ts'

/** Accepts a stream, which comes with its dialer's headers. */
export type PortHandler = (stream: IncomingStream, headers: readonly Field[]) => void

interface Listener {
  readonly process: Process
  readonly handler: PortHandler
}

/** How long a stalled client connection stays open, in milliseconds. The client protocol has no pings. */
export const CLIENT_STALL_TIMEOUT_MS = 6000

/** How long a connection attempt to an unreachable host takes, in milliseconds. */
const CONNECT_TIMEOUT_MS = 1000

/** Linux's shortest retransmission timeout. It doubles with each attempt. */
const RETRANSMIT_MS = 200

/**
 * The network between hosts. Connections preserve order, stall while a link is blocked, and break if it stays
 * blocked. Data sent on a broken connection may still arrive.
 */
export class Network {
  readonly events: Events
  readonly rng: Rng
  readonly watcher: NetworkWatcher
  /** The minimum latency of a frame, in milliseconds. */
  readonly latencyMs: number
  readonly #links = new Map<string, Link>()
  readonly #uplinks = new Map<string, Queue>()
  /** Keyed by address and path. */
  readonly #listeners = new Map<string, Listener>()
  readonly #connections = new Set<Connection>()

  constructor(events: Events, rng: Rng, latencyMs: number, watcher: NetworkWatcher) {
    this.events = events
    this.rng = rng
    this.latencyMs = latencyMs
    this.watcher = watcher
  }

  link(from: string, to: string): Link {
    const name = `${from}>${to}`
    let link = this.#links.get(name)
    if (link === undefined) {
      link = new Link()
      this.#links.set(name, link)
    }
    return link
  }

  /** Everything that a host sends passes through its uplink. */
  uplink(host: string): Queue {
    let uplink = this.#uplinks.get(host)
    if (uplink === undefined) {
      uplink = new Queue()
      this.#uplinks.set(host, uplink)
    }
    return uplink
  }

  /** Registers a process's handlers, by path, for streams dialed to an address. */
  listen(address: string, process: Process, handlers: ReadonlyMap<string, PortHandler>): void {
    for (const [path, handler] of handlers) this.#listeners.set(address + path, { process, handler })
  }

  /**
   * Creates the dial function for a process.
   *
   * @param stallTimeoutMs how long a stalled connection stays open
   * @param headers sent with every stream
   */
  dialer(process: Process, stallTimeoutMs: number, headers: readonly Field[] = []): Dial {
    return (address, path, listener) => {
      const host = process.name
      const far = address.slice(0, address.indexOf(':'))
      const connection = new Connection(this, process, host, far, path, stallTimeoutMs)
      this.#connections.add(connection)
      connection.near.listen(listener)
      connection.near.arrive({ isFrame: false, run: () => this.#connect(connection, address, headers) })
      return connection.near
    }
  }

  /** Holds back frames from one host to the other. Connections break if the link stays blocked. */
  block(from: string, to: string): void {
    this.link(from, to).blocked++
    for (const connection of this.#connections) {
      if (connection.joins(from, to)) connection.stall()
    }
  }

  unblock(from: string, to: string): void {
    const link = this.link(from, to)
    link.blocked--
    if (link.blocked > 0) return
    for (const connection of this.#connections) {
      if (connection.joins(from, to)) connection.release()
    }
  }

  /** True if frames can pass in both directions. */
  isReachable(one: string, other: string): boolean {
    return this.link(one, other).blocked === 0 && this.link(other, one).blocked === 0
  }

  /** Breaks all connections between two hosts. */
  reset(one: string, other: string): void {
    for (const connection of this.#connections) {
      if (connection.joins(one, other)) connection.break('the connection was reset')
    }
  }

  /**
   * A process has died. Its machine resets its connections. If the machine is down too (`power`), the remote ends
   * find out only by timing out.
   */
  died(process: Process, power: boolean): void {
    for (const connection of this.#connections) connection.died(process, power)
    // What waited for the uplink was in the process's memory.
    this.uplink(process.name).clear()
  }

  /** The latency of the next frame, in milliseconds. */
  delay(link: Link): number {
    let usual = this.latencyMs + this.rng.exponential(this.latencyMs) + link.addedMs
    const isLost = (): boolean =>
      this.rng.chance(link.packetLoss) && this.events.now + usual < link.lossEndsAt
    for (let waitMs = RETRANSMIT_MS; isLost(); waitMs *= 2) usual += waitMs
    return link.slowMs === 0 ? usual : usual + this.rng.heavyTailed(link.slowMs, 1.1, 4000)
  }

  /** @internal */
  remove(connection: Connection): void {
    this.#connections.delete(connection)
  }

  #connect(connection: Connection, address: string, headers: readonly Field[]): void {
    const listener = this.#listeners.get(address + connection.path)
    const { near, farHost } = connection
    if (!this.isReachable(near.host, farHost) || (listener === undefined && this.rng.chance(0.3))) {
      connection.refuse()
      this.events.after(CONNECT_TIMEOUT_MS * this.rng.between(0.5, 1.5), () =>
        connection.break(`${address} is unreachable`),
      )
    } else if (listener === undefined || !listener.process.alive) {
      connection.refuse()
      connection.break(`${address} refused the connection`)
    } else {
      const far = connection.established(listener.process)
      far.authorization = headers.find(([name]) => name === 'authorization')?.[1]
      listener.process.deliver(() => listener.handler(far, headers))
    }
  }
}
