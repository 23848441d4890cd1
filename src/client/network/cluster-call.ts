import type { Clock } from '../../common/clock.ts'
import {
  AbortedError,
  BalsaError,
  PermissionDeniedError,
  UnauthenticatedError,
  UnavailableError,
} from '../../common/errors.ts'
import type { LookupProblem } from '../../common/resolver.ts'
import { mayBeSame } from '../../wire/admin/kinship.ts'
import { type NodeStream, requestHello } from '../dispatch/node-stream.ts'
import { SearchDriver, type SearchOwner } from '../search/driver.ts'
import { type Attempt, MAX_BALANCED_ATTEMPTS, type Target } from '../search/search.ts'
import { HEAD_START_MS, LEADER_SEARCH_MS, RACE_AFTER_MS, RETRY_MS } from '../search/timing.ts'
import { type Hello, isCurrent, Topology } from '../search/topology.ts'
import { UnknownMethodError } from './refusals.ts'
import type { Connector } from './runtime.ts'
import { UnreachedError, unreachedInTime } from './unary-call.ts'

export interface CallRuntime {
  readonly clock: Clock
  /** Requests a node's hello without credentials. Need not settle once `signal` has aborted. */
  readonly identify: (endpoint: string, timeoutMs: number, signal: AbortSignal) => Promise<Hello | Error>
  /** Set if the latest request for a hello is waiting for DNS. */
  readonly lookupProblem?: () => LookupProblem | undefined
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
 * timeout, and goes to another only if it was certainly not executed. If an endpoint may be a load balancer, silent
 * reads are repeated on new connections, as are requests that a node cannot serve.
 */
export function callCluster<Response>(runtime: CallRuntime, call: ClusterCall<Response>): Promise<Response> {
  return new RunningCall(runtime, call).run()
}

/** @param anonymous must not send credentials */
export function callRuntime(anonymous: Pick<Connector, 'connect'>, clock: Clock): CallRuntime {
  let latest: NodeStream | undefined
  return {
    clock,
    lookupProblem: () => latest?.lookupProblem,
    identify: (endpoint, timeoutMs, signal) =>
      new Promise((resolve) => {
        const stream = requestHello(anonymous, clock, endpoint, timeoutMs, resolve)
        latest = stream
        signal.addEventListener('abort', () => stream.close())
      }),
  }
}

/** What a probe has shown, best first. */
const Rank = Object.freeze({ Preferred: 0, Current: 1, NotCurrent: 2, NoHello: 3 })

interface Candidate {
  readonly endpoint: string
  /** `open` needs a probe, `ready` has had one, and `spent` gets no further request. */
  stage: 'open' | 'ready' | 'spent'
  probedAt: number
  rank: number
  error?: BalsaError
  /** True once a probe has overtaken a silent one. A single node responds to them in order. */
  hasOvertaken?: boolean
  /** True once a node there has begun a costly read. */
  hasAccepted?: boolean
}

interface Request {
  readonly candidate: Candidate
  readonly rank: number
  readonly sentAt: number
  readonly abort: AbortController
  /** `repeat` is a read that has gone to a load balancer again, and not been accepted yet. */
  stage: 'first' | 'repeat' | 'accepted'
}

class RunningCall<Response> implements SearchOwner {
  readonly #runtime: CallRuntime
  readonly #call: ClusterCall<Response>
  readonly #topology: Topology
  readonly #driver: SearchDriver
  readonly #candidates: readonly Candidate[]
  readonly #requests = new Set<Request>()
  readonly #deadline: number
  /** The requests, and the probes that have not led to one, since the last retry. */
  #tries = 0
  #outcome: { readonly response: Response } | { readonly error: unknown } | undefined
  #wake = (): void => {}

  constructor(runtime: CallRuntime, call: ClusterCall<Response>) {
    this.#runtime = runtime
    this.#call = call
    this.#topology = new Topology([...new Set(call.endpoints)])
    this.#driver = new SearchDriver(this.#topology, runtime.clock, this)
    this.#deadline = runtime.clock.now() + call.timeoutMs
    const untried = { stage: 'open', probedAt: -1, rank: Rank.Preferred } as const
    this.#candidates = this.#topology.configured.map((endpoint) => ({ endpoint, ...untried }))
  }

  async run(): Promise<Response> {
    const { clock } = this.#runtime
    const wake = (): void => this.#wake()
    this.#call.signal?.addEventListener('abort', wake)
    try {
      for (let now = clock.now(); this.#outcome === undefined; now = clock.now()) {
        this.#step(now)
        const wakeAt = Math.min(...[this.#raceAt, this.#deadline].filter((at) => at > now))
        // If this process was stalled, a response may have arrived already. Handle that first.
        const timer =
          wakeAt < Infinity ? clock.after(Math.ceil(wakeAt - now), () => clock.soon(wake)) : undefined
        await new Promise<void>((resolve) => (this.#wake = resolve))
        timer?.cancel()
      }
      if ('error' in this.#outcome) throw this.#outcome.error
      return this.#outcome.response
    } finally {
      // A step of the search may already be scheduled, and must not send anything.
      this.#outcome ??= { error: undefined }
      this.#call.signal?.removeEventListener('abort', wake)
      this.#driver.notify({ type: 'cancel' })
      for (const { abort } of this.#requests) abort.abort()
    }
  }

  /** Starts what is due. Throws if the call has failed. */
  #step(now: number): void {
    const { isWrite, signal } = this.#call
    const isSending = this.#requests.size > 0
    if (signal?.aborted)
      throw new AbortedError('the call was aborted', {
        cause: signal.reason,
        outcomeUnknown: isWrite && isSending,
      })
    // A request has a timeout of its own, which repeating a read must not extend.
    const isLate = now >= this.#deadline && [...this.#requests].every(({ stage }) => stage === 'repeat')
    if (isLate || (!isSending && this.#candidates.every(({ stage }) => stage === 'spent')))
      throw this.#bestError()
    const best = this.#best
    if (best?.rank === Rank.Preferred && this.isNeeded(now)) this.#send(best)
    this.#driver.step()
  }

  // ---- the search ----

  isNeeded(now: number): boolean {
    // A retry just before the deadline would only replace a clear refusal with an unknown outcome.
    const isRetrying = this.#candidates.some(({ error, stage }) => error !== undefined && stage !== 'spent')
    const endsAt = this.#deadline - (isRetrying ? this.headStartMs() : 0)
    return this.#outcome === undefined && now >= this.#raceAt && now < endsAt
  }

  round(): Target[] {
    return this.#candidates
      .filter(({ stage }) => stage === 'open' || (stage === 'ready' && this.#seeksLeader))
      .sort((one, other) => one.probedAt - other.probedAt)
      .map(({ endpoint }) => ({ endpoint }))
  }

  pauseMs(): number {
    return RETRY_MS
  }

  headStartMs(): number {
    return this.#share(HEAD_START_MS)
  }

  dial(attempt: Attempt): () => void {
    const { endpoint, startedAt } = attempt
    const candidate = this.#candidates.find((each) => each.endpoint === endpoint)!
    const abort = new AbortController()
    const hasNoChoice = this.#candidates.length === 1 && this.#call.verify === undefined
    const probe =
      hasNoChoice && !this.#mayWasteRequest(candidate)
        ? Promise.resolve(undefined)
        : this.#runtime.identify(endpoint, Math.ceil(this.#deadline - startedAt), abort.signal)
    probe
      .then((hello) => abort.signal.aborted || this.#probed(candidate, attempt, hello))
      .catch((error: unknown) => (this.#outcome ??= { error }))
      .finally(() => this.#wake())
    return () => abort.abort()
  }

  /** Settles for a node that is not preferred. */
  roundEnded(): void {
    const best = this.#best
    // A worse node must not win a race: one that is cut off quickly reports on itself alone.
    if (best === undefined || this.#seeksLeader || [...this.#requests].some(({ rank }) => rank < best.rank))
      return
    this.#send(best)
    this.#runtime.clock.soon(() => this.#wake())
  }

  /** @param hello undefined if the endpoint needs no probe */
  #probed(candidate: Candidate, attempt: Attempt, hello: Hello | Error | undefined): void {
    const { isWrite, prefers = isWrite ? isLeader : isCurrent, verify } = this.#call
    const { endpoint, startedAt } = attempt
    const now = (candidate.probedAt = this.#runtime.clock.now())
    this.#driver.notify({ type: hello instanceof Error ? 'failed' : 'responded', attempt })
    if (candidate.stage === 'spent') return
    if (hello === undefined) return void Object.assign(candidate, { stage: 'ready', rank: Rank.Preferred })
    const objection = verify?.(endpoint, hello) ?? this.#riskOfWrite(endpoint, hello)
    if (objection !== undefined) return this.#failed(candidate, new UnreachedError(objection), candidate.rank)
    // A proxy may refuse only the anonymous probe. If the request fails too, its error is the more precise one.
    if (hello instanceof Error) candidate.rank = Rank.NoHello
    else {
      this.#topology.observeHello(endpoint, hello, now, now - startedAt)
      candidate.hasOvertaken ||= this.#driver.search.hasOvertaken(endpoint)
      candidate.rank = prefers(hello) ? Rank.Preferred : isCurrent(hello) ? Rank.Current : Rank.NotCurrent
    }
    // A load balancer that has picked a worse node than for an earlier request may do better next time.
    const isWorse = [...this.#requests].some((it) => it.candidate === candidate && it.rank < candidate.rank)
    if (isWorse || this.#mayWasteRequest(candidate)) this.#countTry(candidate)
    else candidate.stage = 'ready'
  }

  get #best(): Candidate | undefined {
    const ready = this.#candidates.filter(({ stage }) => stage === 'ready')
    return ready.sort((one, other) => one.rank - other.rank || one.probedAt - other.probedAt)[0]
  }

  /** True while a write should rather wait, because a silent endpoint may be the leader. */
  get #seeksLeader(): boolean {
    const { isWrite, timeoutMs } = this.#call
    const searchEnd = this.#deadline - timeoutMs + Math.min(LEADER_SEARCH_MS, timeoutMs / 2)
    const isSilent = this.#candidates.some(({ stage }) => stage === 'open')
    return (
      isWrite && isSilent && this.#driver.search.pending.length > 0 && this.#runtime.clock.now() < searchEnd
    )
  }

  /**
   * True if the endpoint may be a single node that has already accepted this costly read, or that is still working on it
   * and would count a copy against a rate limit.
   */
  #mayWasteRequest(candidate: Candidate): boolean {
    const { endpoint, hasAccepted, hasOvertaken, rank } = candidate
    const { hello, isBalancer } = this.#topology.get(endpoint)
    if (hasOvertaken || isBalancer) return false
    // Nothing can be learned from a proxy that refuses probes.
    const isExempt =
      (hello?.hasNoRateLimits || rank === Rank.NoHello) && this.#topology.mayBeBalancer(endpoint)
    return (
      hasAccepted || (!isExempt && [...this.#requests].some((request) => request.candidate === candidate))
    )
  }

  /** The search for a leader must not take a write to another cluster. */
  #riskOfWrite(endpoint: string, hello: Hello | Error): string | undefined {
    const first = this.#topology.configured.find(
      (each) => each === endpoint || this.#topology.get(each).hello,
    )!
    const expected = this.#topology.get(first).hello
    if (!this.#call.isWrite || hello instanceof Error || !expected || mayBeSame(expected, hello))
      return undefined
    return `${endpoint} belongs to another cluster than ${first}`
  }

  // ---- requests ----

  /** When another node may get the request as well. A write is at one node at a time. */
  get #raceAt(): number {
    const { isWrite, raceAfterMs = RACE_AFTER_MS } = this.#call
    const raceAt = ({ candidate, sentAt, stage }: Request): number => {
      const mayBeLost = stage !== 'accepted' && this.#topology.mayBeBalancer(candidate.endpoint)
      return isWrite ? Infinity : sentAt + this.#share(mayBeLost ? RACE_AFTER_MS : raceAfterMs)
    }
    return Math.max(...Array.from(this.#requests, raceAt))
  }

  #send(candidate: Candidate): void {
    const { clock } = this.#runtime
    const { isWrite, send } = this.#call
    const { endpoint, rank } = candidate
    const stage = !isWrite && this.#tries >= this.#candidates.length ? 'repeat' : 'first'
    const request: Request = { candidate, rank, sentAt: clock.now(), abort: new AbortController(), stage }
    const accepted = (): void => {
      request.stage = 'accepted'
      candidate.hasAccepted = true
    }
    this.#requests.add(request)
    this.#countTry(candidate)
    // The winner is not canceled, because its response may be a stream.
    void send(endpoint, Math.round(this.#deadline - request.sentAt), request.abort.signal, accepted)
      .then(
        (response) => {
          if (this.#outcome === undefined) this.#requests.delete(request)
          this.#outcome ??= { response }
        },
        (error: unknown) => {
          this.#requests.delete(request)
          this.#failed(candidate, error, rank, clock.now() - request.sentAt < RACE_AFTER_MS)
        },
      )
      .finally(() => this.#wake())
  }

  #failed(candidate: Candidate, error: unknown, rank: number, wasQuick = false): void {
    const { isWrite, retries } = this.#call
    if (!(error instanceof BalsaError) || error.outcomeUnknown || error instanceof UnauthenticatedError) {
      this.#outcome ??= { error }
      return
    }
    const wasCurrent = rank <= Rank.Current
    // A single endpoint is not probed. A node without a leader refuses a write quickly.
    const mayBeBadLuck = isNodeUnavailable(error) && (!isWrite || (wasQuick && this.#candidates.length === 1))
    candidate.error = error
    candidate.stage = 'open'
    if (retries?.(error, wasCurrent)) {
      this.#tries = 0
      this.#driver.notify({ type: 'backOff' })
    } else if (!mayBeBadLuck || !this.#mayRepeat(candidate)) {
      candidate.stage = 'spent'
      // The leader has refused, and would do so again through any other node.
      if (isWrite && wasCurrent && !concernsOneNode(error)) this.#outcome ??= { error }
    }
  }

  /** The next try, if one is needed, starts a new round without a pause. */
  #countTry(candidate: Candidate): void {
    this.#tries++
    this.#driver.notify({ type: 'stop' })
    candidate.stage = !this.#call.isWrite && this.#mayRepeat(candidate) ? 'open' : 'spent'
  }

  #mayRepeat({ endpoint }: Candidate): boolean {
    return this.#tries < MAX_BALANCED_ATTEMPTS && this.#topology.mayBeBalancer(endpoint)
  }

  /** The most informative error comes from the best node that has responded. */
  #bestError(): BalsaError {
    const failed = this.#candidates.filter(({ error }) => error !== undefined)
    const reached = failed.filter(({ error }) => !(error instanceof UnreachedError))
    const bestRank = Math.min(...reached.map(({ rank }) => rank))
    const errors = reached.filter(({ rank }) => rank === bestRank).map(({ error }) => error)
    const endpoints = this.#topology.configured.join(', ')
    if (endpoints === '') return new UnavailableError('no endpoints specified')
    const silence = `${endpoints}: no response within ${this.#call.timeoutMs} ms`
    return (
      errors.find((error) => !(error instanceof UnavailableError || error instanceof UnknownMethodError)) ??
      errors.find((error) => error instanceof UnavailableError) ??
      // An endpoint that is down may run a newer release, so a missing method does not outrank it.
      (failed.find(({ stage }) => stage !== 'spent') ?? failed[0])?.error ??
      unreachedInTime(silence, this.#runtime.lookupProblem?.())
    )
  }

  /** Shortens a wait, so that the last endpoint still has half of a short timeout. */
  #share(waitMs: number): number {
    return Math.min(waitMs, this.#call.timeoutMs / (2 * this.#candidates.length))
  }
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
