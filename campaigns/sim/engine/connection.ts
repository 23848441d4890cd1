import type { IncomingListener, IncomingStream, MessageListener } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { connectMethod, watchMethod } from '../../../src/wire/services.ts'
import type { Link, Network } from './network.ts'
import type { Process } from './process.ts'

/** Something in transit: a frame, or a notification that the connection is opening or closing. */
interface Arrival {
  readonly isFrame: boolean
  run(): void
}

/** The tag of a Hello message, which is the first byte of its frame. */
const HELLO = 0x0a

/** A watcher with more unread bytes than this is slow. It is low enough for a pause or a bad link to trigger it. */
const SLOW_BYTES = 500

/** A connection between two hosts, from the moment it is dialed. */
export class Connection {
  readonly near: End
  readonly farHost: string
  readonly network: Network
  readonly path: string
  readonly #patienceMs: number
  far: End | undefined
  isOver = false
  /** True if it was never established, so nothing sent on it was delivered. */
  isRefused = false
  #starving = false

  constructor(
    network: Network,
    process: Process,
    host: string,
    farHost: string,
    path: string,
    patienceMs: number,
  ) {
    this.network = network
    this.path = path
    this.farHost = farHost
    this.#patienceMs = patienceMs
    this.near = new End(this, process, host, farHost)
  }

  joins(one: string, other: string): boolean {
    const { host } = this.near
    return (host === one && this.farHost === other) || (host === other && this.farHost === one)
  }

  established(process: Process): End {
    this.far = new End(this, process, this.farHost, this.near.host)
    return this.far
  }

  other(end: End): End | undefined {
    return end === this.near ? this.far : this.near
  }

  /** The link is blocked in one or both directions. If it stays blocked, both ends time out. */
  starve(): void {
    if (this.#starving) return
    this.#starving = true
    this.network.events.after(this.#patienceMs * this.network.dice.between(1, 1.4), () => {
      const passes = this.network.passes(this.near.host, this.farHost)
      if (this.#starving && !passes) this.break('the connection timed out')
      this.#starving = false
    })
  }

  /** Delivers what was held back while the link was blocked. */
  release(): void {
    if (this.network.passes(this.near.host, this.farHost)) this.#starving = false
    this.near.release()
    this.far?.release()
  }

  /** Notifies both ends that the connection is closed. Frames in flight are either lost or delivered first. */
  break(reason: string): void {
    if (this.isOver) return
    this.finish()
    for (const end of [this.near, this.far]) {
      if (end === undefined) continue
      const keep = this.network.dice.chance(0.5)
      end.sever(keep)
      this.other(end)?.over(reason)
    }
    if (this.far === undefined) this.near.over(reason)
  }

  died(process: Process, power: boolean): void {
    const [dead, other] = this.near.process === process ? [this.near, this.far] : [this.far, this.near]
    if (dead?.process !== process || this.isOver) return
    this.finish()
    const { dice, events } = this.network
    dead.sever(!power && dice.chance(0.8))
    if (other === undefined) return
    if (power) {
      const wait = this.#patienceMs * dice.between(1, 1.4)
      events.after(wait, () => other.over('the connection timed out'))
    } else {
      other.over('the connection was reset')
    }
  }

  finish(): void {
    this.isOver = true
    this.network.over(this)
  }
}

/** One side of a connection. What its owner sends arrives at the other side in order. */
export class End implements IncomingStream {
  readonly host: string
  readonly process: Process
  readonly #connection: Connection
  readonly #to: string
  readonly #link: Link
  #listener: (MessageListener & Partial<IncomingListener>) | undefined
  /** Bytes that were sent but not yet read by the other side. */
  unsentBytes = 0
  readonly full = false
  /** The earliest time at which the next frame may arrive, which preserves order. */
  #lastArrival = 0
  /** Arrivals held back by a blocked link. */
  #held: Arrival[] = []
  #severed = false
  #closed = false
  #deaf = false

  constructor(connection: Connection, process: Process, host: string, to: string) {
    this.#connection = connection
    this.process = process
    this.host = host
    this.#to = to
    this.#link = connection.network.link(host, to)
  }

  get congested(): boolean {
    return this.#connection.path === watchMethod.path && this.unsentBytes > SLOW_BYTES
  }

  hear(listener: IncomingListener | MessageListener): void {
    this.#listener = listener
  }

  send(frame: Uint8Array): void {
    if (this.#closed || !this.process.alive) return
    // Raft tolerates reordered and lost messages, so faults may do both. Hellos always arrive in order.
    const loose = this.#connection.path === connectMethod.path && frame.length > 0 && frame[0] !== HELLO
    const { network } = this.#connection
    const link = this.#link
    this.unsentBytes += frame.length
    if (loose && network.dice.chance(link.loss)) {
      this.unsentBytes -= frame.length
      network.watcher.lost(this.host, this.#to, frame)
      return
    }
    const run = (): void =>
      this.#connection.other(this)?.take(this.host, frame, () => this.#taken(frame.length))
    if (loose && network.dice.chance(link.reordering)) {
      const late = network.delay(link) * network.dice.between(1, 30)
      network.events.after(late, () => this.#pass({ isFrame: true, run }))
    } else {
      this.arrive({ isFrame: true, run })
    }
    if (loose && network.dice.chance(link.duplication)) {
      const again = (): void => this.#connection.other(this)?.take(this.host, frame)
      const late = network.delay(link) * network.dice.between(1, 100)
      network.events.after(late, () => this.#pass({ isFrame: true, run: again }))
    }
  }

  /** Stops sending. The dialing side can still read; on the accepting side, this closes the connection. */
  end(): void {
    if (this.#closed) return
    this.#closed = true
    if (this !== this.#connection.near) return this.#leave()
    this.arrive({ isFrame: false, run: () => this.#connection.far?.readAll() })
  }

  /** Closes the connection once everything sent has arrived. */
  #leave(): void {
    const run = (): void => {
      this.#connection.other(this)?.over('the other side closed the connection')
      this.#connection.finish()
    }
    this.arrive({ isFrame: false, run })
  }

  fail(): void {
    this.end()
  }

  /** No-op: receivers accept every frame. */
  pause(): void {}

  resume(): void {}

  /** Closes the connection immediately. Frames already sent may still arrive. */
  abort(): void {
    this.#deaf = true
    if (this.#connection.isOver) return
    this.#closed = true
    this.#severed = this.#connection.network.dice.chance(0.5)
    this.#leave()
  }

  /** @internal Schedules an arrival at the other side, after everything sent earlier. */
  arrive(arrival: Arrival): void {
    const { network } = this.#connection
    const delay = network.delay(this.#link)
    this.#lastArrival = Math.max(this.#lastArrival, network.events.now + delay)
    network.events.schedule(this.#lastArrival, () => this.#pass(arrival))
  }

  /**
   * @internal Delivers held arrivals after a short delay. Anything that arrives in the meantime queues behind them.
   */
  release(): void {
    if (this.#held.length === 0) return
    const { network } = this.#connection
    network.events.after(network.delay(this.#link), () => {
      if (this.#link.blocked > 0) return
      const held = this.#held
      this.#held = []
      for (const arrival of held) arrival.run()
    })
  }

  /** @internal Stops this end from sending. Frames in flight are dropped unless `keep` is set. */
  sever(keep: boolean): void {
    this.#closed = true
    this.#severed ||= !keep
    this.#held = []
  }

  #taken(bytes: number): void {
    this.unsentBytes -= bytes
    this.process.deliver(() => {
      if (!this.#deaf) this.#listener?.left?.(bytes)
    })
  }

  /** @internal */
  take(from: string, frame: Uint8Array, taken?: () => void): void {
    this.process.deliver(() => {
      taken?.()
      if (this.#deaf) return
      this.#connection.network.watcher.delivered(from, this.host, frame, this.#connection.path)
      this.#listener?.message(frame)
    })
  }

  /** @internal The other side has finished sending. */
  readAll(): void {
    this.process.deliver(() => {
      if (!this.#deaf) this.#listener?.ended?.()
    })
  }

  /** @internal Reports that the connection is closed, after all other arrivals. */
  over(reason: string): void {
    this.#closed = true
    const { events } = this.#connection.network
    events.schedule(Math.max(events.now, this.#connection.other(this)?.lastArrival ?? 0), () =>
      this.process.deliver(() => {
        if (this.#deaf) return
        this.#deaf = true
        const unprocessed = this.#connection.isRefused
        this.#listener?.closed({ code: status.UNAVAILABLE, details: reason, unprocessed })
      }),
    )
  }

  /** @internal */
  get lastArrival(): number {
    return this.#severed ? 0 : this.#lastArrival
  }

  #pass(arrival: Arrival): void {
    if (this.#severed && arrival.isFrame) return
    if (this.#link.blocked > 0 || this.#held.length > 0) this.#held.push(arrival)
    else arrival.run()
  }
}
