import type {
  IncomingStream,
  Asking,
  IncomingListener,
  MessageListener,
  MessageStream,
  StreamStatus,
} from '../rpc/message-stream.ts'
import type { Clock, Timer } from '../clock.ts'
import type { LeaderHint } from '../errors.ts'
import type { LogIndex, NodeId } from '../raft/types.ts'
import type { Reply } from '../replica/calls.ts'
import type { AppliedLog } from '../replica/applied-log.ts'
import type { Store } from '../replica/store.ts'
import { status } from '../rpc/status.ts'
import { decodeCommand } from '../wire/command.ts'
import { invalid, type ErrorDetail } from '../wire/error-detail.ts'
import {
  decodeClientFrame,
  decodeApplied,
  encodeApplied,
  encodeClientHello,
  encodeServerHello,
  ServerFrameWriter,
  type ClientFrame,
  type ClientHello,
  type ClientRequest,
  type ClientRequestBody,
} from '../wire/frames.ts'
import type { Holding } from '../wire/fast-writes.ts'
import { WireError } from '../wire/protobuf.ts'
import { type FoundEntries, ANSWER_OVERHEAD_BYTES, readResultSize } from '../wire/reads.ts'
import type { RangeRest } from '../wire/range.ts'
import type { ClusterIds, Command, CommandResult } from '../wire/types.ts'
import type { Callers } from './callers.ts'
import type { TraceContext } from '../wire/trace-context.ts'

/** `Kv.Exchange`: the streams of all clients. */
export class ExchangeService {
  readonly #host: ClientHost
  readonly #open = new Set<ClientStream>()

  constructor(host: ClientHost) {
    this.#host = host
  }

  /** Answers the stream of a client. */
  readonly handle = (client: IncomingStream): void => this.#answer(client, false)

  /** Answers a client's stream that another node has forwarded. */
  readonly handleForwarded = (client: IncomingStream): void => this.#answer(client, true)

  /** There is another leader, or none any more, or the members have changed. */
  clusterChanged(): void {
    for (const stream of this.#open) stream.clusterChanged()
  }

  /** Ends all streams. */
  close(): void {
    for (const stream of this.#open) stream.end()
  }

  #answer(client: IncomingStream, forwarded: boolean): void {
    const stream = new ClientStream(this.#host, client, forwarded, () => this.#open.delete(stream))
    this.#open.add(stream)
  }
}

/** The versions of the client protocol that this node speaks. */
const PROTOCOL = Object.freeze({ min: 1, max: 1 })

/** A frame is sent early once it has this many bytes. */
const FRAME_BYTES = 256 * 1024

/** An empty frame: a keepalive. */
const KEEPALIVE = new Uint8Array(0)

/** The node, as the streams of its clients see it. */
export interface ClientHost {
  readonly id: NodeId
  readonly store: Store
  readonly applied: Pick<AppliedLog, 'index' | 'whenReached'>
  readonly clock: Clock
  /** The current leader; undefined if none is known. */
  leader(): LeaderHint | undefined
  /** The addresses at which clients reach the members. */
  members(): readonly string[]
  cluster(): ClusterIds
  /** Finds out who the client is. */
  readonly callers: Pick<Callers, 'userOf' | 'hasToken'>
  /** Opens a stream to the leader, to pass a client's stream on. */
  dialLeader(leader: NodeId, client: Asking, listener: MessageListener): MessageStream
}

type BodyOf<Type extends ClientRequestBody['type']> = Extract<ClientRequestBody, { readonly type: Type }>

/** `relaying`: the leader answers. */
type Stage = 'greeting' | 'serving' | 'relaying' | 'closed'

/**
 * A client's `Kv.Exchange` stream, from its hello to its end. This node answers it, or passes it on to the leader if
 * the client asks for that.
 *
 * All answers of one turn of the event loop (of one commit, of one round of reads) go back in one frame.
 */
class ClientStream implements IncomingListener, Reply {
  readonly #host: ClientHost
  readonly #client: IncomingStream
  readonly forwarded: boolean
  readonly #over: () => void
  readonly #keepalive: StreamKeepalive
  readonly #answers = new ServerFrameWriter()
  #stage: Stage = 'greeting'
  /** The newest protocol version that both sides speak. */
  #protocol = 0
  #relay: Relay | undefined
  /** Requests that are not answered yet. */
  #owed = 0
  #flushing = false
  /** The node that forwards the stream waits until it has applied the writes that are answered. */
  #wantsApplied = false
  /** The answers to send next have writes among them. */
  #hasWritten = false
  /** The client has ended its side, and waits for the answers that it is owed. */
  #asksNoMore = false
  /** The frames that came while the password of the client was being checked; undefined if it is not. */
  #early: Uint8Array[] | undefined
  user: string | undefined
  trace: TraceContext | undefined

  /**
   * @param forwarded whether another node forwards the stream. If so, this node answers it even if it does not lead.
   * @param over is called once, when the stream has ended
   */
  constructor(host: ClientHost, client: IncomingStream, forwarded: boolean, over: () => void) {
    this.#host = host
    this.#client = client
    this.forwarded = forwarded
    this.#over = over
    this.#keepalive = new StreamKeepalive(
      host.clock,
      () => this.#owed > 0,
      () => this.#send(KEEPALIVE),
    )
    client.hear(this)
  }

  /** Tells the client who leads now, and where the members are, also if it has asked nothing. */
  clusterChanged(): void {
    if (this.#stage === 'serving') this.#greet()
  }

  /** Ends the stream. The client goes elsewhere. */
  end(): void {
    this.#client.end()
  }

  // ---- what the client does ----

  arriving(): void {
    this.#keepalive.arriving()
  }

  message(bytes: Uint8Array): void {
    this.#keepalive.watch()
    if (this.#relay !== undefined) {
      this.#relay.toLeader(bytes)
      return
    }
    if (this.#early !== undefined) {
      this.#early.push(bytes)
      return
    }
    const user = this.#host.callers.userOf(this.#client)
    if (user instanceof Promise) this.#wait(user, bytes)
    else {
      this.user = user
      this.#read(bytes)
    }
  }

  #wait(user: Promise<string | undefined>, bytes: Uint8Array): void {
    this.#early = [bytes]
    this.#client.pause()
    void user.then((known) => {
      const early = this.#early!
      this.#early = undefined
      if (this.#stage === 'closed') return
      this.user = known
      this.#client.resume()
      this.#read(early.shift()!)
      for (const later of early) this.message(later)
      if (this.#asksNoMore) this.ended()
    })
  }

  #read(bytes: Uint8Array): void {
    try {
      const frame = decodeClientFrame(bytes)
      if (this.#stage === 'serving') this.#receive(frame)
      else if (frame.hello !== undefined) this.#begin(frame.hello)
      else this.#refuse('the first frame of an Exchange stream must be a hello')
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#refuse(`a frame cannot be read: ${error.message}`)
    }
  }

  left(): void {
    this.#relay?.clientTook()
  }

  ended(): void {
    this.#asksNoMore = true
    if (this.#early !== undefined) return
    if (this.#relay !== undefined) this.#relay.endOfRequests()
    else if (this.#owed === 0) queueMicrotask(this.#flush)
  }

  closed(): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    this.#keepalive.stop()
    this.#relay?.close()
    this.#over()
  }

  // ---- hello ----

  #begin(hello: ClientHello): void {
    const host = this.#host
    const { min, max } = PROTOCOL
    if (hello.protocolMin > max || hello.protocolMax < min) {
      const theirs = `${hello.protocolMin} to ${hello.protocolMax}`
      this.#refuse(
        `the client speaks protocol ${theirs}, this node ${min} to ${max}: use versions closer to each other`,
      )
      return
    }
    if (hello.clusterId.length > 0 && Buffer.compare(hello.clusterId, host.cluster().clusterId) !== 0) {
      this.#refuse('this node belongs to another cluster than the one the client knows: check the endpoints')
      return
    }
    const leader = host.leader()
    if (hello.forward && leader !== undefined && leader.id !== host.id && !this.forwarded) {
      this.#stage = 'relaying'
      const toClient = (bytes: Uint8Array): void => this.#send(bytes)
      const dial = (listener: MessageListener): MessageStream =>
        host.dialLeader(leader.id, this.#client, listener)
      this.#relay = new Relay(this.#client, toClient, dial, host.applied)
      this.#relay.toLeader(encodeClientHello({ ...hello, forward: false, wantsApplied: true }))
      return
    }
    this.#stage = 'serving'
    this.#protocol = Math.min(hello.protocolMax, max)
    this.#wantsApplied = this.forwarded && hello.wantsApplied === true
    this.#greet()
  }

  #greet(): void {
    const host = this.#host
    const [nodeId, leader, members] = [host.id, host.leader(), host.members()]
    this.#send(encodeServerHello({ protocol: this.#protocol, ...host.cluster(), nodeId, leader, members }))
  }

  #refuse(details: string): void {
    this.closed()
    this.#client.fail({ code: status.INVALID_ARGUMENT, details })
  }

  // ---- requests ----

  #receive({ requests, refused }: ClientFrame): void {
    this.#owed += requests.length + refused.length
    for (const { id, error } of refused) this.refused(id, invalid(error.message))
    for (const request of requests) this.#ask(request)
  }

  #ask({ id, body, trace }: ClientRequest): void {
    this.trace = trace
    const { store } = this.#host
    switch (body.type) {
      case 'command':
      case 'hold':
        this.#write(id, body)
        return
      case 'read':
        store.read(body, id, this)
        return
      case 'openSession':
        store.changeSession({ type: 'open', ttlMs: body.ttlMs }, id, this)
        return
      case 'closeSession':
        store.changeSession({ type: 'close', session: body.session }, id, this)
    }
  }

  #write(id: number, { type, command: given }: BodyOf<'command' | 'hold'>): void {
    const { store } = this.#host
    let command: Command
    try {
      command = decodeCommand(given)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      if (type === 'hold') this.notHeld(id)
      else this.refused(id, invalid(error.message))
      return
    }
    if (type === 'hold') store.hold(command, id, this, given)
    else store.write(command, id, this, given)
  }

  // ---- answers ----

  get hasToken(): boolean {
    return this.#host.callers.hasToken(this.#client)
  }

  get congested(): boolean {
    return this.#stage === 'closed' || this.#client.congested
  }

  written(id: number, result: CommandResult): void {
    this.#hasWritten = true
    this.#answers.result(id, result)
    this.#flushSoon()
  }

  found(id: number, revision: number, entries: FoundEntries, rest?: RangeRest): void {
    // What was gathered before a large answer goes first. Clients take messages up to a limit of their own, and no
    // answer alone is above the default one.
    const size = readResultSize(revision, entries, rest)
    if (this.#answers.size + size + ANSWER_OVERHEAD_BYTES > FRAME_BYTES) this.#flush()
    this.#answers.read(id, revision, entries, rest, size)
    this.#flushSoon()
  }

  refused(id: number, detail: ErrorDetail): void {
    this.#host.store.meter.failed(detail)
    this.#answers.error(id, detail)
    this.#flushSoon()
  }

  held(id: number, holding: Holding): void {
    this.#answers.held(id, holding)
    this.#flushSoon()
  }

  notHeld(id: number): void {
    this.#answers.notHeld(id)
    this.#flushSoon()
  }

  /** A microtask runs when the cycle of the driver is through: by then all its answers are here. */
  #flushSoon(): void {
    if (this.#answers.size >= FRAME_BYTES) this.#flush()
    if (this.#flushing || this.#answers.empty) return
    this.#flushing = true
    queueMicrotask(this.#flush)
  }

  readonly #flush = (): void => {
    this.#flushing = false
    if (!this.#answers.empty) {
      this.#owed -= this.#answers.count
      const frame = this.#answers.take()
      if (this.#stage !== 'closed') {
        if (this.#wantsApplied && this.#hasWritten) this.#send(encodeApplied(this.#host.applied.index))
        this.#send(frame)
      }
      this.#hasWritten = false
    }
    if (this.#asksNoMore && this.#owed === 0 && this.#stage !== 'closed') this.#client.end()
  }

  /** A client that leaves too much unread is dropped. */
  #send(frame: Uint8Array): void {
    if (!this.#client.full) this.#client.send(frame)
    else {
      this.#client.abort()
      this.closed()
    }
  }
}

/** While one side has this much to take, in bytes, the other side has to wait. */
const MAX_RELAYED_BYTES = 256 * 1024

/**
 * Passes a client's stream on to the leader, frame by frame, each side no faster than the other one takes it.
 *
 * The answer to a write waits until this node has applied the write, too, so that the client finds it here however it asks.
 */
export class Relay implements MessageListener {
  readonly #client: IncomingStream
  readonly #leader: MessageStream
  readonly #applied: ClientHost['applied']
  /** The frames that wait until this node has applied what they answer, and all that came after them. */
  #held: Uint8Array[] = []
  #cancelWait: (() => void) | undefined
  /** The end of the leader's stream, if it came while frames wait. */
  #ending: { readonly why: StreamStatus | undefined } | undefined
  readonly #toClient: (bytes: Uint8Array) => void

  /**
   * @param toClient sends a message to the client, or drops the client
   * @param dial opens the stream to the leader
   */
  constructor(
    client: IncomingStream,
    toClient: (bytes: Uint8Array) => void,
    dial: (listener: MessageListener) => MessageStream,
    applied: ClientHost['applied'],
  ) {
    this.#applied = applied
    this.#client = client
    this.#toClient = toClient
    this.#leader = dial(this)
  }

  // ---- what the client does ----

  toLeader(bytes: Uint8Array): void {
    this.#leader.send(bytes)
    if (this.#leader.unsentBytes > MAX_RELAYED_BYTES) this.#client.pause()
  }

  /** The client has taken a part of what the leader said. */
  clientTook(): void {
    if (this.#client.unsentBytes <= MAX_RELAYED_BYTES) this.#leader.resume()
  }

  /** The client has ended its side. The leader ends the stream once it has answered everything. */
  endOfRequests(): void {
    this.#leader.end()
  }

  /** The client is gone. */
  close(): void {
    this.#cancelWait?.()
    this.#leader.abort()
  }

  // ---- what the leader does ----

  message(bytes: Uint8Array): void {
    if (this.#cancelWait !== undefined) {
      this.#held.push(bytes)
      return
    }
    let upTo: LogIndex | undefined
    try {
      upTo = decodeApplied(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#leader.abort()
      this.closed({ code: status.INTERNAL, details: error.message })
      return
    }
    if (upTo === undefined) {
      this.#toClient(bytes)
      if (this.#client.unsentBytes > MAX_RELAYED_BYTES) this.#leader.pause()
    } else if (upTo > this.#applied.index) {
      this.#leader.pause()
      this.#cancelWait = this.#applied.whenReached(upTo, () => this.#goOn())
    }
  }

  #goOn(): void {
    this.#cancelWait = undefined
    const held = this.#held
    this.#held = []
    for (const bytes of held) this.message(bytes)
    if (this.#cancelWait !== undefined) return
    this.clientTook()
    if (this.#ending !== undefined) this.closed(this.#ending.why)
  }

  left(): void {
    if (this.#leader.unsentBytes <= MAX_RELAYED_BYTES) this.#client.resume()
  }

  closed(why: StreamStatus | undefined): void {
    if (this.#cancelWait !== undefined) this.#ending = { why }
    else if (why === undefined) this.#client.end()
    else {
      const details = `the stream to the leader broke: ${why.details}`
      this.#client.fail({ code: status.UNAVAILABLE, details })
    }
  }
}

/**
 * The interval of the keepalive, in milliseconds. It must stay well below `QUIET_MS` of the client library: after that much
 * silence, clients ask other nodes.
 */
const EVERY_MS = 150

/**
 * The keepalive of a client's stream: tells the client regularly that its node is alive, while the node owes it an answer or a
 * long request is coming in. Otherwise a slow disk or a slow link would look like a dead node, and the client would send
 * everything again.
 */
class StreamKeepalive {
  readonly #clock: Clock
  readonly #owes: () => boolean
  readonly #send: () => void
  #incoming = false
  #timer: Timer | undefined

  /**
   * @param owes says whether the client is waiting for an answer
   * @param send sends the client an empty frame
   */
  constructor(clock: Clock, owes: () => boolean, send: () => void) {
    this.#clock = clock
    this.#owes = owes
    this.#send = send
  }

  /** Requests came in. */
  watch(): void {
    this.#timer ??= this.#clock.after(EVERY_MS, this.#due)
  }

  /** A part of a request came in. */
  arriving(): void {
    this.#incoming = true
    this.watch()
  }

  /** The client is gone. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  readonly #due = (): void => {
    this.#timer = undefined
    if (!this.#incoming && !this.#owes()) return
    this.#incoming = false
    this.watch()
    this.#send()
  }
}
