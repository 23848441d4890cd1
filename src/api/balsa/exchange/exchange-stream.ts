import type { Caller, IncomingListener, IncomingStream } from '../../../rpc/message-stream.ts'
import { decodeClientFrame, encodeServerHello, type ClientHello } from '../../../wire/exchange/frames.ts'
import { StreamGate } from '../../../requests/rate-limits/stream-gate.ts'
import { LeaderRelay } from './leader-relay.ts'
import { Priority } from '../../../common/scheduler.ts'
import type { ExchangeHost } from './host.ts'
import { FrameResponder } from './frame-responder.ts'
import { submit } from './submit.ts'
import { StreamKeepalive } from './keepalive.ts'
import { SHORT_FRAME_BYTES, splitFrame } from './slices.ts'
import { guarded } from '../../../common/error-handler.ts'

/** The client protocol versions that this node supports. */
const PROTOCOL = Object.freeze({ min: 1, max: 1 })

/** An empty frame serves as a keepalive. */
const KEEPALIVE = new Uint8Array(0)

/** A client's `Kv.Exchange` stream, from hello to close. If the client requests that, a `LeaderRelay` takes it over. */
export class ExchangeStream implements IncomingListener {
  readonly countsRequests = true
  readonly #host: ExchangeHost
  readonly #client: IncomingStream
  readonly #caller: Caller
  readonly #onClosed: () => void
  readonly #keepalive: StreamKeepalive
  readonly #responder: FrameResponder
  readonly #gate: StreamGate
  /** The newest protocol version that both sides support. Undefined until this node has begun to serve the stream. */
  #protocol: number | undefined
  #relay: LeaderRelay | undefined
  /** True if the client has half-closed the stream and is waiting for its remaining responses. */
  #isHalfClosed = false
  /** Frames received while the stream is paused for a password check or a long frame. Undefined if it is not paused. */
  #pausedFrames: Uint8Array[] | undefined

  /**
   * @param forwarded true if another node relays the stream
   * @param onClosed called once, when the stream has ended
   */
  constructor(host: ExchangeHost, client: IncomingStream, forwarded: boolean, onClosed: () => void) {
    const { account, address, connection, peerName, authorization, needsLogin } = client
    this.#host = host
    this.#client = client
    this.#caller = {
      account,
      address,
      connection,
      peerName,
      authorization,
      needsLogin,
      forwarded,
      trace: undefined,
    }
    this.#onClosed = onClosed
    this.#responder = new FrameResponder(host, client, 'client', this)
    this.#gate = new StreamGate(host.admission, this.#caller, this.#responder)
    this.#keepalive = new StreamKeepalive(
      host.scheduler.clock,
      () => this.#responder.pendingCount > 0 || this.#pausedFrames !== undefined,
      () => this.#responder.send(KEEPALIVE),
    )
  }

  /** Pushes the current leader and member addresses to the client, even if it has no pending requests. */
  clusterChanged(): void {
    const protocol = this.#protocol
    if (protocol === undefined) return
    const { id: nodeId, replica } = this.#host
    const [leader, members] = [replica.leaderHint(), replica.memberChanges.clientAddresses()]
    const { cluster, isStale } = replica
    const hasNoRateLimits = !this.#host.admission.limiter.hasLimits
    this.#responder.send(
      encodeServerHello({ protocol, ...cluster, nodeId, leader, members, isStale, hasNoRateLimits }),
    )
  }

  arriving(): void {
    this.#keepalive.arriving()
  }

  message(bytes: Uint8Array): void {
    if (this.#responder.isClosed) return
    this.#keepalive.arm()
    if (this.#relay !== undefined) return this.#relay.fromClient(bytes)
    if (this.#pausedFrames !== undefined) return void this.#pausedFrames.push(bytes)
    // The whole stream waits while its password is checked, so that its requests stay in order.
    const user = this.#host.admission.callers.userOf(this.#caller)
    if (user instanceof Promise) {
      this.#pause([bytes])
      user.then(() => this.#resume()).catch(this.#responder.abort)
    } else if (this.#protocol === undefined) this.#greet(bytes)
    else if (bytes.length > SHORT_FRAME_BYTES) this.#serveInTurns([bytes])
    else this.#serve(bytes)
  }

  sent(bytes: number): void {
    this.#gate.sent(bytes)
  }

  left(bytes: number): void {
    this.#relay?.clientDrained()
    this.#responder.left(bytes)
  }

  ended(): void {
    this.#isHalfClosed = true
    if (this.#pausedFrames !== undefined) return
    if (this.#relay === undefined) this.#responder.endWhenDone()
    else this.#relay.endOfRequests()
  }

  closed(): void {
    if (this.#responder.isClosed) return
    this.#keepalive.stop()
    this.#relay?.close()
    this.#responder.close()
    this.#onClosed()
  }

  #pause(pausedFrames: Uint8Array[]): void {
    this.#pausedFrames = pausedFrames
    this.#client.pause()
  }

  #resume(): void {
    const pausedFrames = this.#pausedFrames!
    this.#pausedFrames = undefined
    if (this.#responder.isClosed) return
    this.#client.resume()
    const { callers } = this.#host.admission
    const isReady = this.#protocol !== undefined && !(callers.userOf(this.#caller) instanceof Promise)
    if (isReady) this.#serveInTurns(pausedFrames)
    else for (const frame of pausedFrames) this.message(frame)
    if (this.#isHalfClosed) this.ended()
  }

  /** Later frames wait for the last slice, so that requests stay in order. */
  #serveInTurns(frames: readonly Uint8Array[]): void {
    let slices: Uint8Array[]
    try {
      slices = frames.flatMap(splitFrame)
    } catch (error) {
      return this.#responder.refuseMalformed(error)
    }
    if (slices.length === 1) return this.#serve(slices[0]!)
    const { abort } = this.#responder
    let next = 0
    const serveNext = (): void => {
      const slice = slices[next++]!
      if (!this.#responder.isClosed) this.#serve(slice)
      // Resume outside this turn, which would otherwise include the next frame's turns.
      if (next === slices.length && this.#pausedFrames !== undefined)
        queueMicrotask(guarded(() => this.#resume(), abort))
    }
    const source = this.#caller.account ?? this.#caller.connection
    slices.forEach(() => this.#host.scheduler.run(Priority.Input, source, guarded(serveNext, abort)))
    if (next < slices.length) this.#pause([])
  }

  #serve(bytes: Uint8Array): void {
    const requests = this.#responder.receive(bytes)?.requests ?? []
    const caller = this.#caller
    const { account } = caller
    // A held copy of a fast write is counted at the leader.
    if (account !== undefined) for (const { body } of requests) if (body.type !== 'hold') account.requests++
    for (const request of this.#gate.isActive ? this.#gate.filter(requests, bytes.length) : requests) {
      const { trace } = request
      submit(this.#host, request, trace === undefined ? caller : { ...caller, trace }, this.#responder)
    }
  }

  #greet(bytes: Uint8Array): void {
    let hello: ClientHello | undefined
    try {
      hello = decodeClientFrame(bytes).hello
    } catch (error) {
      return this.#responder.refuseMalformed(error)
    }
    if (hello === undefined)
      return this.#responder.refuse('the first frame of an Exchange stream must be a hello')
    const { id, replica } = this.#host
    const problem = problemWith(hello, replica.cluster.clusterId)
    if (problem !== undefined) return this.#responder.refuse(problem)
    const caller = this.#caller
    const leader = replica.leaderHint()
    if (hello.forward && leader !== undefined && leader.id !== id && !caller.forwarded) {
      const client = { stream: this.#client, caller, responder: this.#responder, gate: this.#gate }
      this.#relay = new LeaderRelay(this.#host, client, leader.id, hello)
      return
    }
    this.#protocol = Math.min(hello.protocolMax, PROTOCOL.max)
    this.#responder.wantsApplied = caller.forwarded === true && hello.wantsApplied === true
    this.clusterChanged()
  }
}

function problemWith(
  { clusterId, protocolMin, protocolMax }: ClientHello,
  ownClusterId: Uint8Array,
): string | undefined {
  const { min, max } = PROTOCOL
  if (protocolMin > max || protocolMax < min)
    return `the client supports protocol ${protocolMin} to ${protocolMax}, but this node supports ${min} to ${max}: use compatible versions`
  if (clusterId.length > 0 && Buffer.compare(clusterId, ownClusterId) !== 0)
    return 'this node belongs to a different cluster than the client expects: check the endpoints'
  return undefined
}
