import type { Clock } from '../../../clock.ts'
import type { EtcdStream } from '../calls.ts'
import { methodsOf } from '../messages.ts'
import type { EtcdServices } from '../services.ts'
import { type OutgoingMessage, sizeOf } from '../../../rpc/message-framing.ts'
import { status } from '../../../rpc/status.ts'
import type { UnaryHandler } from '../../../rpc/unary-call.ts'
import type { HistogramMetric, NumberMetric } from '../../../telemetry/metrics.ts'
import { onCallEnd, onStreamEnd } from '../call-ends.ts'

/** Go's names for the gRPC status codes, in numeric order. */
const CODE_NAMES = Object.freeze([
  ...['OK', 'Canceled', 'Unknown', 'InvalidArgument', 'DeadlineExceeded', 'NotFound', 'AlreadyExists'],
  ...['PermissionDenied', 'ResourceExhausted', 'FailedPrecondition', 'Aborted', 'OutOfRange'],
  ...['Unimplemented', 'Internal', 'Unavailable', 'DataLoss', 'Unauthenticated'],
])

/** etcd's buckets, in milliseconds. */
const CALL_BOUNDS_MS = Object.freeze([5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000])

/** These wait by design, so their duration would raise the alert for slow requests. */
const UNTIMED = new Set(['Lock', 'Campaign'])

const WRITES = new Set(['Put', 'DeleteRange', 'Txn', 'Compact', 'LeaseGrant', 'LeaseRevoke'])

/** The statuses of a write that Raft did not complete, as opposed to one that was rejected. */
const INCOMPLETE = [status.CANCELLED, status.DEADLINE_EXCEEDED, status.UNAVAILABLE]

const LABELS = Object.freeze(['grpc_service', 'grpc_method', 'grpc_type'])

/** A histogram of durations with the given upper bounds, in milliseconds. */
export class Buckets {
  /** The extra last bucket holds durations above all bounds. */
  readonly counts: Float64Array
  sumMs = 0
  readonly #boundsMs: readonly number[]

  constructor(boundsMs: readonly number[]) {
    this.#boundsMs = boundsMs
    this.counts = new Float64Array(boundsMs.length + 1)
  }

  add(milliseconds: number, times = 1): void {
    let i = 0
    while (i < this.#boundsMs.length && milliseconds > this.#boundsMs[i]!) i++
    this.counts[i]! += times
    this.sumMs += milliseconds * times
  }
}

interface MethodTally {
  readonly labels: readonly [service: string, method: string, type: string]
  started: number
  /** By status code. */
  readonly handled: number[]
  readonly durations: Buckets | undefined
}

/**
 * Counts calls to the etcd API by etcd's method and status. The request observer knows neither: it sees Balsa's
 * requests, of which a call makes any number.
 */
export class EtcdCallMeter {
  readonly #clock: Clock
  readonly #methods: MethodTally[] = []
  #receivedBytes = 0
  #sentBytes = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns the same services, with handlers that count their calls. */
  measure(services: EtcdServices): EtcdServices {
    const tallyOf = (path: string): MethodTally => {
      const [, service, name] = path.split('/') as [string, string, string]
      const { requestStream, responseStream } = methodsOf(services.protos, service)[name]!
      const type = requestStream ? 'bidi_stream' : responseStream ? 'server_stream' : 'unary'
      const durations = type === 'unary' && !UNTIMED.has(name) ? new Buckets(CALL_BOUNDS_MS) : undefined
      const labels = [service, name, type] as const
      const tally = { labels, started: 0, handled: CODE_NAMES.map(() => 0), durations }
      this.#methods.push(tally)
      return tally
    }
    return {
      ...services,
      unary: new Map([...services.unary].map(([path, run]) => [path, this.#unary(tallyOf(path), run)])),
      streams: new Map([...services.streams].map(([path, run]) => [path, this.#stream(tallyOf(path), run)])),
    }
  }

  get metrics(): readonly (NumberMetric | HistogramMetric)[] {
    const methods = this.#methods
    return [
      {
        name: 'grpc_server_started_total',
        type: 'counter',
        labels: LABELS,
        help: 'Calls to the etcd API that have started',
        read: () => methods.map(({ started, labels }) => [started, ...labels] as const),
      },
      {
        name: 'grpc_server_handled_total',
        type: 'counter',
        labels: [...LABELS, 'grpc_code'],
        help: 'Calls to the etcd API that have ended',
        read: () =>
          methods.flatMap(({ handled, labels }) =>
            handled.map((count, code) => [count, ...labels, CODE_NAMES[code]!] as const),
          ),
      },
      {
        name: 'grpc_server_handling_seconds',
        type: 'histogram',
        labels: LABELS,
        boundsMs: CALL_BOUNDS_MS,
        help: 'Server-side time of unary calls to the etcd API, except Lock and Campaign',
        read: () =>
          methods.flatMap(({ durations, labels }) => (durations ? [[durations, ...labels] as const] : [])),
      },
      {
        name: 'etcd_server_proposals_failed_total',
        type: 'counter',
        help: 'Writes through the etcd API that found no leader, timed out or were canceled',
        read: () =>
          methods
            .filter(({ labels: [, name] }) => WRITES.has(name))
            .flatMap(({ handled }) => INCOMPLETE.map((code) => handled[code]!))
            .reduce((sum, count) => sum + count, 0),
      },
      {
        name: 'etcd_network_client_grpc_received_bytes_total',
        type: 'counter',
        help: 'Bytes of messages received through the etcd API',
        read: () => this.#receivedBytes,
      },
      {
        name: 'etcd_network_client_grpc_sent_bytes_total',
        type: 'counter',
        help: 'Bytes of messages sent through the etcd API',
        read: () => this.#sentBytes,
      },
    ]
  }

  /** Returns a function that ends the call. Only its first invocation counts. */
  #start(tally: MethodTally): (code: number) => void {
    const startedAt = this.#clock.now()
    let hasEnded = false
    tally.started++
    return (code) => {
      if (hasEnded) return
      hasEnded = true
      tally.handled[code]!++
      tally.durations?.add(this.#clock.now() - startedAt)
    }
  }

  #unary(tally: MethodTally, handle: UnaryHandler): UnaryHandler {
    return (call) => {
      onCallEnd(call, this.#start(tally))
      const respond = call.respond.bind(call)
      const respondInSlices = call.respondInSlices?.bind(call)
      this.#receivedBytes += call.request.length
      call.respond = (response, trailers) => {
        this.#sentBytes += sizeOf(response)
        respond(response, trailers)
      }
      if (respondInSlices !== undefined)
        call.respondInSlices = (length) => {
          const body = respondInSlices(length)
          return {
            write: (bytes) => {
              this.#sentBytes += bytes.length
              return body.write(bytes)
            },
            end: () => body.end(),
          }
        }
      handle(call)
    }
  }

  #stream(tally: MethodTally, handle: (stream: EtcdStream) => void): (stream: EtcdStream) => void {
    return (stream) => {
      onStreamEnd(stream, this.#start(tally))
      const [send, listen] = [stream.send.bind(stream), stream.listen.bind(stream)]
      stream.send = (message: OutgoingMessage) => {
        this.#sentBytes += sizeOf(message)
        send(message)
      }
      stream.listen = (listener) => {
        const message = listener.message.bind(listener)
        listener.message = (bytes) => {
          this.#receivedBytes += bytes.length
          message(bytes)
        }
        listen(listener)
      }
      handle(stream)
    }
  }
}
