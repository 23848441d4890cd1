import type { IncomingListener, IncomingStream, MessageListener } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { connectMethod, watchMethod } from '../../../src/wire/services.ts'
import type { Events } from './events.ts'
import type { Link, NetworkWatcher } from './link.ts'
import type { Process } from './process.ts'
import type { Queue } from './queue.ts'
import type { Rng } from './rng.ts'

/** Something in transit: a frame, or a notification that the connection is opening or closing. */
interface Arrival {
  readonly isFrame: boolean
  run(): void
}

/** The tag of a Hello message, which is the first byte of its frame. */
const HELLO = 0x0a

/** A watcher with more unread bytes than this is slow. It is low enough for a pause or a bad link to trigger it. */
const SLOW_BYTES = 500

/** What a connection needs from its network. */
interface Carrier {
  readonly events: Events
  readonly rng: Rng
  readonly watcher: NetworkWatcher
  link(from: string, to: string): Link
  uplink(host: string): Queue
  isReachable(one: string, other: string): boolean
  delay(link: Link): number
  remove(connection: Connection): void
}

/** A connection between two hosts, from the moment it is dialed. */
export class Connection {
  readonly near: End
  readonly farHost: string
  readonly network: Carrier
  readonly path: string
  readonly #stallTimeoutMs: number
  far: End | undefined
  isClosed = false
  /** True if it was never established, so nothing sent on it was delivered. */
  isRefused = false
  #stalled = false

  constructor(
    network: Carrier,
    process: Process,
    host: string,
    farHost: string,
    path: string,
    stallTimeoutMs: number,
  ) {
    this.network = network
    this.path = path
    this.farHost = farHost
    this.#stallTimeoutMs = stallTimeoutMs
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

  /** Without a handshake, what the dialer has sent never leaves its machine. */
  refuse(): void {
    this.isRefused = true
    this.network.uplink(this.near.host).cancel(this.near.unsentBytes)
  }

  other(end: End): End | undefined {
    return end === this.near ? this.far : this.near
  }

  /** The link is blocked in one or both directions. If it stays blocked, both ends time out. */
  stall(): void {
    if (this.#stalled) return
    this.#stalled = true
    this.network.events.after(this.#stallTimeoutMs * this.network.rng.between(1, 1.4), () => {
      const passes = this.network.isReachable(this.near.host, this.farHost)
      if (this.#stalled && !passes) this.break('the connection timed out')
      this.#stalled = false
    })
  }

  /** Delivers what was held back while the link was blocked. */
  release(): void {
    if (this.network.isReachable(this.near.host, this.farHost)) this.#stalled = false
    this.near.release()
    this.far?.release()
  }

  /** Notifies both ends that the connection is closed. Frames in flight are either lost or delivered first. */
  break(reason: string): void {
    if (this.isClosed) return
    this.finish()
    for (const end of [this.near, this.far]) {
      if (end === undefined) continue
      const keep = this.network.rng.chance(0.5)
      end.sever(keep)
      this.other(end)?.notifyClosed(reason)
    }
    if (this.far === undefined) this.near.notifyClosed(reason)
  }

  died(process: Process, power: boolean): void {
    const [dead, other] = this.near.process === process ? [this.near, this.far] : [this.far, this.near]
    if (dead?.process !== process || this.isClosed) return
    this.finish()
    const { rng, events } = this.network
    dead.sever(!power && rng.chance(0.8))
    if (other === undefined) return
    if (power) {
      const wait = this.#stallTimeoutMs * rng.between(1, 1.4)
      events.after(wait, () => other.notifyClosed('the connection timed out'))
    } else {
      other.notifyClosed('the connection was reset')
    }
  }

  finish(): void {
    this.isClosed = true
    this.network.remove(this)
  }
}

/** The interval between the parts of a frame that takes long to send, in milliseconds. */
const PART_MS = 50

/** One side of a connection. What its owner sends arrives at the other side in order. */
export class End implements IncomingStream {
  readonly host: string
  readonly process: Process
  readonly #connection: Connection
  readonly #to: string
  readonly #link: Link
  readonly #uplink: Queue
  #listener: (MessageListener & Partial<IncomingListener>) | undefined
  /** Bytes that were sent but not yet read by the other side. */
  unsentBytes = 0
  readonly full = false
  /** On the accepting side, the dialer's header. */
  authorization: string | undefined
  /** The earliest time at which the next frame may arrive, which preserves order. */
  #lastArrival = 0
  /** Arrivals held back by a blocked link. */
  #held: Arrival[] = []
  #severed = false
  #closed = false
  #stoppedReading = false

  constructor(connection: Connection, process: Process, host: string, to: string) {
    this.#connection = connection
    this.process = process
    this.host = host
    this.#to = to
    this.#link = connection.network.link(host, to)
    this.#uplink = connection.network.uplink(host)
  }

  /** Of the other side. */
  get address(): string {
    return `${this.#to}:50000`
  }

  get congested(): boolean {
    return this.#connection.path === watchMethod.path && this.unsentBytes > SLOW_BYTES
  }

  listen(listener: IncomingListener | MessageListener): void {
    this.#listener = listener
  }

  send(frame: Uint8Array): void {
    if (this.#closed || !this.process.alive) return
    // Raft tolerates reordered and lost messages, so faults may do both. Hellos always arrive in order.
    const mayDisorder = this.#connection.path === connectMethod.path && frame.length > 0 && frame[0] !== HELLO
    const { network } = this.#connection
    const link = this.#link
    this.unsentBytes += frame.length
    if (mayDisorder && (network.rng.chance(link.loss) || link.loses?.(frame))) {
      this.unsentBytes -= frame.length
      network.watcher.lost(this.host, this.#to, frame)
      return
    }
    const queuedMs = this.#uplink.add(network.events.now, frame.length)
    const run = (): void =>
      this.#connection.other(this)?.receive(this.host, frame, () => this.#onRead(frame.length))
    if (mayDisorder && network.rng.chance(link.reordering)) {
      const late = queuedMs + network.delay(link) * network.rng.between(1, 30)
      network.events.after(late, () => this.#deliverOrHold({ isFrame: true, run }))
    } else {
      if (frame.length > PART_MS * this.#uplink.bytesPerMs) this.#arriveInParts(queuedMs)
      this.arrive({ isFrame: true, run }, queuedMs)
    }
    if (mayDisorder && network.rng.chance(link.duplication)) {
      const duplicate = (): void => this.#connection.other(this)?.receive(this.host, frame)
      const late = queuedMs + network.delay(link) * network.rng.between(1, 100)
      network.events.after(late, () => this.#deliverOrHold({ isFrame: true, run: duplicate }))
    }
  }

  /** A long frame is a sign of life until it is complete. Connections share an uplink, so it starts immediately. */
  #arriveInParts(queuedMs: number): void {
    const run = (): void => this.#connection.other(this)?.receivePart()
    const busyMs = this.#lastArrival - this.#connection.network.events.now
    for (let ms = PART_MS; ms < queuedMs; ms += PART_MS)
      if (ms > busyMs) this.arrive({ isFrame: true, run }, ms)
  }

  /** Stops sending. The dialing side can still read; on the accepting side, this closes the connection. */
  end(): void {
    if (this.#closed) return
    this.#closed = true
    // Only a watcher tells an orderly end from a broken connection.
    if (this !== this.#connection.near)
      return this.#closeAfterPending(this.#connection.path === watchMethod.path)
    this.arrive({ isFrame: false, run: () => this.#connection.far?.remoteEnded() })
  }

  /** Closes the connection once everything sent has arrived. */
  #closeAfterPending(isOk = false): void {
    const run = (): void => {
      this.#connection.other(this)?.notifyClosed('the other side closed the connection', isOk)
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
    this.#stoppedReading = true
    if (this.#connection.isClosed) return
    this.#closed = true
    if (this.#connection.network.rng.chance(0.5)) this.#severed = true
    this.#closeAfterPending()
  }

  /** @internal Schedules an arrival at the other side, after everything sent earlier. */
  arrive(arrival: Arrival, queuedMs = 0): void {
    const { network } = this.#connection
    const delay = queuedMs + network.delay(this.#link)
    this.#lastArrival = Math.max(this.#lastArrival, network.events.now + delay)
    network.events.schedule(this.#lastArrival, () => this.#deliverOrHold(arrival))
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
    // Only Raft's own stream may lose a frame and still deliver later ones.
    const leavesHole =
      this.#connection.path !== connectMethod.path && this.#held.some(({ isFrame }) => isFrame)
    this.#severed ||= !keep || leavesHole
    this.#held = []
  }

  #onRead(bytes: number): void {
    this.unsentBytes -= bytes
    this.process.deliver(() => {
      if (!this.#stoppedReading) this.#listener?.left?.(bytes)
    })
  }

  /** @internal */
  receive(from: string, frame: Uint8Array, onRead?: () => void): void {
    this.process.deliver(() => {
      onRead?.()
      if (this.#stoppedReading) return
      this.#connection.network.watcher.delivered(from, this.host, frame, this.#connection.path)
      this.#listener?.message(frame)
    })
  }

  /** @internal */
  receivePart(): void {
    this.process.deliver(() => {
      if (!this.#stoppedReading) this.#listener?.arriving?.()
    })
  }

  /** @internal The other side has finished sending. */
  remoteEnded(): void {
    this.process.deliver(() => {
      if (!this.#stoppedReading) this.#listener?.ended?.()
    })
  }

  /** @internal Reports that the connection is closed, after all other arrivals. */
  notifyClosed(reason: string, isOk = false): void {
    this.#closed = true
    const { events } = this.#connection.network
    events.schedule(Math.max(events.now, this.#connection.other(this)?.lastArrival ?? 0), () =>
      this.process.deliver(() => {
        if (this.#stoppedReading) return
        this.#stoppedReading = true
        const unprocessed = this.#connection.isRefused
        this.#listener?.closed(isOk ? undefined : { code: status.UNAVAILABLE, details: reason, unprocessed })
      }),
    )
  }

  /** @internal */
  get lastArrival(): number {
    return this.#severed ? 0 : this.#lastArrival
  }

  #deliverOrHold(arrival: Arrival): void {
    if (this.#severed && arrival.isFrame) return
    if (this.#link.blocked > 0 || this.#held.length > 0) this.#held.push(arrival)
    else arrival.run()
  }
}
