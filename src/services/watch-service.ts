import { rangeProblem, type RequestLimits } from '../replica/store.ts'
import type { IncomingListener, IncomingStream, StreamHandler } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import { ENCODED_NEWS } from '../watch/events.ts'
import type { OpenWatch, Watches, WatchSink } from '../watch/watches.ts'
import { WireError } from '../wire/protobuf.ts'
import { type ErrorDetail, refusal } from '../wire/error-detail.ts'
import type { ClusterIds } from '../wire/types.ts'
import { type WatchRequest, watchRequest, watchResponse } from '../wire/watch.ts'
import type { Callers } from './callers.ts'

export interface WatchHandlerParts {
  readonly watches: Watches
  readonly callers: Pick<Callers, 'userOf' | 'expiryOf'>
  readonly limits: RequestLimits
  /** Returns the ids of this node's cluster. */
  readonly cluster: () => ClusterIds
}

/** `Kv.Watch`: one stream per watch. Every node serves watches from its local state. */
export function watchHandler(parts: WatchHandlerParts): StreamHandler {
  return (client) => client.hear(new WatchStream(parts, client))
}

/**
 * Sending to a watch pauses while more than this many bytes are buffered for it. The client's other watches may still
 * be reading, so this is far below the per-client limit.
 */
const MOST_UNSENT_BYTES = 1024 * 1024

class WatchStream implements IncomingListener, WatchSink {
  readonly #parts: WatchHandlerParts
  readonly #client: IncomingStream
  #watch: OpenWatch | undefined
  #hasAsked = false
  #isClosed = false
  /** When the client's token expires, in milliseconds since the Unix epoch. */
  #expiresAtMs = Infinity
  user: string | undefined

  constructor(parts: WatchHandlerParts, client: IncomingStream) {
    this.#parts = parts
    this.#client = client
  }

  message(bytes: Uint8Array): void {
    if (this.#hasAsked) return this.#refuse('a watch stream accepts only one request')
    this.#hasAsked = true
    try {
      const request = watchRequest.decode(bytes)
      const problem = rangeProblem(request, this.#parts.limits)
      if (problem === undefined) void this.#open(request)
      else this.#refuse(problem.message)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#refuse(`malformed request: ${error.message}`)
    }
  }

  async #open(request: WatchRequest): Promise<void> {
    const { callers, watches } = this.#parts
    const user = callers.userOf(this.#client)
    this.user = user instanceof Promise ? await user : user
    this.#expiresAtMs = callers.expiryOf(this.#client)
    if (this.#isClosed || !this.#introduce(request.clusterId)) return
    const error = watches.refusalOf(this.connection, request)
    if (error === undefined) this.#watch = watches.open(request, this)
    else {
      this.#client.send(ENCODED_NEWS.farewell(error))
      this.#client.end()
    }
  }

  /**
   * If the client tracks a cluster id, sends it this node's. Returns false if they differ, in which case the client
   * has been refused.
   */
  #introduce(followed: Uint8Array | undefined): boolean {
    if (followed === undefined) return true
    const cluster = this.#parts.cluster()
    const error = refusalFor(followed, cluster)
    this.#client.send(watchResponse.encode({ revision: 0, events: [], error, cluster }))
    if (error !== undefined) this.#client.end()
    return error === undefined
  }

  left(): void {
    this.#watch?.drained()
  }

  relieved(): void {
    this.#watch?.drained()
  }

  /** The client has half-closed the stream, but is still reading. */
  ended(): void {}

  closed(): void {
    this.#isClosed = true
    this.#watch?.close()
  }

  // ---- sending to the client ----

  get connection(): unknown {
    return this.#client.connection
  }

  get congested(): boolean {
    return this.#client.unsentBytes > MOST_UNSENT_BYTES || this.#client.congested
  }

  send(message: Uint8Array): void {
    const isOver = this.#expiresAtMs !== Infinity && Date.now() >= this.#expiresAtMs
    // The client reconnects and then gets a token-expired error.
    if (isOver) this.#client.end()
    else this.#client.send(message)
  }

  end(): void {
    this.#client.end()
  }

  #refuse(details: string): void {
    this.closed()
    this.#client.fail({ code: status.INVALID_ARGUMENT, details })
  }
}

/** Returns the error if a client that expects the given cluster cannot watch this one; otherwise undefined. */
function refusalFor(followed: Uint8Array, { clusterId, ancestors }: ClusterIds): ErrorDetail | undefined {
  const isFollowed = (id: Uint8Array): boolean => Buffer.compare(id, followed) === 0
  if (followed.length === 0 || isFollowed(clusterId)) return undefined
  return ancestors.some(isFollowed)
    ? refusal('RESTORED', 'the cluster was restored: read the current state again and watch from there')
    : refusal('WRONG_CLUSTER', 'this node belongs to a different cluster: check the endpoints')
}
