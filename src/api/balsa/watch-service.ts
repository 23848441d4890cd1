import type { IncomingListener, IncomingStream, StreamHandler } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { WatchOutput } from '../../watch/budget.ts'
import { WATCH_RESPONSE_FORMAT } from '../../watch/events.ts'
import type { OpenWatch, Watches, WatchSink } from '../../watch/watches.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { type ErrorDetail, refusal } from '../../wire/errors/error-detail.ts'
import type { ClusterIds } from '../../wire/types.ts'
import { type WatchRequest, watchRequest, watchResponse } from '../../wire/keys/watch.ts'
import type { CallGuard, CallGuards } from '../../requests/call-guard.ts'
import type { Admission } from '../../requests/admission.ts'
import { internalStatus } from '../../rpc/grpc-errors.ts'
import { type RequestLimits, rangeProblem } from '../../kv/commands/request-limits.ts'
import { sendParts, sizeOf } from '../../rpc/message-framing.ts'
import { unpooled } from '../../common/unpooled.ts'

export interface WatchHandlerDeps {
  readonly watches: Watches
  readonly guards: CallGuards
  readonly limits: RequestLimits
  readonly admission: Admission
  /** Returns the ids of this node's cluster. */
  readonly cluster: () => ClusterIds
}

/** `Kv.Watch`: one stream per watch. Every node serves watches from its local state. */
export function watchHandler(deps: WatchHandlerDeps): StreamHandler {
  return (client) => client.listen(new WatchStream(deps, client))
}

/**
 * Sending to a watch pauses while more than this many bytes are buffered for it. The client's other watches may still
 * be reading, so this is far below the per-client limit.
 */
const MAX_UNSENT_BYTES = 1024 * 1024

class WatchStream implements IncomingListener, WatchSink, WatchOutput {
  readonly isBuffering = false
  readonly backsOff = true
  readonly guard: CallGuard
  sentBytes = 0
  readonly #deps: WatchHandlerDeps
  readonly #client: IncomingStream
  #watch: OpenWatch | undefined
  #hasRequest = false
  #isClosed = false

  constructor(deps: WatchHandlerDeps, client: IncomingStream) {
    this.#deps = deps
    this.#client = client
    this.guard = deps.guards.open(client, 'watch')
  }

  message(bytes: Uint8Array): void {
    if (this.#hasRequest) return this.#refuse('a watch stream accepts only one request')
    this.#hasRequest = true
    try {
      const request = watchRequest.decode(unpooled(bytes))
      const problem = rangeProblem(request, this.#deps.limits)
      if (problem === undefined)
        this.#open(request).catch((error) => this.#client.fail(internalStatus(error)))
      else this.#refuse(problem.message)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#refuse(`malformed request: ${error.message}`)
    }
  }

  async #open(request: WatchRequest): Promise<void> {
    const { admission, watches } = this.#deps
    // Repeating the cluster ids keeps the client from taking this node for dead, and moving to another.
    const keepWaiting = (): boolean => !this.#isClosed && this.#sendClusterIds(request.clusterId)
    const ticket = admission.admit(this.#client, 'read', 0, keepWaiting)
    if (ticket instanceof Promise) {
      keepWaiting()
      await ticket
    }
    if (this.#isClosed || !this.#sendClusterIds(request.clusterId)) return
    const error = watches.refusalOf(this.connection, request)
    if (error === undefined) this.#start(request)
    else {
      sendParts(this.#client, WATCH_RESPONSE_FORMAT.errorMessage(error))
      this.#client.end()
    }
  }

  /** In `#open`, the listener would share a scope with `keepWaiting`, and so keep the request. */
  #start(request: WatchRequest): void {
    this.#watch = this.#deps.watches.open(request, this)
    this.guard.onDecision = () => this.#watch?.recheck()
  }

  /**
   * If the client tracks a cluster id, sends it this node's. Returns false if they differ, in which case the client
   * has been refused.
   */
  #sendClusterIds(expectedId: Uint8Array | undefined): boolean {
    if (expectedId === undefined) return true
    const cluster = this.#deps.cluster()
    const error = clusterMismatch(expectedId, cluster)
    this.#client.send(watchResponse.encode({ revision: 0, events: [], error, cluster }))
    if (error !== undefined) this.#client.end()
    return error === undefined
  }

  left(): void {
    this.#watch?.drained()
  }

  backlogDrained(): void {
    this.#watch?.drained()
  }

  /** The client has half-closed the stream, but is still reading. */
  ended(): void {}

  closed(): void {
    this.#isClosed = true
    this.#watch?.close()
    this.guard.close()
  }

  // ---- sending to the client ----

  get connection(): unknown {
    return this.#client.connection
  }

  get congested(): boolean {
    return this.#client.unsentBytes > MAX_UNSENT_BYTES || this.#client.congested
  }

  get output(): WatchOutput {
    return this
  }

  get unsentBytes(): number {
    return this.#client.unsentBytes
  }

  evict(): void {
    this.closed()
    this.#client.abort()
  }

  send(message: readonly Uint8Array[]): void {
    this.sentBytes += sizeOf(message)
    sendParts(this.#client, message)
  }

  end(): void {
    this.guard.close()
    this.#client.account?.markUnserved()
    this.#client.end()
  }

  #refuse(details: string): void {
    this.closed()
    this.#client.fail({ code: status.INVALID_ARGUMENT, details })
  }
}

/** Returns the error if a client that expects the given cluster cannot watch this one; otherwise undefined. */
function clusterMismatch(
  expectedId: Uint8Array,
  { clusterId, ancestors }: ClusterIds,
): ErrorDetail | undefined {
  const isExpected = (id: Uint8Array): boolean => Buffer.compare(id, expectedId) === 0
  if (expectedId.length === 0 || isExpected(clusterId)) return undefined
  return ancestors.some(isExpected)
    ? refusal('RESTORED', 'the cluster was restored: read the current state again and watch from there')
    : refusal('WRONG_CLUSTER', 'this node belongs to a different cluster: check the endpoints')
}
