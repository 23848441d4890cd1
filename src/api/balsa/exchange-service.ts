import type { Clock, Timer } from '../../clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Replica } from '../../replica/replica.ts'
import { callerHeaders } from '../../rpc/caller-headers.ts'
import type { ClientAccount } from '../../rpc/client-accounts.ts'
import type {
  Caller,
  IncomingListener,
  IncomingStream,
  MessageListener,
  MessageStream,
} from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import { Turns } from '../../rpc/turns.ts'
import { decodeCommand } from '../../wire/command.ts'
import { invalid, type ErrorDetail } from '../../wire/error-detail.ts'
import type { Holding } from '../../wire/fast-writes.ts'
import {
  decodeClientFrame,
  encodeApplied,
  encodeClientFrame,
  encodeClientHello,
  encodeServerHello,
  ServerFrameWriter,
  type ClientFrame,
  type ClientHello,
  type ClientRequest,
} from '../../wire/frames.ts'
import { assertRoom, Reader, WireError } from '../../wire/protobuf.ts'
import { RESPONSE_OVERHEAD_BYTES, type ReadResponse, readResultSize } from '../../wire/reads.ts'
import { exchangeMethod } from '../../wire/services.ts'
import type { Command, CommandResult } from '../../wire/types.ts'
import type { Callers } from '../../requests/callers.ts'
import { KV_METHODS, methodOfRead, methodOfWrite } from '../../requests/kv-methods.ts'
import type { PeerChannels } from '../../requests/peer-channels.ts'
import type { RateLimiter } from '../../requests/rate-limits/limiter.ts'
import { StreamGate } from '../../requests/rate-limits/stream-gate.ts'
import { Relay } from './relay.ts'
import type { Pacing, Request, Responder } from '../../requests/request.ts'
import type { Router } from '../../requests/router.ts'

/** `Kv.Exchange` and `Raft.Forward`: the streams that carry batched requests. */
export class ExchangeService {
  readonly #host: ClientHost
  readonly #turns: Turns
  readonly #open = new Set<ClientStream>()

  constructor(host: ClientHost) {
    this.#host = host
    this.#turns = new Turns(host.clock)
  }

  /** Serves a client's stream. */
  readonly handle = (client: IncomingStream): void => this.#serve(client, 'client')

  /** Serves a client's stream that is relayed by another node. */
  readonly handleRelayed = (client: IncomingStream): void => this.#serve(client, 'relayed')

  /** Serves the stream on which another node forwards the writes of all its clients. */
  readonly handleForwarded = (node: IncomingStream): void => this.#serve(node, 'node')

  /** Call when the leader or the membership changes. */
  clusterChanged(): void {
    for (const stream of this.#open) stream.clusterChanged()
  }

  /** Ends all streams. */
  close(): void {
    for (const stream of this.#open) stream.end()
  }

  #serve(client: IncomingStream, origin: Origin): void {
    const stream = new ClientStream(this.#host, this.#turns, client, origin, () => this.#open.delete(stream))
    this.#open.add(stream)
  }
}

/** The client protocol versions that this node supports. */
const PROTOCOL = Object.freeze({ min: 1, max: 1 })

/** A frame is flushed early once it reaches this many bytes. */
const FRAME_BYTES = 256 * 1024

/** The maximum number of requests from a client frame that are decoded and submitted in one step. */
const REQUESTS_PER_SLICE = 256

/** The protobuf tag of a request in a client frame. */
const REQUEST_TAG = 0x12

/** A frame up to this size is not worth splitting. */
const SHORT_FRAME_BYTES = 2048

/** An empty frame serves as a keepalive. */
const KEEPALIVE = new Uint8Array(0)

/** The parts of a node that client streams use. */
export interface ClientHost {
  readonly id: NodeId
  readonly replica: Pick<Replica, 'applied' | 'cluster' | 'leaderHint' | 'memberChanges' | 'status' | 'store'>
  readonly router: Pick<Router, 'observer' | 'submit'>
  readonly callers: Pick<Callers, 'userOf'>
  readonly channels: Pick<PeerChannels, 'to'>
  readonly clock: Clock
  /** Default: no rate limits. */
  readonly limiter?: RateLimiter | undefined
}

type Origin = 'client' | 'relayed' | 'node'

/** `relaying`: the stream is relayed to the leader, which responds. */
type Stage = 'greeting' | 'serving' | 'relaying' | 'closed'

/**
 * A client's `Kv.Exchange` stream, from hello to close. This node serves it, or relays it to the leader if the client
 * requests that.
 *
 * All responses from one event loop turn (one commit, or one round of reads) are sent in a single frame.
 */
class ClientStream implements IncomingListener, Responder<CommandResult | ReadResponse> {
  readonly stream: 'client' | 'node'
  readonly countsRequests = true
  readonly #host: ClientHost
  readonly #turns: Turns
  readonly #client: IncomingStream
  readonly #caller: Caller
  readonly #onClosed: () => void
  readonly #keepalive: StreamKeepalive
  readonly #responses = new ServerFrameWriter()
  #stage: Stage
  /** The newest protocol version that both sides support. */
  #protocol = 0
  #relay: Relay | undefined
  /** Undefined while no rate limit is set. */
  #gate: StreamGate | undefined
  /** The number of requests awaiting a response. */
  #pendingCount = 0
  #flushing = false
  /** True if the relaying node waits until it has applied the acknowledged writes. */
  #wantsApplied = false
  /** True if the buffered responses include writes. */
  #hasWritten = false
  /** True if the client has half-closed the stream and is waiting for its remaining responses. */
  #isHalfClosed = false
  /**
   * Frames received while the stream is paused for a password check or a long frame. Undefined if it is not paused.
   */
  #pausedFrames: Uint8Array[] | undefined
  /** The number of bytes flushed so far, and the large responses that count as sent once it reaches their `end`. */
  #flushedBytes = 0
  readonly #sending: { readonly end: number; readonly sent: () => void }[] = []
  readonly #goneListeners = new Set<() => void>()

  /** @param onClosed called once, when the stream has ended */
  constructor(host: ClientHost, turns: Turns, client: IncomingStream, origin: Origin, onClosed: () => void) {
    this.stream = origin === 'node' ? 'node' : 'client'
    this.#stage = origin === 'node' ? 'serving' : 'greeting'
    this.#host = host
    this.#turns = turns
    this.#client = client
    const { account, address, connection, peerName, authorization } = client
    this.#caller = {
      account,
      address,
      connection,
      peerName,
      authorization,
      forwarded: origin !== 'client',
      trace: undefined,
    }
    this.#onClosed = onClosed
    this.#keepalive = new StreamKeepalive(
      host.clock,
      () => this.#pendingCount > 0 || this.#pausedFrames !== undefined,
      () => this.#send(KEEPALIVE),
    )
    client.listen(this)
  }

  /** Pushes the current leader and member addresses to the client, even if it has no pending requests. */
  clusterChanged(): void {
    if (this.#stage === 'serving' && this.stream === 'client') this.#sendHello()
  }

  /** Ends the stream, so that the client switches to another node. */
  end(): void {
    this.#client.end()
  }

  // ---- client events ----

  arriving(): void {
    if (this.stream === 'client') this.#keepalive.arriving()
  }

  message(bytes: Uint8Array): void {
    if (this.stream === 'node') return this.#read(bytes)
    this.#keepalive.arm()
    const { limiter } = this.#host
    if (limiter?.isActive !== true || this.#caller.forwarded === true) this.#gate = undefined
    else this.#gate ??= new StreamGate(limiter, this.#caller, this)
    if (this.#relay !== undefined) {
      if (this.#caller.account !== undefined) this.#countRelayed(bytes, this.#caller.account)
      if (this.#gate === undefined) this.#relay.toLeader(bytes)
      else this.#read(bytes)
      return
    }
    if (this.#pausedFrames !== undefined) {
      this.#pausedFrames.push(bytes)
      return
    }
    // The whole stream waits while its password is checked, so that its requests stay in order.
    const user = this.#host.callers.userOf(this.#caller)
    if (user instanceof Promise) {
      this.#pause([bytes])
      void user.then(() => this.#resume())
    } else if (bytes.length > SHORT_FRAME_BYTES && this.#stage === 'serving') this.#readInTurns([bytes])
    else this.#read(bytes)
  }

  /** The leader executes these requests, but the client is charged here. */
  #countRelayed(bytes: Uint8Array, account: ClientAccount): void {
    const count = (slice: Uint8Array): void => {
      const { requests } = decodeClientFrame(slice)
      account.requests += requests.length
      this.#host.router.observer.clients.relayed(requests, account)
    }
    try {
      const slices = bytes.length > SHORT_FRAME_BYTES ? splitFrame(bytes) : [bytes]
      // Decoding all of a long frame would block the node. The slices in between are full.
      account.requests += Math.max(0, slices.length - 2) * REQUESTS_PER_SLICE
      count(slices[0]!)
      if (slices.length > 1) count(slices.at(-1)!)
    } catch (error) {
      // The leader reports malformed requests.
      if (!(error instanceof WireError)) throw error
    }
  }

  #pause(pausedFrames: Uint8Array[]): void {
    this.#pausedFrames = pausedFrames
    this.#client.pause()
  }

  #resume(): void {
    const pausedFrames = this.#pausedFrames!
    this.#pausedFrames = undefined
    if (this.#stage === 'closed') return
    this.#client.resume()
    const isReady = this.#stage === 'serving' && !(this.#host.callers.userOf(this.#caller) instanceof Promise)
    if (isReady) this.#readInTurns(pausedFrames)
    else for (const frame of pausedFrames) this.message(frame)
    if (this.#isHalfClosed) this.ended()
  }

  /** Later frames wait for the last slice, so that requests stay in order. */
  #readInTurns(frames: readonly Uint8Array[]): void {
    let slices: Uint8Array[]
    try {
      slices = frames.flatMap(splitFrame)
    } catch (error) {
      return this.#rejectMalformed(error)
    }
    if (slices.length === 1) return this.#read(slices[0]!)
    let next = 0
    const readNext = (): void => {
      const slice = slices[next++]!
      if (this.#stage === 'serving') this.#read(slice)
      // Resume outside this turn, which would otherwise include the next frame's turns.
      if (next === slices.length && this.#pausedFrames !== undefined) queueMicrotask(() => this.#resume())
    }
    slices.forEach(() => this.#turns.run(this.#caller.account ?? this.#caller.connection, readNext))
    if (next < slices.length) this.#pause([])
  }

  #read(bytes: Uint8Array): void {
    try {
      const frame = decodeClientFrame(bytes)
      if (this.#stage === 'serving' || this.#stage === 'relaying') this.#receive(frame, bytes.length)
      else if (frame.hello !== undefined) this.#handleHello(frame.hello)
      else this.#refuse('the first frame of an Exchange stream must be a hello')
    } catch (error) {
      this.#rejectMalformed(error)
    }
  }

  #rejectMalformed(error: unknown): void {
    if (!(error instanceof WireError)) throw error
    this.#refuse(`malformed frame: ${error.message}`)
  }

  left(bytes: number): void {
    this.#relay?.clientDrained()
    this.#flushedBytes += bytes
    while (this.#sending.length > 0 && this.#sending[0]!.end <= this.#flushedBytes)
      this.#sending.shift()!.sent()
  }

  ended(): void {
    this.#isHalfClosed = true
    if (this.#pausedFrames !== undefined) return
    if (this.#relay !== undefined) this.#relay.endOfRequests()
    else if (this.#pendingCount === 0) queueMicrotask(this.#flush)
  }

  closed(): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    this.#keepalive.stop()
    this.#relay?.close()
    // Newest first: the newer reads are still queued, and must not be admitted as the older ones are released.
    for (const run of [...this.#goneListeners].reverse()) run()
    this.#onClosed()
  }

  // ---- hello ----

  #handleHello(hello: ClientHello): void {
    const { channels, id, replica } = this.#host
    const { min, max } = PROTOCOL
    if (hello.protocolMin > max || hello.protocolMax < min) {
      const clientVersions = `${hello.protocolMin} to ${hello.protocolMax}`
      this.#refuse(
        `the client supports protocol ${clientVersions}, but this node supports ${min} to ${max}: use compatible versions`,
      )
      return
    }
    if (hello.clusterId.length > 0 && Buffer.compare(hello.clusterId, replica.cluster.clusterId) !== 0) {
      this.#refuse('this node belongs to a different cluster than the client expects: check the endpoints')
      return
    }
    const leader = replica.leaderHint()
    if (hello.forward && leader !== undefined && leader.id !== id && !this.#caller.forwarded) {
      this.#stage = 'relaying'
      const toClient = (bytes: Uint8Array): void => this.#send(bytes)
      const dial = (listener: MessageListener): MessageStream =>
        channels.to(leader.id).stream(exchangeMethod.path, listener, callerHeaders(this.#caller))
      this.#relay = new Relay(this.#client, toClient, dial, replica.applied)
      this.#relay.toLeader(encodeClientHello({ ...hello, forward: false, wantsApplied: true }))
      return
    }
    this.#stage = 'serving'
    this.#protocol = Math.min(hello.protocolMax, max)
    this.#wantsApplied = this.#caller.forwarded === true && hello.wantsApplied === true
    this.#sendHello()
  }

  #sendHello(): void {
    const { id: nodeId, replica } = this.#host
    const [leader, members] = [replica.leaderHint(), replica.memberChanges.clientAddresses()]
    this.#send(encodeServerHello({ protocol: this.#protocol, ...replica.cluster, nodeId, leader, members }))
  }

  #refuse(details: string): void {
    this.closed()
    this.#client.fail({ code: status.INVALID_ARGUMENT, details })
  }

  // ---- requests ----

  #receive({ requests, refused }: ClientFrame, bytes: number): void {
    this.#pendingCount += requests.length + refused.length
    for (const { id, error } of refused) this.#reject(id, error)
    const { account } = this.#caller
    // A held copy of a fast write is counted at the leader.
    if (account !== undefined && this.#relay === undefined)
      for (const { body } of requests) if (body.type !== 'hold') account.requests++
    let admitted = requests
    if (this.#gate !== undefined) {
      const user = this.#host.callers.userOf(this.#caller)
      admitted = this.#gate.filter(requests, bytes, user instanceof Promise ? undefined : user)
    }
    if (this.#relay === undefined) for (const request of admitted) this.#submit(request)
    else if (admitted.length > 0) {
      // The leader responds to these.
      this.#pendingCount -= admitted.length
      this.#relay.toLeader(encodeClientFrame(admitted))
    }
  }

  #submit(request: ClientRequest): void {
    const { id, body } = request
    const { router } = this.#host
    const caller = this.#callerOf(request)
    switch (body.type) {
      case 'command':
      case 'hold': {
        const command = this.#decode(id, body.type, body.command)
        if (command === undefined) return
        if (body.type === 'hold') return this.#hold(id, command, body.command)
        return router.submit(methodOfWrite(command.operation), command, caller, this, id, body.command)
      }
      case 'read':
        return router.submit(methodOfRead(body), body, caller, this, id)
      case 'openSession':
        return router.submit(KV_METHODS.OpenSession, { type: 'open', ttlMs: body.ttlMs }, caller, this, id)
      case 'closeSession':
        return router.submit(
          KV_METHODS.CloseSession,
          { type: 'close', session: body.session },
          caller,
          this,
          id,
        )
    }
  }

  #callerOf({
    address,
    connection: clientConnection,
    peerName,
    authorization,
    trace,
  }: ClientRequest): Caller {
    if (this.stream === 'client') return trace === undefined ? this.#caller : { ...this.#caller, trace }
    // As with the headers of a forwarded call, only a node with a certificate is trusted to report its client's
    // certificate name.
    const isCertified = this.#client.certified !== undefined
    const connection = `${this.#caller.connection}/${clientConnection}`
    return {
      address,
      connection,
      peerName: (isCertified && peerName) || undefined,
      authorization,
      forwarded: true,
      trace,
    }
  }

  #decode(id: number, type: 'command' | 'hold', bytes: Uint8Array): Command | undefined {
    try {
      return decodeCommand(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      if (type === 'hold') this.held(undefined, id)
      else this.#reject(id, error)
      return undefined
    }
  }

  #hold(id: number, command: Command, bytes: Uint8Array): void {
    const user = this.#host.callers.userOf(this.#caller)
    if (user instanceof Promise) this.held(undefined, id)
    else this.#host.replica.store.hold(command, bytes, user, (holding) => this.held(holding, id))
  }

  #reject(id: number, { message }: WireError): void {
    const error = invalid(message)
    this.#host.router.observer.meter.failed(error)
    this.failed(error, id)
  }

  // ---- responses ----

  get congested(): boolean {
    return this.#stage === 'closed' || this.#client.congested
  }

  readonly pacing: Pacing<CommandResult | ReadResponse> = {
    send: (result, request, sent) => {
      this.succeeded(result, request)
      this.#flush()
      const { unsentBytes } = this.#client
      if (unsentBytes === 0 || this.#stage === 'closed') sent()
      else this.#sending.push({ end: this.#flushedBytes + unsentBytes, sent })
    },
    whenGone: (run) => {
      this.#goneListeners.add(run)
      return () => void this.#goneListeners.delete(run)
    },
  }

  succeeded(result: CommandResult | ReadResponse, { id }: Request): void {
    if ('entries' in result) {
      const { revision, entries, rest } = result
      // Flush the buffered responses before a large one. Clients have their own message size limit, and no single
      // response exceeds the default.
      const size = readResultSize(revision, entries, rest)
      if (this.#responses.size + size + RESPONSE_OVERHEAD_BYTES > FRAME_BYTES) this.#flush()
      this.#responses.read(id, revision, entries, rest, size)
    } else {
      this.#hasWritten = true
      this.#responses.result(id, result)
    }
    this.#flushSoon()
  }

  failed(error: ErrorDetail, id: number): void {
    this.#responses.error(id, error)
    this.#flushSoon()
  }

  held(holding: Holding | undefined, id: number): void {
    if (holding === undefined) this.#responses.notHeld(id)
    else if (this.stream === 'client') this.#responses.held(id, holding)
    this.#flushSoon()
  }

  /** A microtask runs after the driver's cycle has finished, when all of its responses are buffered. */
  #flushSoon(): void {
    if (this.#responses.size >= FRAME_BYTES) this.#flush()
    if (this.#flushing || this.#responses.empty) return
    this.#flushing = true
    queueMicrotask(this.#flush)
  }

  readonly #flush = (): void => {
    this.#flushing = false
    if (!this.#responses.empty) {
      this.#pendingCount -= this.#responses.count
      const { applied, status } = this.#host.replica
      const includesCommit = this.stream === 'node' && this.#hasWritten
      const frame = includesCommit ? this.#responses.take(applied.index, status.term) : this.#responses.take()
      if (this.#stage !== 'closed') {
        if (this.#wantsApplied && this.#hasWritten) this.#send(encodeApplied(applied.index))
        this.#send(frame)
      }
      this.#hasWritten = false
    }
    if (
      this.#isHalfClosed &&
      this.#relay === undefined &&
      this.#pendingCount === 0 &&
      this.#pausedFrames === undefined &&
      this.#stage !== 'closed'
    )
      this.#client.end()
  }

  /** Disconnects a client that has too much unread data. */
  #send(frame: Uint8Array): void {
    this.#gate?.sent(frame.length)
    if (!this.#client.full) this.#client.send(frame)
    else {
      this.#client.abort()
      this.closed()
    }
  }
}

/** Splits a client frame at request boundaries into smaller frames. Throws a WireError if the frame is malformed. */
function splitFrame(frame: Uint8Array): Uint8Array[] {
  const reader = new Reader(frame)
  const slices: Uint8Array[] = []
  let [start, count] = [0, 0]
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    reader.skip(tag)
    if (tag !== REQUEST_TAG) continue
    assertRoom(count++, 'requests')
    if (count % REQUESTS_PER_SLICE === 0) slices.push(frame.subarray(start, (start = reader.position)))
  }
  if (start < frame.length) slices.push(frame.subarray(start))
  return slices
}

/**
 * The keepalive interval, in milliseconds. It must stay well below the client library's `QUIET_MS`, the period of
 * silence after which clients try other nodes.
 */
const KEEPALIVE_INTERVAL_MS = 150

/**
 * Sends regular keepalives on a client's stream while a response is pending or a long request is arriving. Otherwise
 * a slow disk or link would look like a dead node, and the client would resend everything.
 */
class StreamKeepalive {
  readonly #clock: Clock
  readonly #isWaiting: () => boolean
  readonly #send: () => void
  #incoming = false
  #timer: Timer | undefined

  /**
   * @param isWaiting returns whether the client is waiting for a response
   * @param send sends the client an empty frame
   */
  constructor(clock: Clock, isWaiting: () => boolean, send: () => void) {
    this.#clock = clock
    this.#isWaiting = isWaiting
    this.#send = send
  }

  /** Call when requests arrive. */
  arm(): void {
    this.#timer ??= this.#clock.after(KEEPALIVE_INTERVAL_MS, this.#onTimer)
  }

  /** Call when part of a request arrives. */
  arriving(): void {
    this.#incoming = true
    this.arm()
  }

  /** Call when the client is gone. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  readonly #onTimer = (): void => {
    this.#timer = undefined
    if (!this.#incoming && !this.#isWaiting()) return
    this.#incoming = false
    this.arm()
    this.#send()
  }
}
