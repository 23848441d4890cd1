import type { Timer } from '../../common/clock.ts'
import { type BalsaError, InvalidArgumentError, WrongClusterError } from '../../common/errors.ts'
import type { MessageStream, StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { ClusterIds } from '../../wire/types.ts'
import { type WatchRequest, watchRequest, type WatchResponse, watchResponse } from '../../wire/keys/watch.ts'
import { refusesToken } from '../access/credentials.ts'
import { nameError } from '../calls/promise.ts'
import { refusalOf } from '../network/refusals.ts'
import { Backoff } from '../calls/retry.ts'
import type { Runtime } from '../network/runtime.ts'
import { SearchDriver, type SearchOwner } from '../search/driver.ts'
import type { Attempt, Target } from '../search/search.ts'
import { FIRST_RESPONSE_MS, HEAD_START_MS } from '../search/timing.ts'
import type { Outcome } from '../search/topology.ts'
import type { TopologyUpdater } from '../search/updater.ts'

/** A watch request, and the nodes that it can be sent to. */
export interface FeedSource {
  readonly updater: TopologyUpdater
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
interface NodeFeed {
  readonly attempt: Attempt
  readonly stream: MessageStream
  /** The client's token when the stream was opened. */
  readonly token: string
  silenceTimer: Timer
  /** When data last arrived from the node. Undefined until the first does. */
  lastActivityAt?: number
  /** The cluster that the node has reported. */
  cluster?: ClusterIds
}

/**
 * A watch stream to any node. If it breaks or is silent for too long, it resumes on another node where it left off. Of
 * several attempts, the first to get a regular response ends the others.
 */
export class FeedStream implements SearchOwner {
  readonly isPaced = true
  readonly #source: FeedSource
  readonly #events: FeedStreamEvents
  readonly #backoff: Backoff
  readonly #driver: SearchDriver
  readonly #feeds = new Set<NodeFeed>()
  /** `resuming` follows any failure. While it is `streaming`, there is only one feed. */
  #state: 'closed' | 'starting' | 'streaming' | 'resuming' = 'closed'
  /** When the latest attempt at each load balancer began. Its connection must not carry the next one. */
  readonly #triedAt = new Map<string, number>()
  /** The next revision to request. */
  #revision: number
  /** Set from the refusal of a token until the next regular response. */
  #tokenWait: { deadline: number } | undefined

  constructor(source: FeedSource, events: FeedStreamEvents) {
    const { request, runtime, updater } = source
    this.#source = source
    this.#events = events
    this.#revision = request.revision
    this.#backoff = new Backoff(runtime.random)
    this.#driver = new SearchDriver(updater.topology, runtime.clock, this)
  }

  /** Opens the stream. It must be closed when this is called. */
  open(): void {
    this.#state = 'starting'
    this.#triedAt.clear()
    this.#driver.step()
  }

  /** Closes the stream. `open` resumes after the last response. */
  close(): void {
    this.#state = 'closed'
    this.#keepOnly(undefined)
  }

  // ---- the search ----

  /** A node that has responded is only waiting for a rate limit or a password check. */
  isNeeded(): boolean {
    return this.#state !== 'closed' && [...this.#feeds].every((feed) => feed.lastActivityAt === undefined)
  }

  round(): Target[] {
    const { runtime, updater } = this.#source
    return updater.topology.ranked(runtime.random()).map((endpoint) => ({ endpoint }))
  }

  pauseMs(): number {
    return this.#backoff.next()
  }

  /** Each attempt counts against a rate limit. If there may be one, they overlap only where silence is to be expected. */
  headStartMs(endpoint: string): number {
    const { cluster, topology } = this.#source.updater
    const mayBeSilent = topology.mayBeBalancer(endpoint) || cluster.isLearned(endpoint)
    const mayOverlap = topology.hasNoRateLimits || (this.#state === 'resuming' && mayBeSilent)
    return Math.min(mayOverlap ? HEAD_START_MS + (topology.latencyMs ?? 0) : Infinity, FIRST_RESPONSE_MS)
  }

  dial(attempt: Attempt): () => void {
    const { endpoint } = attempt
    const { request, runtime, silenceMs, updater } = this.#source
    const { cluster, topology } = updater
    const isOpen = (): boolean => this.#feeds.has(feed)
    const listener = {
      message: (bytes: Uint8Array) => isOpen() && this.#receive(feed, bytes),
      arriving: () => isOpen() && this.#recordActivity(feed),
      closed: (failure: StreamStatus | undefined) => isOpen() && this.#closed(feed, failure),
    }
    const timeoutMs = Math.min(topology.timeoutMs(endpoint, FIRST_RESPONSE_MS), silenceMs)
    const feed: NodeFeed = {
      attempt,
      stream: runtime.connector.watch(endpoint, listener, this.#triedAt.get(endpoint)),
      token: runtime.renewal?.token ?? '',
      silenceTimer: runtime.clock.after(timeoutMs, () => this.#lost(feed, 'timedOut')),
    }
    this.#feeds.add(feed)
    if (topology.mayBeBalancer(endpoint)) this.#triedAt.set(endpoint, runtime.clock.now())
    feed.stream.send(watchRequest.encode({ ...request, revision: this.#revision, clusterId: cluster.id }))
    feed.stream.end()
    return () => this.#abandon(feed)
  }

  exhausted(): void {
    const { final } = this.#driver.search.errors
    if (final !== undefined) this.#fail(final)
  }

  // ---- responses ----

  #receive(feed: NodeFeed, bytes: Uint8Array): void {
    this.#recordActivity(feed)
    let response: WatchResponse
    try {
      response = watchResponse.decode(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      return this.#lost(feed, 'down')
    }
    if (response.cluster !== undefined) return this.#handleClusterIds(feed, response.cluster)
    // Another node may have the keys of the token's issuer.
    if (response.error?.code === 'UNAVAILABLE') return this.#lost(feed, 'stale')
    if (response.error !== undefined) {
      const error = toError(response.error, { write: false })
      if (refusesToken(error) && this.#requestToken(feed.token)) this.#lost(feed, undefined)
      else this.#fail(nameError(error, 'watch'))
      return
    }
    if (this.#state !== 'streaming') {
      if (feed.cluster !== undefined && !this.#source.updater.cluster.follow(feed.cluster))
        return this.#lost(feed, 'foreign')
      this.#choose(feed)
    }
    this.#revision = this.#events.onResponse(response)
  }

  #choose(feed: NodeFeed): void {
    this.#state = 'streaming'
    this.#keepOnly(feed)
    this.#source.updater.observe(feed.attempt.endpoint, 'responding')
    this.#tokenWait = undefined
    this.#backoff.reset()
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
  #handleClusterIds(feed: NodeFeed, cluster: ClusterIds): void {
    const { updater } = this.#source
    const mismatch = updater.cluster.verify(feed.attempt.endpoint, cluster)
    // The client may have just switched to that cluster, which closes its watches.
    if (!this.#feeds.has(feed)) return
    if (mismatch instanceof WrongClusterError) return this.#fail(mismatch)
    if (mismatch !== undefined) return this.#lost(feed, 'foreign')
    feed.cluster = cluster
    updater.observe(feed.attempt.endpoint, 'responding')
    updater.probe()
  }

  /** Restarts the silence timeout, after which the node is abandoned. A single timer is reused across messages. */
  #recordActivity(feed: NodeFeed): void {
    const isFirst = feed.lastActivityAt === undefined
    feed.lastActivityAt = this.#source.runtime.clock.now()
    if (!isFirst) return
    feed.silenceTimer.cancel()
    this.#checkSilence(feed)
    this.#driver.notify({ type: 'responded', attempt: feed.attempt })
    this.#driver.step()
  }

  #checkSilence(feed: NodeFeed): void {
    const { runtime, silenceMs } = this.#source
    const remainingMs = feed.lastActivityAt! + silenceMs - runtime.clock.now()
    if (remainingMs <= 0) return this.#lost(feed, 'silent')
    feed.silenceTimer = runtime.clock.after(remainingMs, () => this.#checkSilence(feed))
  }

  #closed(feed: NodeFeed, failure: StreamStatus | undefined): void {
    if (failure === undefined) this.#lost(feed, 'stale')
    else if (failure.code === status.INVALID_ARGUMENT)
      this.#fail(new InvalidArgumentError(failure.details, { diagnosis: failure.diagnosis }))
    else this.#lost(feed, 'down', refusalOf(feed.attempt.endpoint, failure))
  }

  #fail(error: BalsaError): void {
    this.close()
    this.#events.failed(error)
  }

  #keepOnly(kept: NodeFeed | undefined): void {
    this.#driver.notify({ type: 'cancel' })
    for (const feed of this.#feeds) if (feed !== kept) this.#abandon(feed)
  }

  #abandon(feed: NodeFeed): void {
    this.#feeds.delete(feed)
    feed.silenceTimer.cancel()
    feed.stream.abort()
  }

  /**
   * Tries another node after a backoff.
   *
   * @param outcome undefined if the node is not to blame
   * @param error set if it would recur
   */
  #lost(feed: NodeFeed, outcome: Outcome | undefined, error?: BalsaError): void {
    const { attempt } = feed
    this.#state = 'resuming'
    this.#abandon(feed)
    if (outcome !== undefined) this.#source.updater.observe(attempt.endpoint, outcome)
    this.#driver.notify({ type: 'failed', attempt, error })
    this.#driver.notify({ type: 'backOff' })
    this.#events.connected(false)
    this.#driver.step()
  }
}
