import { ChurnMap } from '../../churn-map.ts'
import type { Clock } from '../../clock.ts'
import type { CommandResult } from '../../kv/types.ts'
import type { Input, Output } from '../../raft/boundary.ts'
import type { LogIndex, NodeId } from '../../raft/types.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { Holding } from '../../wire/fast-writes.ts'
import type { RangeRest } from '../../wire/range.ts'
import type { FoundEntries } from '../../wire/reads.ts'
import type { TraceContext } from '../../wire/trace-context.ts'
import type { Reply, WriteCall } from '../calls.ts'
import type { Method } from '../request-meter.ts'
import { rounded, type SlowLog } from './slow-log.ts'
import type { RequestSpan, Tracer } from './tracer.ts'

/** The stages of a request, and what it waits for in each. */
const WAITS_FOR = Object.freeze({
  queue: 'earlier writes',
  commit: 'the disks of a majority',
  apply: 'the state machine',
  confirm: 'a majority to confirm the leader',
  read: 'the state to be read',
  forward: 'the leader',
})

type Stage = keyof typeof WAITS_FOR

/** The way of a request through the driver. */
export type Route = 'write' | 'read' | 'leaseRead' | 'staleRead'

export interface TimelineParts {
  readonly id: NodeId
  readonly clock: Clock
  readonly log: SlowLog
  /** Default: no traces. */
  readonly tracer?: Tracer | undefined
}

/**
 * Follows requests through their stages, for the log and for traces.
 *
 * To time every request would cost too much (see `TIMED_EVERY`). But the small requests of a batch wait for the same things, and the
 * first one waits longest. So it stands for the others, unless they are traced.
 */
export class RequestTimeline {
  readonly #parts: TimelineParts
  /** The requests that the core has not seen yet. */
  readonly #queued = {
    write: new Queue(),
    read: new Queue(),
    leaseRead: new Queue(),
  }
  /** In the order of the log. */
  readonly #uncommitted = new Queue()
  readonly #unconfirmed = new Queue()

  constructor(parts: TimelineParts) {
    this.#parts = parts
  }

  /** Returns what must get the answer to a request: `reply`, or a stopwatch around it. */
  follow(method: Method, route: Route, reply: Reply, parent: TraceContext | undefined): Reply {
    const span = this.#parts.tracer?.begin(`balsa.v1.Kv/${method}`, parent)
    const queue = route === 'staleRead' ? undefined : this.#queued[route]
    const isSmall = method === 'Put' || method === 'Get' || method === 'Delete' || method === 'CompareAndSwap'
    if (isSmall && queue?.size !== 0 && !span?.isSampled) return reply
    const stage = route === 'write' ? 'queue' : route === 'staleRead' ? 'read' : 'confirm'
    const request = new TimedRequest(reply, new Timing(this.#parts, method, reply.user, stage, span))
    request.waitIn(queue)
    return request
  }

  /** Begins to time a unary call that this node passes on to the leader. */
  forwarding(path: string, { user, trace }: Reply, leader: NodeId): Timing {
    const span = this.#parts.tracer?.begin(path.slice(1), trace)
    const timing = new Timing(this.#parts, path.slice(path.lastIndexOf('/') + 1), user, 'forward', span)
    timing.leader = leader
    return timing
  }

  /** These writes are in the log, from index `first` on, and go to disk with the write `writeId`. */
  proposed(calls: readonly WriteCall[], first: LogIndex, writeId: number): void {
    for (let i = 0; i < calls.length && this.#queued.write.size > 0; i++) {
      const { reply } = calls[i]!
      if (!(reply instanceof TimedRequest)) continue
      reply.awaitedId = writeId
      reply.timing.index = first + i
      reply.timing.enter('commit')
      reply.waitIn(this.#uncommitted)
    }
  }

  /** Moves on the requests that a step of the core concerns. */
  stepped(input: Input, output: Output, commitIndex: LogIndex): void {
    if (input.type === 'readIndex') {
      const queue = input.now === undefined ? this.#queued.read : this.#queued.leaseRead
      for (const request of queue.values()) {
        request.awaitedId = input.id
        request.waitIn(this.#unconfirmed)
      }
    }
    if (output.reads.length > 0) {
      for (const request of this.#unconfirmed.values())
        if (output.reads.includes(request.awaitedId)) request.finishIn('read')
    }
    if (input.type === 'persisted') {
      for (const { awaitedId, timing } of this.#uncommitted.values())
        if (awaitedId <= input.writeId) timing.storedBy(this.#parts.id)
    } else if (input.type === 'message' && input.message.type === 'appendReply' && input.message.success) {
      const { from, matchIndex } = input.message
      for (const { timing } of this.#uncommitted.values()) {
        if (timing.index! > matchIndex) break
        timing.storedBy(from)
      }
    } else return
    for (const request of this.#uncommitted.values()) {
      if (request.timing.index! > commitIndex) break
      request.finishIn('apply')
    }
  }
}

/** Requests that wait for the same thing, the oldest first. Each is its own key. */
class Queue extends ChurnMap<TimedRequest, TimedRequest> {}

/** The times of one request. At its end they become a line of the log, spans, or nothing. */
export class Timing {
  /** The entry of a write, once it has one. */
  index: LogIndex | undefined
  /** The node to which the request was forwarded. */
  leader: NodeId | undefined
  readonly span: RequestSpan | undefined
  readonly #parts: TimelineParts
  readonly #method: string
  readonly #user: string | undefined
  readonly #began: number
  readonly #stages: { readonly name: Stage; readonly from: number }[]
  /** The nodes that had the entry on disk by its commit. */
  readonly #disks: { readonly node: NodeId; readonly from: number; readonly to: number }[] = []
  #hasEnded = false

  constructor(
    parts: TimelineParts,
    method: string,
    user: string | undefined,
    first: Stage,
    span?: RequestSpan,
  ) {
    this.#parts = parts
    this.#method = method
    this.#user = user
    this.span = span
    this.#began = parts.clock.now()
    this.#stages = [{ name: first, from: 0 }]
  }

  get #elapsedMs(): number {
    return this.#parts.clock.now() - this.#began
  }

  enter(name: Stage): void {
    this.#stages.push({ name, from: this.#elapsedMs })
  }

  storedBy(node: NodeId): void {
    if (this.#disks.some((disk) => disk.node === node)) return
    this.#disks.push({ node, from: this.#stages.at(-1)!.from, to: this.#elapsedMs })
  }

  /** Only the first call counts. `error` is the code of the failure, if there was one. */
  end(error?: string): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    const { id, log } = this.#parts
    const { index, leader } = this
    const ms = this.#elapsedMs
    // A redirect is no failure: the request gets its span where it goes next.
    const span = this.span?.isSampled && error !== 'NOT_LEADER' ? this.span : undefined
    const isLogged = ms > log.limitMs || log.isDebug
    if (span === undefined && !isLogged) return
    const stages = this.#stages.map((stage, i, all) => ({ ...stage, to: all[i + 1]?.from ?? ms }))
    if (span !== undefined) {
      for (const { name, from, to } of stages) span.child(name, from, to, leader)
      for (const { node, from, to } of this.#disks)
        span.child(node === id ? 'write log' : 'replicate', from, to, node)
      span.end(ms, error, { 'rpc.method': this.#method, 'balsa.log.index': index })
    }
    if (!isLogged) return
    const disks = this.#disks.map(({ node, from, to }) => [node, rounded(to - from)] as const)
    const fields = {
      method: this.#method,
      user: this.#user,
      error,
      index,
      forwardedTo: leader,
      stagesMs: Object.fromEntries(stages.map(({ name, from, to }) => [name, rounded(to - from)])),
      disksMs: disks.length > 0 ? Object.fromEntries(disks) : undefined,
      traceId: span?.context()?.traceparent.split('-')[1],
    }
    const longest = stages.reduce((a, b) => (b.to - b.from > a.to - a.from ? b : a))
    if (ms > log.limitMs) log.slow('request', ms, WAITS_FOR[longest.name], fields)
    else log.debug('answered a request', { ms: rounded(ms), ...fields })
  }
}

/** Ends the timing of a request with its answer. */
class TimedRequest implements Reply {
  readonly timing: Timing
  /** The id of the disk write, or of the round of reads, that it waits for. */
  awaitedId = 0
  readonly #reply: Reply
  #queue: Queue | undefined

  constructor(reply: Reply, timing: Timing) {
    this.#reply = reply
    this.timing = timing
  }

  /** Leaves the queue that it is in, for another one or for none. */
  waitIn(queue: Queue | undefined): void {
    this.#queue?.delete(this)
    this.#queue = queue
    queue?.set(this, this)
  }

  /** Enters the last stage, which does not depend on the core. */
  finishIn(stage: Stage): void {
    this.waitIn(undefined)
    this.timing.enter(stage)
  }

  get user(): string | undefined {
    return this.#reply.user
  }

  get congested(): boolean {
    return this.#reply.congested
  }

  written(id: number, result: CommandResult): void {
    this.#end()
    this.#reply.written(id, result)
  }

  found(id: number, revision: number, entries: FoundEntries, rest?: RangeRest): void {
    this.#end()
    this.#reply.found(id, revision, entries, rest)
  }

  refused(id: number, detail: ErrorDetail): void {
    this.#end(detail.code)
    this.#reply.refused(id, detail)
  }

  held(id: number, holding: Holding): void {
    this.#reply.held?.(id, holding)
  }

  #end(error?: string): void {
    this.waitIn(undefined)
    this.timing.end(error)
  }
}
