import { ChurnMap } from '../churn-map.ts'
import type { Clock } from '../clock.ts'
import type { LogIndex, NodeId } from '../raft/types.ts'
import { tooBusy } from '../replica/refusals.ts'
import type { Replica } from '../replica/replica.ts'
import { callerHeaders } from '../rpc/caller-headers.ts'
import type { CallListener } from '../rpc/channel.ts'
import type { MessageListener, MessageStream, StreamStatus } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import { FORWARD_FEATURE } from '../transport/hello.ts'
import { encodeCommand } from '../wire/command.ts'
import { type ErrorDetail, errorIn, invalid } from '../wire/error-detail.ts'
import { type ClientRequest, decodeServerFrame, encodeClientFrame, type ServerFrame } from '../wire/frames.ts'
import { WireError } from '../wire/protobuf.ts'
import { forwardMethod } from '../wire/services.ts'
import type { Command } from '../wire/types.ts'
import { type PeerChannels, unreachableError } from './peer-channels.ts'
import type { Request } from './request.ts'
import { guarded } from '../error-handler.ts'

/** The trailer that carries the leader's applied index at the time it responded to a forwarded unary write. */
export const APPLIED_TRAILER = 'balsa-applied'

/**
 * A frame is flushed early once it reaches this many bytes. A larger command gets its own call, so that it does not
 * block others.
 */
const FRAME_BYTES = 256 * 1024

/** A frame is also flushed early once it has this many writes. */
const FRAME_WRITES = 4096

/** Writes are refused while this many are waiting for the leader, or this many bytes are unsent. */
const MAX_WAITING = 65_536
const MAX_UNSENT_BYTES = 32 * 1024 * 1024

/**
 * If this node has not applied a write this many milliseconds after the leader's response, it reports an unknown
 * outcome.
 */
const APPLY_TIMEOUT_MS = 5000

const LAGGING_ERROR: ErrorDetail = Object.freeze({
  code: 'TIMEOUT',
  message: 'the leader executed the request, but this node is lagging behind: use another node',
  notExecuted: false,
  leader: undefined,
})

export interface ForwarderDeps {
  readonly replica: Pick<Replica, 'learnCommit' | 'peerHas'> & {
    readonly applied: Pick<Replica['applied'], 'index' | 'whenReached'>
  }
  readonly channels: Pick<PeerChannels, 'to'>
  readonly clock: Clock
}

/**
 * Forwards requests to the leader on behalf of their callers. Commands share one stream. Everything else uses unary
 * calls, as do a node's own commands, and those for a leader on an older release.
 */
export class Forwarder {
  readonly #deps: ForwarderDeps
  readonly #relayed: (request: Request) => void
  readonly #streams = new Map<NodeId, WriteStream>()

  /** @param relayed called for a request whose response was relayed unchanged */
  constructor(deps: ForwarderDeps, relayed: (request: Request) => void) {
    this.#deps = deps
    this.#relayed = relayed
  }

  forward(request: Request, leader: NodeId): void {
    try {
      const isShared =
        request.method.kind === 'command' &&
        request.caller.isNode !== true &&
        this.#deps.replica.peerHas(leader, FORWARD_FEATURE)
      const command = isShared ? encodeCommand(request.body as Command) : undefined
      if (command === undefined || command.length > FRAME_BYTES) return this.#call(request, leader)
      let stream = this.#streams.get(leader)
      if (stream?.isOpen !== true) this.#streams.set(leader, (stream = new WriteStream(this.#deps, leader)))
      stream.add(request, command)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      request.fail(invalid(error.message))
    }
  }

  #call(request: Request, leader: NodeId): void {
    const { caller, method, responder } = request
    const isRefused = (): boolean => method.kind === 'read' && request.congested
    if (isRefused()) return request.fail(tooBusy())
    const respond = (response: Uint8Array): void => {
      if (responder.call !== undefined) {
        this.#relayed(request)
        return responder.call.respond(response)
      }
      let result: unknown
      try {
        result = method.response.decode(response)
      } catch (error) {
        return request.fail(decodeError(error))
      }
      request.succeed(result)
    }
    let isWaiting = true
    const listener: CallListener = {
      succeeded: (response, trailers) => {
        isWaiting = false
        // Check again, because many reads may have been forwarded concurrently.
        if (isRefused()) return request.fail(tooBusy())
        const finish = (timedOut: boolean): void =>
          timedOut ? request.fail(LAGGING_ERROR) : respond(response)
        const applied = Number(trailers?.get(APPLIED_TRAILER) ?? 0)
        whenApplied(
          this.#deps,
          applied,
          guarded(finish, (error) => request.abort(error)),
        )
      },
      failed: (cause, trailers) => {
        isWaiting = false
        const error = errorIn(trailers)
        if (error === undefined) request.fail(unreachableError(cause, leader))
        else request.failAtLeader(error)
      },
    }
    const bytes = responder.call?.request ?? method.request.encode(request.body)
    const timeoutMs = roundUpTimeout((caller.deadline ?? Infinity) - Date.now())
    const headers = caller.isNode === true ? [] : callerHeaders(caller, request.trace)
    const call = this.#deps.channels.to(leader).call(method.path, bytes, timeoutMs, listener, headers)
    caller.onCancel?.(() => {
      if (!isWaiting) return
      call.abort()
      request.fail({
        code: 'TIMEOUT',
        message: 'the client canceled the request',
        notExecuted: false,
        leader: undefined,
      })
    })
  }
}

/** A `Raft.Forward` stream to a leader. The writes from one event loop turn are sent in a single frame. */
class WriteStream implements MessageListener {
  isOpen = true
  readonly #deps: ForwarderDeps
  readonly #leader: NodeId
  readonly #stream: MessageStream
  readonly #waiting = new ChurnMap<number, Request>()
  #unsent: ClientRequest[] = []
  #unsentBytes = 0
  #lastId = 0

  constructor(deps: ForwarderDeps, leader: NodeId) {
    this.#deps = deps
    this.#leader = leader
    this.#stream = deps.channels.to(leader).stream(forwardMethod.path, this)
  }

  add(request: Request, command: Uint8Array): void {
    if (this.#waiting.size >= MAX_WAITING || this.#stream.unsentBytes > MAX_UNSENT_BYTES)
      return request.fail(tooBusy())
    const { address, authorization, connection, peerName } = request.caller
    const id = ++this.#lastId
    const body = { type: 'command', command } as const
    this.#waiting.set(id, request)
    const count = this.#unsent.push({
      id,
      body,
      trace: request.trace,
      peerName,
      authorization,
      address,
      connection: typeof connection === 'number' ? connection : undefined,
    })
    this.#unsentBytes += command.length + (authorization?.length ?? 0)
    if (this.#unsentBytes >= FRAME_BYTES || count >= FRAME_WRITES) this.#flush()
    else if (count === 1) this.#deps.clock.soon(this.#flush)
  }

  readonly #flush = (): void => {
    if (this.#unsent.length === 0) return
    this.#stream.send(encodeClientFrame(this.#unsent))
    this.#unsent = []
    this.#unsentBytes = 0
  }

  message(bytes: Uint8Array): void {
    let frame: ServerFrame
    try {
      frame = decodeServerFrame(bytes)
    } catch (error) {
      this.#stream.abort()
      return this.closed({ code: status.INTERNAL, details: decodeError(error).message })
    }
    const { applied, responses, term } = frame
    const requests = responses.map(({ id }) => {
      const request = this.#waiting.get(id)
      this.#waiting.delete(id)
      return request
    })
    if (applied > 0) this.#deps.replica.learnCommit(term, applied)
    whenApplied(this.#deps, applied, (timedOut) => {
      for (const [i, { body }] of responses.entries()) {
        if (body.type === 'error') requests[i]?.failAtLeader(body.error)
        else if (timedOut || body.type !== 'result') requests[i]?.fail(LAGGING_ERROR)
        else requests[i]?.succeed(body.result)
      }
    })
  }

  closed(cause: StreamStatus = { code: status.UNAVAILABLE, details: 'it closed the stream' }): void {
    this.isOpen = false
    const error = unreachableError(cause, this.#leader)
    const unsent = this.#unsent.length
    this.#unsent = []
    const waiting = [...this.#waiting.values()]
    const sent = waiting.length - unsent
    this.#waiting.clear()
    for (const [i, request] of waiting.entries())
      request.fail(i < sent ? error : { ...error, notExecuted: true })
  }
}

/**
 * A client that makes a change through this node must see it here, whether in a stale read, a login or a listing. So
 * the response waits until this node has applied the change too.
 */
function whenApplied(
  { clock, replica }: ForwarderDeps,
  upTo: LogIndex,
  run: (timedOut: boolean) => void,
): void {
  if (replica.applied.index >= upTo) return run(false)
  const cancel = replica.applied.whenReached(upTo, () => {
    timer.cancel()
    run(false)
  })
  const timer = clock.after(APPLY_TIMEOUT_MS, () => {
    cancel()
    run(true)
  })
}

/** A newer release may send a response that this one cannot decode. */
function decodeError(error: unknown): ErrorDetail {
  if (!(error instanceof WireError)) throw error
  const message = `cannot decode the leader's response: ${error.message}`
  return { code: 'OUTCOME_UNKNOWN', message, notExecuted: false, leader: undefined }
}

/**
 * Rounds a timeout up to two significant digits, so that most calls have identical headers that the leader has
 * already decoded. This node still cancels each call at its exact deadline.
 */
function roundUpTimeout(milliseconds: number): number {
  if (milliseconds < 100 || milliseconds === Infinity) return milliseconds
  const unit = 10 ** Math.floor(Math.log10(milliseconds) - 1)
  return Math.ceil(milliseconds / unit) * unit
}
