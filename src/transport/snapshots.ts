import { type Clock, type Timer, nextTurn } from '../common/clock.ts'
import type { NodeId } from '../raft/types.ts'
import type {
  Dial,
  IncomingStream,
  MessageListener,
  MessageStream,
  IncomingListener,
} from '../rpc/message-stream.ts'
import { allowedIds } from '../rpc/tls/certificate.ts'
import { type LocalIdentity, peerOf, findMismatch, helloTo, helloToUntrusted } from './hello.ts'
import { throttle } from './throttle.ts'
import {
  type SnapshotSource,
  type SnapshotTransfer,
  type TransportHandler,
  TransferError,
  type SnapshotSink,
  type Refusal,
  MAX_CHUNKS_IN_FLIGHT,
} from './transport.ts'
import { snapshotMethod } from '../wire/services.ts'
import {
  decodeSnapshotFrame,
  encodeSnapshotFrame,
  type SnapshotFrame,
  type SnapshotProgress,
  type SnapshotOffer,
  encodeChunkFrame,
} from '../wire/peers/snapshot-frame.ts'
import { FlowWindow } from '../rpc/flow-window.ts'
import { sendParts } from '../rpc/message-framing.ts'

export interface SnapshotStreamsOptions {
  readonly self: LocalIdentity
  readonly peers: ReadonlyMap<NodeId, string>
  readonly clock: Clock
  readonly handler: TransportHandler
  readonly dial: Dial
  /** The timeout for the Hello exchange, in milliseconds. */
  readonly handshakeMs: number
  /** The interval between keepalives sent to the sender while a chunk is arriving, in milliseconds. */
  readonly keepaliveMs: number
  /** The delay between send attempts, in milliseconds. */
  readonly backoffMs: number
  /** A transfer is aborted after this many milliseconds without progress. */
  readonly stallMs: number
  /** The memory for one transfer's unacknowledged chunks. */
  readonly maxInFlightBytes: number
}

/** The incoming and outgoing snapshot connections. They close with the transport. */
export class SnapshotStreams {
  readonly #options: SnapshotStreamsOptions
  readonly #senders = new Set<SnapshotSender>()
  readonly #acceptors = new Set<SnapshotAcceptor>()

  constructor(options: SnapshotStreamsOptions) {
    this.#options = options
  }

  get unsentBytes(): number {
    return [...this.#senders].reduce((sum, sender) => sum + sender.unsentBytes, 0)
  }

  send(to: NodeId, source: SnapshotSource): SnapshotTransfer {
    const address = this.#options.peers.get(to)
    // The node has been removed since it was found to need a snapshot.
    if (address === undefined) return { done: Promise.resolve(false), cancel() {} }
    const sender = new SnapshotSender(this.#options, { id: to, address }, source)
    this.#senders.add(sender)
    const remove = (): void => void this.#senders.delete(sender)
    sender.done.then(remove, remove)
    return sender
  }

  accept(stream: IncomingStream): void {
    for (const acceptor of this.#acceptors) if (acceptor.isClosed) this.#acceptors.delete(acceptor)
    this.#acceptors.add(new SnapshotAcceptor(this.#options, stream))
  }

  close(): void {
    for (const sender of this.#senders) sender.cancel()
    for (const acceptor of this.#acceptors) acceptor.close()
    this.#senders.clear()
    this.#acceptors.clear()
  }
}

/**
 * The bounds of the window of unacknowledged bytes, which limits the sender to the receiver's pace. With one more chunk,
 * it stays below the `MAX_QUEUE_BYTES` of every release.
 */
const MIN_WINDOW_BYTES = 1024 * 1024
const MAX_WINDOW_BYTES = 6 * 1024 * 1024

/** The peer that receives a snapshot. */
interface Receiver {
  readonly id: NodeId
  readonly address: string
}

/**
 * Sends one snapshot to one peer: connects, exchanges Hellos, makes the offer, and sends the chunks that the receiver
 * requests, at most one window ahead. If the connection breaks, it redials and resumes at the next chunk that the
 * receiver needs. It gives up after too long without progress.
 */
class SnapshotSender implements SnapshotTransfer {
  readonly #done = Promise.withResolvers<boolean>()
  readonly done = this.#done.promise
  readonly #options: SnapshotStreamsOptions
  readonly #to: Receiver
  readonly #source: SnapshotSource
  #attempt: Attempt | undefined
  #retryTimer: Timer | undefined
  #stallTimer: Timer | undefined
  #chunks = 0
  #isDone = false

  constructor(options: SnapshotStreamsOptions, to: Receiver, source: SnapshotSource) {
    this.#options = options
    this.#to = to
    this.#source = source
    this.#resetStallTimer()
    this.#connect()
  }

  get unsentBytes(): number {
    return this.#attempt?.unsentBytes ?? 0
  }

  cancel(): void {
    this.#end(false)
  }

  #connect(): void {
    this.#attempt = new Attempt(this.#options, this.#to, this.#source, {
      progressed: (chunks) => {
        if (chunks <= this.#chunks) return
        this.#chunks = chunks
        this.#resetStallTimer()
      },
      ended: (delivered) => this.#end(delivered),
      failed: (error) => {
        this.#done.reject(error)
        this.#end(false)
      },
      broken: () => {
        if (this.#isDone) return
        this.#retryTimer = this.#options.clock.after(this.#options.backoffMs, () => this.#connect())
      },
    })
  }

  #resetStallTimer(): void {
    this.#stallTimer?.cancel()
    this.#stallTimer = this.#options.clock.after(this.#options.stallMs, () => this.#end(false))
  }

  #end(delivered: boolean): void {
    if (this.#isDone) return
    this.#isDone = true
    this.#stallTimer?.cancel()
    this.#retryTimer?.cancel()
    this.#attempt?.close()
    this.#done.resolve(delivered)
  }
}

interface AttemptEvents {
  /** The receiver has accepted the first `chunks` chunks. */
  progressed(chunks: number): void
  /** The receiver has ended the transfer. */
  ended(delivered: boolean): void
  /** The source cannot be read. */
  failed(error: unknown): void
  /** The connection was lost or never established. */
  broken(): void
}

/** One connection attempt within a transfer. */
class Attempt implements MessageListener {
  readonly #options: SnapshotStreamsOptions
  readonly #to: Receiver
  readonly #source: SnapshotSource
  readonly #events: AttemptEvents
  readonly #stream: MessageStream
  readonly #handshakeTimer: Timer
  #stage: 'greeting' | 'admitting' | 'offered' | 'sending' | 'over' = 'greeting'
  readonly #window: FlowWindow
  readonly #unacknowledged: { readonly bytes: number; readonly sentAt: number }[] = []
  #unacknowledgedBytes = 0
  #acknowledged = 0
  readonly #dialedAt: number
  /** Resumes the sender when there is room in the window. */
  #onWindowOpen: (() => void) | undefined

  constructor(options: SnapshotStreamsOptions, to: Receiver, source: SnapshotSource, events: AttemptEvents) {
    const { self, clock, dial, handshakeMs, handler } = options
    this.#options = options
    this.#to = to
    this.#source = source
    this.#events = events
    this.#window = new FlowWindow(MIN_WINDOW_BYTES, Math.min(MAX_WINDOW_BYTES, options.maxInFlightBytes))
    this.#dialedAt = clock.now()
    this.#stream = dial(to.address, snapshotMethod.path, this)
    this.#handshakeTimer = clock.after(handshakeMs, () => this.#fail())
    this.#write({ type: 'hello', hello: helloTo(self, to.id, handler.greeting()) })
  }

  get unsentBytes(): number {
    return this.#stream.unsentBytes
  }

  message(bytes: Uint8Array): void {
    if (this.#stage === 'over') return
    try {
      const frame = decodeSnapshotFrame(bytes)
      if (frame.type === 'hello' && this.#stage === 'greeting') this.#onHello(frame)
      else if (frame.type === 'progress' && this.#stage === 'offered') this.#startSending(frame.progress)
      else if (frame.type === 'progress' && this.#stage === 'sending') this.#progress(frame.progress)
      else this.#fail()
    } catch {
      this.#fail()
    }
  }

  closed(): void {
    this.#fail()
  }

  close(): void {
    if (this.#stage === 'over') return
    this.#stage = 'over'
    this.#handshakeTimer.cancel()
    this.#onWindowOpen?.()
    this.#stream.abort()
  }

  #fail(): void {
    if (this.#stage === 'over') return
    this.close()
    this.#events.broken()
  }

  #write(frame: SnapshotFrame): void {
    this.#stream.send(encodeSnapshotFrame(frame))
  }

  #onHello({ hello }: Extract<SnapshotFrame, { type: 'hello' }>): void {
    const { self, clock, handler } = this.#options
    this.#window.recordRoundTrip(clock.now() - this.#dialedAt)
    const mismatch = findMismatch(
      self,
      hello,
      { role: 'dialer', ...this.#to },
      allowedIds(this.#stream.certified),
    )
    if (hello.refusal !== '' || mismatch !== undefined) {
      this.#events.ended(false)
      return
    }
    this.#stage = 'admitting'
    handler.admit(peerOf(hello)).then(
      (refusal) => {
        if (this.#stage !== 'admitting') return
        if (refusal !== undefined) {
          this.#events.ended(false)
          return
        }
        this.#stage = 'offered'
        this.#handshakeTimer.cancel()
        this.#write({ type: 'offer', offer: this.#source.offer })
      },
      () => this.#fail(),
    )
  }

  #startSending(progress: SnapshotProgress): void {
    if (this.#endIfFinal(progress)) return
    this.#stage = 'sending'
    this.#acknowledged = progress.chunks
    this.#send(progress.chunks).catch((error: unknown) => {
      if (this.#stage !== 'over') this.#events.failed(error)
    })
  }

  #progress(progress: SnapshotProgress): void {
    if (this.#endIfFinal(progress)) return
    const now = this.#options.clock.now()
    for (const { bytes, sentAt } of this.#unacknowledged.splice(0, progress.chunks - this.#acknowledged)) {
      this.#acknowledged++
      this.#unacknowledgedBytes -= bytes
      this.#window.recordRoundTrip(now - sentAt)
      this.#window.recordDelivery(bytes, now)
    }
    this.#events.progressed(progress.chunks)
    this.#onWindowOpen?.()
  }

  #endIfFinal({ done, failure }: SnapshotProgress): boolean {
    if (!done && failure === '') return false
    this.#events.ended(done)
    return true
  }

  /** Sends the remaining chunks, skipping the first `from`. */
  async #send(from: number): Promise<void> {
    const chunks = this.#source.chunksAfter(from)
    if (chunks === undefined) {
      this.#events.ended(false)
      return
    }
    for await (const { bytes, last } of chunks) {
      if (this.#stage === 'over') return
      this.#unacknowledged.push({ bytes: bytes.length, sentAt: this.#options.clock.now() })
      this.#unacknowledgedBytes += bytes.length
      sendParts(this.#stream, encodeChunkFrame(bytes))
      if (last) return
      // Yield to the node's other work between chunks.
      await nextTurn(this.#options.clock)
      while (this.#mustWait) {
        await new Promise<void>((resolve) => (this.#onWindowOpen = resolve))
      }
    }
  }

  get #mustWait(): boolean {
    if (this.#stage === 'over') return false
    return (
      this.#unacknowledgedBytes >= this.#window.bytes || this.#unacknowledged.length >= MAX_CHUNKS_IN_FLIGHT
    )
  }
}

/** The maximum number of bytes of queued chunks. A sender that respects its window never reaches this. */
export const MAX_QUEUE_BYTES = 8 * 1024 * 1024

/**
 * The receiving end of a snapshot connection: a Hello, an offer, then the chunks, each acknowledged once the sink has
 * accepted it. It stores no data itself, so the sink still has every acknowledged chunk if the connection breaks.
 */
class SnapshotAcceptor implements IncomingListener {
  readonly #options: SnapshotStreamsOptions
  readonly #stream: IncomingStream
  readonly #isKeepaliveDue: () => boolean
  /** Closes the connection if no offer arrives in time. */
  readonly #handshakeTimer: Timer
  #stage: 'greeting' | 'admitting' | 'waiting' | 'answering' | 'taking' | 'over' = 'greeting'
  #from = ''
  #sink: SnapshotSink | undefined
  #queue: Uint8Array[] = []
  #queuedBytes = 0
  #busy = false

  constructor(options: SnapshotStreamsOptions, stream: IncomingStream) {
    const { clock, handshakeMs, keepaliveMs } = options
    this.#options = options
    this.#stream = stream
    this.#isKeepaliveDue = throttle(clock, keepaliveMs)
    this.#handshakeTimer = clock.after(handshakeMs, () => this.close())
    stream.listen(this)
  }

  get isClosed(): boolean {
    return this.#stage === 'over'
  }

  message(bytes: Uint8Array): void {
    if (this.#stage === 'over') return
    try {
      const frame = decodeSnapshotFrame(bytes)
      if (frame.type === 'hello' && this.#stage === 'greeting') this.#onHello(frame)
      else if (frame.type === 'offer' && this.#stage === 'waiting') this.#onOffer(frame.offer)
      else if (frame.type === 'chunk' && this.#stage === 'taking') this.#enqueue(frame.chunk)
      else this.close()
    } catch {
      this.close()
    }
  }

  /** A chunk can take a long time over a slow link. Resending the progress shows the sender that this side is alive. */
  arriving(): void {
    if (this.#stage !== 'taking' || !this.#isKeepaliveDue()) return
    this.#options.handler.alive(this.#from)
    this.#progress()
  }

  ended(): void {
    this.close()
  }

  closed(): void {
    this.close()
  }

  /** Aborts the connection immediately. */
  close(): void {
    if (this.#stage === 'over') return
    this.#end()
    this.#stream.abort()
  }

  #end(): void {
    this.#stage = 'over'
    this.#handshakeTimer.cancel()
    this.#queue = []
  }

  #write(frame: SnapshotFrame): void {
    if (this.#stage !== 'over') this.#stream.send(encodeSnapshotFrame(frame))
  }

  #onHello({ hello }: Extract<SnapshotFrame, { type: 'hello' }>): void {
    const { handler, peers, self } = this.#options
    const mismatch = findMismatch(
      self,
      hello,
      { role: 'acceptor', peers },
      allowedIds(this.#stream.certified),
    )
    this.#from = hello.from
    if (mismatch !== undefined) {
      this.#refuse({ reason: mismatch })
      return
    }
    this.#stage = 'admitting'
    handler.admit(peerOf(hello)).then(
      (refusal) => {
        if (this.#stage !== 'admitting') return
        if (refusal !== undefined) this.#refuse(refusal)
        else {
          this.#stage = 'waiting'
          this.#write({ type: 'hello', hello: helloTo(self, hello.from, handler.greeting()) })
        }
      },
      () => this.close(),
    )
  }

  #refuse(refusal: Refusal): void {
    this.#write({ type: 'hello', hello: helloToUntrusted(this.#options.self, this.#from, refusal) })
    this.#end()
    this.#stream.end()
  }

  #onOffer(offer: SnapshotOffer): void {
    this.#stage = 'answering'
    this.#handshakeTimer.cancel()
    this.#options.handler.snapshots.offered(this.#from, offer).then(
      (decision) => {
        if (this.#stage !== 'answering') return
        if (decision.type === 'have') this.#sendFinal({ chunks: 0, done: true, failure: '' })
        else if (decision.type === 'refuse')
          this.#sendFinal({ chunks: 0, done: false, failure: decision.reason })
        else {
          this.#stage = 'taking'
          this.#sink = decision.sink
          this.#progress()
          this.#drainQueue()
        }
      },
      () => this.close(),
    )
  }

  #enqueue(chunk: Uint8Array): void {
    this.#queue.push(chunk)
    this.#queuedBytes += chunk.length
    if (this.#queuedBytes > MAX_QUEUE_BYTES) this.close()
    else this.#drainQueue()
  }

  /** Passes chunks to the sink one at a time, and finishes the snapshot after the last. */
  #drainQueue(): void {
    if (this.#busy || this.#stage !== 'taking') return
    const sink = this.#sink!
    const chunk = this.#queue.shift()
    if (chunk === undefined && !sink.complete) return
    this.#busy = true
    this.#queuedBytes -= chunk?.length ?? 0
    const work = chunk === undefined ? sink.finish() : sink.add(chunk)
    work.then(
      () => {
        this.#busy = false
        if (chunk === undefined) {
          this.#sendFinal({ chunks: sink.chunks, done: true, failure: '' })
          return
        }
        this.#progress()
        this.#drainQueue()
      },
      (error: unknown) => {
        if (error instanceof TransferError && !error.resumable) {
          this.#sendFinal({ chunks: 0, done: false, failure: error.message })
        } else this.close()
      },
    )
  }

  #progress(): void {
    this.#write({ type: 'progress', progress: { chunks: this.#sink!.chunks, done: false, failure: '' } })
  }

  #sendFinal(progress: SnapshotProgress): void {
    this.#write({ type: 'progress', progress })
    if (this.#stage === 'over') return
    this.#end()
    this.#stream.end()
  }
}
