import type { Timer } from '../../common/clock.ts'
import { type BalsaError, InvalidArgumentError, WrongClusterError } from '../../common/errors.ts'
import type { MessageStream, StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { ClusterIds } from '../../wire/types.ts'
import { type WatchRequest, watchRequest, type WatchResponse, watchResponse } from '../../wire/keys/watch.ts'
import { refusesToken } from '../access/credentials.ts'
import { type Addresses, HEAD_START_MS } from '../dispatch/addresses.ts'
import type { FollowedCluster } from '../dispatch/followed-cluster.ts'
import { nameError } from '../calls/promise.ts'
import { refusalOf, Refusals } from '../network/refusals.ts'
import { Backoff } from '../calls/retry.ts'
import type { Runtime } from '../network/runtime.ts'

/**
 * A working node responds to a new stream immediately, or within two seconds under a rate limit. The wait doubles with
 * each round, in case all nodes are busy.
 */
const FIRST_RESPONSE_MS = 2500

/** A watch request, and the nodes that it can be sent to. */
export interface FeedSource {
  readonly cluster: FollowedCluster
  readonly addresses: Addresses
  readonly runtime: Runtime
  readonly request: WatchRequest
  /** Switch to another node after this many milliseconds of silence. */
  readonly silenceMs: number
  /** The time for which a refused watch waits for a new token, if the login has a source. */
  readonly tokenWaitMs: number
}

interface FeedStreamEvents {
  /** Handles a response. Returns the revision from which the next stream would resume. */
  onResponse(response: WatchResponse): number
  /** Reports whether the stream is connected. */
  connected(isUp: boolean): void
  /** The watch cannot continue on any node. */
  failed(error: BalsaError): void
}

/** A stream to one node. */
interface Attempt {
  readonly endpoint: string
  readonly stream: MessageStream
  readonly openedAt: number
  /** The client's token when the stream was opened. */
  readonly token: string
  silenceTimer: Timer
  /** When data last arrived from the node. Undefined until the first does. */
  lastActivityAt?: number
  /** The cluster that the node has reported. */
  cluster?: ClusterIds
}

/**
 * A watch stream to any node. If it breaks or is silent for too long, it resumes on another node where it left off.
 *
 * Addresses are tried one at a time, because each attempt counts against the client's limits. Attempts overlap only
 * where silence is to be expected: at a load balancer that has already failed once, and at a discovered address. The
 * first to get a regular response ends the others.
 */
export class FeedStream {
  readonly #source: FeedSource
  readonly #events: FeedStreamEvents
  readonly #backoff: Backoff
  readonly #refusals: Refusals
  readonly #attempts = new Set<Attempt>()
  /** The attempt that delivers the changes. While it is set, there is no other. */
  #current: Attempt | undefined
  /**
   * The index of the configured address at which the next round starts. Initially random, to spread watches across
   * all nodes.
   */
  #startIndex: number
  #lastChosen: string | undefined
  /** The number of addresses tried or skipped since the last response. */
  #turns = 0
  /** The addresses that have failed in this round. */
  readonly #failed = new Set<string>()
  #rounds = 0
  /** Starts the next attempt. */
  #retryTimer: Timer | undefined
  /** When the latest attempt at each load balancer began. Its connection must not carry the next one. */
  readonly #triedAt = new Map<string, number>()
  /** The next revision to request. */
  #revision: number
  /** Set from the refusal of a token until the next regular response. */
  #tokenWait: { deadline: number } | undefined

  constructor(source: FeedSource, events: FeedStreamEvents) {
    const { addresses, runtime, request } = source
    this.#source = source
    this.#events = events
    this.#revision = request.revision
    this.#backoff = new Backoff(runtime.random)
    this.#refusals = new Refusals(addresses, runtime.clock)
    this.#startIndex = Math.floor(runtime.random() * addresses.configured.length)
  }

  /** Opens the stream. It must be closed when this is called. */
  open(): void {
    this.#triedAt.clear()
    this.#dial(this.#nextEndpoint())
  }

  /** Closes the stream. `open` resumes after the last response. */
  close(): void {
    this.#cancelRetry()
    for (const attempt of this.#attempts) this.#abandon(attempt)
  }

  #retry(): void {
    const { addresses, runtime } = this.#source
    const attempts = [...this.#attempts]
    // A node that has responded is only waiting for a rate limit or a password check.
    if (attempts.some(({ lastActivityAt }) => lastActivityAt !== undefined)) return
    for (const { endpoint, openedAt } of attempts)
      if (runtime.clock.now() - openedAt >= HEAD_START_MS) addresses.recordAttempt(endpoint, false)
    for (let left = addresses.configured.length + addresses.discovered.length; left > 0; left--) {
      const endpoint = this.#nextEndpoint()
      const pending = attempts.filter((each) => each.endpoint === endpoint).map(({ openedAt }) => openedAt)
      if (runtime.clock.now() < addresses.nextAttemptAt(endpoint, pending)) continue
      this.#dial(endpoint)
      if (addresses.configured.includes(endpoint) && !addresses.mayBeBalancer(endpoint)) return
      if (!addresses.seemsUnreachable(endpoint)) break
    }
    this.#retryAfter(HEAD_START_MS)
  }

  #retryAfter(delayMs: number): void {
    this.#cancelRetry()
    this.#retryTimer = this.#source.runtime.clock.after(delayMs, () => {
      this.#retryTimer = undefined
      this.#retry()
    })
  }

  #cancelRetry(): void {
    this.#retryTimer?.cancel()
    this.#retryTimer = undefined
  }

  #nextEndpoint(): string {
    const { addresses } = this.#source
    const { configured, discovered } = addresses
    const start = this.#startIndex % configured.length
    const order = [...configured.slice(start), ...configured.slice(0, start), ...discovered]
    // A slow node still accepts the watch that it has just ended.
    const comesLast = (each: string): boolean => each === this.#lastChosen && !addresses.mayBeBalancer(each)
    order.sort((a, b) => Number(comesLast(a)) - Number(comesLast(b)))
    return order[this.#turns++ % order.length]!
  }

  #dial(endpoint: string): void {
    const { addresses, cluster, runtime, request, silenceMs } = this.#source
    const { clock, connector } = runtime
    const isOpen = (): boolean => this.#attempts.has(attempt)
    const listener = {
      message: (bytes: Uint8Array) => isOpen() && this.#receive(attempt, bytes),
      arriving: () => isOpen() && this.#recordActivity(attempt),
      closed: (failure: StreamStatus | undefined) => isOpen() && this.#closed(attempt, failure),
    }
    const firstResponseMs = Math.min(FIRST_RESPONSE_MS * 2 ** this.#rounds, silenceMs)
    const attempt: Attempt = {
      endpoint,
      stream: connector.watch(endpoint, listener, this.#triedAt.get(endpoint)),
      openedAt: clock.now(),
      token: runtime.renewal?.token ?? '',
      silenceTimer: clock.after(firstResponseMs, () => this.#lost(attempt)),
    }
    this.#attempts.add(attempt)
    if (addresses.mayBeBalancer(endpoint)) this.#triedAt.set(endpoint, attempt.openedAt)
    attempt.stream.send(watchRequest.encode({ ...request, revision: this.#revision, clusterId: cluster.id }))
    attempt.stream.end()
  }

  #receive(attempt: Attempt, bytes: Uint8Array): void {
    this.#recordActivity(attempt)
    let response: WatchResponse
    try {
      response = watchResponse.decode(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      return this.#lost(attempt)
    }
    if (response.cluster !== undefined) return this.#handleClusterIds(attempt, response.cluster)
    // Another node may have the keys of the token's issuer.
    if (response.error?.code === 'UNAVAILABLE') return this.#lost(attempt)
    if (response.error !== undefined) {
      const error = toError(response.error, { write: false })
      if (refusesToken(error) && this.#requestToken(attempt.token)) this.#lost(attempt)
      else this.#fail(nameError(error, 'watch'))
      return
    }
    if (attempt !== this.#current) {
      if (attempt.cluster !== undefined && !this.#source.cluster.follow(attempt.cluster))
        return this.#lost(attempt)
      this.#choose(attempt)
    }
    this.#revision = this.#events.onResponse(response)
  }

  #choose(attempt: Attempt): void {
    this.#current = attempt
    this.#lastChosen = attempt.endpoint
    this.#cancelRetry()
    for (const other of this.#attempts) if (other !== attempt) this.#abandon(other)
    const { addresses } = this.#source
    addresses.recordAttempt(attempt.endpoint, true)
    this.#tokenWait = undefined
    this.#refusals.end()
    this.#backoff.reset()
    this.#startIndex = addresses.configured.indexOf(attempt.endpoint) + 1
    this.#turns = 0
    this.#rounds = 0
    this.#failed.clear()
    this.#events.connected(true)
  }

  /**
   * Asks the source for a new token. Returns false if there is no source, or the wait is over. Meanwhile, even the same
   * token is tried again, because a node that is behind may refuse a new one.
   */
  #requestToken(refused: string): boolean {
    const { runtime, tokenWaitMs } = this.#source
    const { renewal, clock } = runtime
    const wait = (this.#tokenWait ??= { deadline: Infinity })
    if (renewal === undefined || clock.now() >= wait.deadline) return false
    void renewal.refresh(refused).then(() => {
      wait.deadline = Math.min(wait.deadline, clock.now() + tokenWaitMs)
    })
    return true
  }

  /** Handles the node's cluster ids, which it sends before anything else. */
  #handleClusterIds(attempt: Attempt, cluster: ClusterIds): void {
    const mismatch = this.#source.cluster.verify(attempt.endpoint, cluster)
    // The client may have just switched to that cluster, which closes its watches.
    if (!this.#attempts.has(attempt)) return
    if (mismatch === undefined) attempt.cluster = cluster
    else if (mismatch instanceof WrongClusterError) this.#fail(mismatch)
    else this.#lost(attempt)
  }

  /** Restarts the silence timeout, after which the node is abandoned. A single timer is reused across messages. */
  #recordActivity(attempt: Attempt): void {
    const isFirst = attempt.lastActivityAt === undefined
    attempt.lastActivityAt = this.#source.runtime.clock.now()
    if (!isFirst) return
    attempt.silenceTimer.cancel()
    this.#checkSilence(attempt)
  }

  #checkSilence(attempt: Attempt): void {
    const { runtime, silenceMs } = this.#source
    const remainingMs = attempt.lastActivityAt! + silenceMs - runtime.clock.now()
    if (remainingMs <= 0) return this.#lost(attempt)
    attempt.silenceTimer = runtime.clock.after(remainingMs, () => this.#checkSilence(attempt))
  }

  #closed(attempt: Attempt, failure: StreamStatus | undefined): void {
    if (failure?.code === status.INVALID_ARGUMENT)
      this.#fail(new InvalidArgumentError(failure.details, { diagnosis: failure.diagnosis }))
    else this.#lost(attempt, failure && refusalOf(attempt.endpoint, failure))
  }

  #fail(error: BalsaError): void {
    this.close()
    this.#events.failed(error)
  }

  #abandon(attempt: Attempt): void {
    this.#attempts.delete(attempt)
    attempt.silenceTimer.cancel()
    attempt.stream.abort()
    if (attempt === this.#current) this.#current = undefined
  }

  /**
   * Tries another node after a backoff, unless all of them refuse.
   *
   * @param refusal the error, if this node refused
   */
  #lost(attempt: Attempt, refusal?: BalsaError): void {
    const { addresses } = this.#source
    const { endpoint } = attempt
    const wasAwaited = !addresses.seemsUnreachable(endpoint)
    if (attempt !== this.#current) this.#failed.add(endpoint)
    this.#abandon(attempt)
    addresses.recordAttempt(endpoint, attempt.cluster !== undefined)
    this.#refusals.add(endpoint, refusal)
    if ([...addresses.configured, ...addresses.discovered].every((each) => this.#failed.has(each))) {
      this.#rounds++
      this.#failed.clear()
      const { final } = this.#refusals
      if (final !== undefined) return this.#fail(final)
    }
    if (wasAwaited || this.#retryTimer === undefined) this.#retryAfter(this.#backoff.next())
    this.#events.connected(false)
  }
}
