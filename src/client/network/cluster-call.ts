import type { Clock, Timer } from '../../common/clock.ts'
import {
  AbortedError,
  BalsaError,
  PermissionDeniedError,
  UnauthenticatedError,
  UnavailableError,
} from '../../common/errors.ts'
import type { ServerHello } from '../../wire/exchange/frames.ts'
import { mayBeSame } from '../../wire/admin/kinship.ts'
import { MAX_BALANCED_ATTEMPTS } from '../dispatch/addresses.ts'
import { requestHello } from '../dispatch/node-stream.ts'
import { UnknownMethodError } from './refusals.ts'
import type { Connector } from './runtime.ts'
import { UnreachedError } from './unary-call.ts'

/** How long an endpoint has for its hello before the next one is probed as well, in milliseconds. */
const HEAD_START_MS = 250

/** How long a node has for a read before the next one gets it as well, in milliseconds. */
const RACE_AFTER_MS = 500

/**
 * How long a write waits for a silent endpoint if no other is the leader, in milliseconds. Until their election
 * timeout, followers would forward it to a paused leader, which leaves its outcome unknown.
 */
const LEADER_SEARCH_MS = 2000

/** The pause before an endpoint is probed again, in milliseconds. */
const RETRY_MS = 100

/** So few endpoints may be load balancers, where the next connection reaches another node. */
export const MAX_BALANCERS = 2

export type Hello = Pick<
  ServerHello,
  'clusterId' | 'hasNoRateLimits' | 'identity' | 'isStale' | 'leader' | 'nodeId'
>

export interface CallRuntime {
  readonly clock: Clock
  /** Requests a node's hello without credentials. Need not settle once `signal` has aborted. */
  readonly identify: (endpoint: string, timeoutMs: number, signal: AbortSignal) => Promise<Hello | Error>
}

export interface ClusterCall<Response> {
  /** In order of preference, as `host:port`. */
  readonly endpoints: readonly string[]
  /** For all attempts together. */
  readonly timeoutMs: number
  readonly isWrite: boolean
  /**
   * Calls one node, and must time out by itself. The errors of a write must set `outcomeUnknown`. A costly read calls
   * `accepted` when the node has begun, so that the endpoint gets it again only if it proves to be a load balancer.
   */
  readonly send: (
    endpoint: string,
    remainingMs: number,
    signal: AbortSignal,
    accepted: () => void,
  ) => Promise<Response>
  /** Returns the reason why an endpoint must not get the request, if there is one. */
  readonly verify?: (endpoint: string, hello: Hello | Error) => string | undefined
  /** True if there is no need to look further. Default: the leader for a write, and any current node for a read. */
  readonly prefers?: (hello: Hello) => boolean
  /** True if the same endpoint should be tried again. Default: each is tried once. */
  readonly retries?: (error: BalsaError, wasCurrent: boolean) => boolean
  /** Replaces `RACE_AFTER_MS` for a costly read. */
  readonly raceAfterMs?: number
  readonly signal?: AbortSignal | undefined
}

/**
 * Makes one call outside the dispatcher, at whichever endpoint can serve it.
 *
 * Endpoints are first probed for their hello, so a silent one costs little time and never gets the request. A node
 * that is not current is the last resort. Reads are raced. A write is at one node at a time, which has the rest of the
 * timeout, and goes to another only if it was certainly not executed. If there are only one or two endpoints, silent
 * probes and reads are repeated on new connections, as are requests that a node cannot serve.
 */
export function callCluster<Response>(runtime: CallRuntime, call: ClusterCall<Response>): Promise<Response> {
  return new EndpointSearch(runtime, call).run()
}

/** @param anonymous must not send credentials */
export function callRuntime(anonymous: Pick<Connector, 'connect'>, clock: Clock): CallRuntime {
  return {
    clock,
    identify: (endpoint, timeoutMs, signal) =>
      new Promise((resolve) => {
        const stream = requestHello(anonymous, clock, endpoint, timeoutMs, resolve)
        signal.addEventListener('abort', () => stream.close())
      }),
  }
}

/** After an error, an endpoint is `resting` if it will be tried again, and otherwise `failed`. */
type Stage = 'new' | 'probing' | 'ready' | 'sending' | 'resting' | 'failed'

/** What a probe has shown, best first. */
const Rank = Object.freeze({ Preferred: 0, Current: 1, NotCurrent: 2, NoHello: 3 })

interface Candidate {
  readonly endpoint: string
  /** True if an earlier candidate has the same endpoint. */
  readonly isRepeat: boolean
  stage: Stage
  /** When the stage began. */
  since: number
  rank: number
  hello?: Hello
  isAccepted?: boolean
  error?: BalsaError
  /** Cancels the probe or request in progress. */
  pending?: AbortController | undefined
}

class EndpointSearch<Response> {
  readonly #runtime: CallRuntime
  readonly #call: ClusterCall<Response>
  readonly #endpoints: readonly string[]
  readonly #candidates: Candidate[] = []
  readonly #startedAt: number
  readonly #deadline: number
  #outcome: { readonly response: Response } | { readonly error: unknown } | undefined
  #wake = (): void => {}

  constructor(runtime: CallRuntime, call: ClusterCall<Response>) {
    this.#runtime = runtime
    this.#call = call
    this.#startedAt = runtime.clock.now()
    this.#deadline = this.#startedAt + call.timeoutMs
    this.#endpoints = [...new Set(call.endpoints)]
    for (const endpoint of this.#endpoints) this.#add(endpoint)
  }

  async run(): Promise<Response> {
    const { clock } = this.#runtime
    const { signal } = this.#call
    const wake = (): void => this.#wake()
    signal?.addEventListener('abort', wake)
    try {
      for (let now = this.#startedAt; this.#outcome === undefined; now = clock.now()) {
        const nextAt = this.#step(now)
        if (nextAt <= now) continue
        let timer: Timer | undefined
        // If this process was stalled, a response may have arrived already. Handle that first.
        if (nextAt < Infinity) timer = clock.after(Math.ceil(nextAt - now), () => clock.soon(wake))
        await new Promise<void>((resolve) => (this.#wake = resolve))
        timer?.cancel()
      }
      if ('error' in this.#outcome) throw this.#outcome.error
      return this.#outcome.response
    } finally {
      signal?.removeEventListener('abort', wake)
      for (const { pending } of this.#candidates) pending?.abort()
    }
  }

  /** Starts what is due, and returns the time of the next step. Throws if the call has failed. */
  #step(now: number): number {
    const { isWrite, raceAfterMs = RACE_AFTER_MS, signal } = this.#call
    const isSending = this.#in('sending').length > 0
    if (signal?.aborted) {
      const outcomeUnknown = isWrite && isSending
      throw new AbortedError('the call was aborted', { cause: signal.reason, outcomeUnknown })
    }
    const isOver = now >= this.#deadline || this.#candidates.every(({ stage }) => stage === 'failed')
    if (isSending && isWrite) return Infinity
    // A read may have a timeout of its own, which repeating it must not extend.
    if (isOver && this.#in('sending').some(({ isAccepted, isRepeat }) => isAccepted || !isRepeat))
      return Infinity
    if (isOver) throw this.#bestError()
    const raceAt = this.#lastEntered('sending') + this.#share(raceAfterMs)
    const nextAt = now < raceAt ? raceAt : this.#tryNext(now)
    return nextAt <= now ? now : Math.min(this.#deadline, nextAt, this.#redial(now))
  }

  /** Tries a silent endpoint on another connection, or returns when that is due. */
  #redial(now: number): number {
    const pending = this.#in('probing', 'sending')
    if (!this.#mayRedial || pending.length === 0) return Infinity
    const { raceAfterMs = RACE_AFTER_MS } = this.#call
    const dueAt = Math.max(
      ...pending.map(({ isAccepted, since }) => since + (isAccepted ? raceAfterMs : RACE_AFTER_MS)),
    )
    if (now < dueAt) return dueAt
    this.#probe(this.#add(this.#endpoints[this.#candidates.length % this.#endpoints.length]!), now)
    return now
  }

  get #mayRedial(): boolean {
    return this.#endpoints.length <= MAX_BALANCERS && this.#candidates.length < MAX_BALANCED_ATTEMPTS
  }

  #add(endpoint: string): Candidate {
    const since = this.#runtime.clock.now()
    const isRepeat = this.#candidates.length >= this.#endpoints.length
    const candidate: Candidate = { endpoint, isRepeat, stage: 'new', since, rank: Rank.Preferred }
    this.#candidates.push(candidate)
    return candidate
  }

  #tryNext(now: number): number {
    const { isWrite, timeoutMs } = this.#call
    const [best] = this.#in('ready').sort((one, other) => one.rank - other.rank)
    if (best?.rank === Rank.Preferred) {
      this.#send(best, now)
      return now
    }
    const headStartEnd = this.#lastEntered('probing') + this.#share(HEAD_START_MS)
    if (now < headStartEnd) return headStartEnd
    const searchEnd = this.#startedAt + Math.min(LEADER_SEARCH_MS, timeoutMs / 2)
    const seeksLeader = isWrite && now < searchEnd && this.#in('probing').length > 0
    const [untried] = this.#in('new')
    if (untried !== undefined) this.#probe(untried, now)
    else if (seeksLeader) return Math.min(searchEnd, this.#probeAgain(this.#in('ready', 'resting'), now))
    else if (best !== undefined && this.#maySettleFor(best)) this.#send(best, now)
    else return this.#probeAgain(this.#in('resting'), now)
    return now
  }

  #maySettleFor({ rank }: Candidate): boolean {
    // A worse node must not win a race: one that is cut off quickly reports on itself alone.
    if (!this.#call.isWrite) return this.#in('sending').every((other) => other.rank >= rank)
    // A proxy without a backend may drop the connection, which would leave the outcome unknown.
    return rank < Rank.NoHello || this.#in('resting').every((other) => other.rank === Rank.NoHello)
  }

  /** Probes the candidate that has waited the longest, or returns when that is due. */
  #probeAgain(candidates: Candidate[], now: number): number {
    const [next] = candidates.sort((one, other) => one.since - other.since)
    // An attempt just before the deadline would only replace a clear refusal with an unknown outcome.
    if (next === undefined || this.#deadline - now < this.#share(HEAD_START_MS)) return Infinity
    if (now < next.since + RETRY_MS) return next.since + RETRY_MS
    this.#probe(next, now)
    return now
  }

  #probe(candidate: Candidate, now: number): void {
    const hasNoChoice = this.#endpoints.length === 1 && this.#call.verify === undefined
    if (hasNoChoice && !this.#mayWasteRequest(candidate)) return this.#send(candidate, now)
    this.#enter(candidate, 'probing')
    candidate.pending = new AbortController()
    this.#runtime
      .identify(candidate.endpoint, Math.ceil(this.#deadline - now), candidate.pending.signal)
      .then((hello) => this.#probed(candidate, hello))
      .catch((error: unknown) => this.#failed(candidate, error))
  }

  #probed(candidate: Candidate, hello: Hello | Error): void {
    const { isWrite, prefers = isWrite ? isLeader : isCurrent, verify } = this.#call
    const { endpoint } = candidate
    const objection = verify?.(endpoint, hello) ?? (isWrite ? this.#riskOfWrite(endpoint, hello) : undefined)
    if (objection !== undefined) return this.#failed(candidate, new UnreachedError(objection))
    // A proxy may refuse only the anonymous probe. If the request fails too, its error is the more precise one.
    if (hello instanceof Error) candidate.rank = Rank.NoHello
    else {
      candidate.hello = hello
      candidate.rank = prefers(hello) ? Rank.Preferred : isCurrent(hello) ? Rank.Current : Rank.NotCurrent
    }
    if (!this.#mayWasteRequest(candidate)) return this.#enter(candidate, 'ready')
    this.#enter(candidate, 'failed')
    if (this.#mayRedial && this.#in('sending').length === 0) this.#add(endpoint)
  }

  /**
   * True if the endpoint may be a single node that has already accepted this costly read, or that is still working on it
   * and would count a copy against a rate limit.
   */
  #mayWasteRequest({ endpoint }: Candidate): boolean {
    const siblings = this.#candidates.filter((each) => each.endpoint === endpoint)
    const ids = new Set(siblings.flatMap(({ hello }) => hello?.nodeId ?? []))
    // A single node responds to probes in order.
    const silent = siblings.findIndex(({ hello, stage }) => stage === 'probing' && hello === undefined)
    if (ids.size > 1 || (silent >= 0 && siblings.slice(silent).some(({ hello }) => hello))) return false
    if (siblings.some(({ isAccepted }) => isAccepted)) return true
    // Nothing can be learned from a proxy that refuses probes.
    const isExempt = siblings.some(({ hello, rank }) => hello?.hasNoRateLimits || rank === Rank.NoHello)
    return !isExempt && siblings.some(({ stage }) => stage === 'sending')
  }

  /** The search for a leader must not take a write to another cluster. */
  #riskOfWrite(endpoint: string, hello: Hello | Error): string | undefined {
    const first = this.#candidates.find((each) => each.hello !== undefined || each.endpoint === endpoint)
    if (hello instanceof Error || first?.hello === undefined || mayBeSame(first.hello, hello))
      return undefined
    return `${endpoint} belongs to another cluster than ${first.endpoint}`
  }

  #send(candidate: Candidate, now: number): void {
    this.#enter(candidate, 'sending')
    candidate.pending = new AbortController()
    const accepted = (): void => void (candidate.isAccepted = true)
    this.#call
      .send(candidate.endpoint, Math.round(this.#deadline - now), candidate.pending.signal, accepted)
      .then(
        (response) => {
          // The winner is not canceled, because its response may be a stream.
          if (this.#outcome === undefined) candidate.pending = undefined
          this.#outcome ??= { response }
          this.#wake()
        },
        (error: unknown) => this.#failed(candidate, error),
      )
  }

  #failed(candidate: Candidate, error: unknown): void {
    const { isWrite, retries } = this.#call
    const wasCurrent = candidate.rank <= Rank.Current
    const wasQuick = this.#runtime.clock.now() - candidate.since < RACE_AFTER_MS
    this.#enter(candidate, 'failed')
    if (!(error instanceof BalsaError) || error.outcomeUnknown || error instanceof UnauthenticatedError) {
      this.#outcome ??= { error }
      return
    }
    candidate.error = error
    // A single endpoint is not probed. A node without a leader refuses a write quickly.
    const mayBeBadLuck = isNodeUnavailable(error) && (!isWrite || (wasQuick && this.#endpoints.length === 1))
    if (retries?.(error, wasCurrent)) this.#enter(candidate, 'resting')
    else if (mayBeBadLuck && this.#mayRedial) this.#add(candidate.endpoint)
    // The leader has refused, and would do so again through any other node.
    else if (isWrite && wasCurrent && !concernsOneNode(error)) this.#outcome ??= { error }
  }

  /** The most informative error comes from the best node that has responded. */
  #bestError(): BalsaError {
    const reached = this.#candidates.filter(({ error }) => error && !(error instanceof UnreachedError))
    const bestRank = Math.min(...reached.map(({ rank }) => rank))
    const errors = reached.filter(({ rank }) => rank === bestRank).map(({ error }) => error)
    const endpoints = this.#endpoints.join(', ')
    if (endpoints === '') return new UnavailableError('no endpoints specified')
    return (
      errors.find((error) => !(error instanceof UnavailableError || error instanceof UnknownMethodError)) ??
      errors.find((error) => error instanceof UnavailableError) ??
      // An endpoint that is down may run a newer release, so a missing method does not outrank it.
      this.#in('resting')[0]?.error ??
      this.#candidates.find(({ error }) => error !== undefined)?.error ??
      new UnreachedError(`${endpoints}: no response within ${this.#call.timeoutMs} ms`)
    )
  }

  #enter(candidate: Candidate, stage: Stage): void {
    candidate.stage = stage
    candidate.since = this.#runtime.clock.now()
    candidate.pending = undefined
    this.#wake()
  }

  #in(...stages: Stage[]): Candidate[] {
    return this.#candidates.filter(({ stage }) => stages.includes(stage))
  }

  #lastEntered(stage: Stage): number {
    return Math.max(...this.#in(stage).map(({ since }) => since))
  }

  /** Shortens a wait, so that the last endpoint still has half of a short timeout. */
  #share(waitMs: number): number {
    return Math.min(waitMs, this.#call.timeoutMs / (2 * this.#endpoints.length))
  }
}

function isCurrent({ isStale, leader }: Hello): boolean {
  return leader !== undefined && isStale !== true
}

function isLeader(hello: Hello): boolean {
  return isCurrent(hello) && hello.leader?.id === hello.nodeId
}

/** True if a node was reached, but cannot serve for now. */
export function isNodeUnavailable(error: BalsaError): boolean {
  return error instanceof UnavailableError && !(error instanceof UnreachedError) && error.reason === undefined
}

/** Another node may run a newer release, and the local one may be the only one that permits an operator's call. */
function concernsOneNode(error: BalsaError): boolean {
  return [UnreachedError, UnknownMethodError, PermissionDeniedError].some((type) => error instanceof type)
}
