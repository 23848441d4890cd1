import type { Clock, Timer } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { IncomingListener, MessageStream } from '../../transport/transport.ts'
import { type Ping, ping, type SpeedReport } from '../../wire/peers/ping.ts'
import { RoundTrips } from './estimates.ts'

/** The node at this end of the streams. */
export interface PingOwner {
  readonly id: NodeId
  readonly clock: Clock
  readonly report: SpeedReport | undefined
  /** The pause after a response, in milliseconds. Infinity leaves the next ping to the owner. */
  readonly pauseMs: number
  readonly surveyPauseMs: number
  reported(by: NodeId, report: SpeedReport): void
}

type Open = (listener: IncomingListener) => MessageStream

/**
 * The accepting end of `Raft.Ping`, which responds to each message immediately.
 *
 * Pings have their own connection. Among the Raft messages, they would wait behind large batches and behind each of
 * their lost packets, so the links of any leader would look worse than those between its followers.
 */
export class PingStream implements IncomingListener {
  /** When the stream was opened, or the last message arrived. */
  activeAt: number
  protected readonly owner: PingOwner
  readonly #stream: MessageStream
  #sentReport: SpeedReport | undefined

  constructor(owner: PingOwner, open: Open) {
    this.owner = owner
    this.activeAt = owner.clock.now()
    this.#stream = open(this)
  }

  message(bytes: Uint8Array): void {
    let message: Ping
    try {
      message = ping.decode(bytes)
    } catch {
      return this.abort()
    }
    this.activeAt = this.owner.clock.now()
    if (message.report !== undefined) this.owner.reported(message.from, message.report)
    this.received(message)
  }

  ended(): void {
    this.abort()
  }

  closed(): void {
    this.activeAt = -Infinity
  }

  abort(): void {
    this.#stream.abort()
    this.closed()
  }

  protected received(message: Ping): void
  protected received(): void {
    this.send()
  }

  protected send(): void {
    const { clock, id, report } = this.owner
    const busyMs = Math.round(clock.busyMs?.() ?? 0)
    this.#stream.send(
      ping.encode({ from: id, busyMs, report: report === this.#sentReport ? undefined : report }),
    )
    this.#stream.flush?.()
    this.#sentReport = report
  }
}

/** A reading of this node's clock, and of a node's total busy time. */
interface Reading {
  readonly at: number
  readonly busyMs: number
}

/** The dialing end, which has one ping in flight at a time, and measures the round trips. */
export class Pinger extends PingStream {
  readonly roundTrips = new RoundTrips()
  readonly #peer: NodeId
  #inFlight: Reading | undefined
  #lastResponse: Reading | undefined
  #timer: Timer | undefined

  constructor(owner: PingOwner, peer: NodeId, open: Open) {
    super(owner, open)
    this.#peer = peer
  }

  ping(): void {
    if (this.#inFlight !== undefined) return
    const { clock } = this.owner
    this.#timer?.cancel()
    this.#inFlight = { at: clock.now(), busyMs: clock.busyMs?.() ?? 0 }
    this.send()
  }

  override closed(): void {
    super.closed()
    this.#timer?.cancel()
  }

  protected override received({ from, busyMs }: Ping): void {
    const { clock, pauseMs, surveyPauseMs } = this.owner
    const [sent, last, now] = [this.#inFlight, this.#lastResponse, this.activeAt]
    // The peer's address may belong to another node by now.
    if (sent === undefined || from !== this.#peer) return this.abort()
    this.#inFlight = undefined
    this.#lastResponse = { at: now, busyMs }
    if (pauseMs < Infinity) this.#timer = clock.after(pauseMs, () => this.ping())
    // The first round trip includes the handshakes.
    if (last === undefined) return
    const ms = now - sent.at
    const ownBusyMs = (clock.busyMs?.() ?? 0) - sent.busyMs
    // The peer's figure also covers the pause before the ping. A survey errs toward blaming the peer's load.
    const share = pauseMs <= surveyPauseMs ? 1 : ms / Math.max(1, now - last.at)
    this.roundTrips.add(now, ms, [ownBusyMs, share * (busyMs - last.busyMs)], surveyPauseMs)
  }
}
