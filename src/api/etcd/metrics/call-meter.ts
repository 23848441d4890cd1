import type { Clock } from '../../../common/clock.ts'
import { methodsOf, loadEtcdProtos } from '../messages.ts'
import { status } from '../../../rpc/status.ts'
import type { HistogramMetric, NumberMetric } from '../../../telemetry/metrics.ts'
import type { CallObserver } from '../../../requests/interceptors.ts'
import type { CountedCall } from '../../../rpc/counted-call.ts'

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
  readonly #methods = new Map<string, MethodTally>()
  /** A stream may stay open for days, so its bytes must show before it ends. */
  readonly #openStreams = new Set<CountedCall>()
  /** The bytes of the calls that have ended. */
  #receivedBytes = 0
  #sentBytes = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  readonly observer: CallObserver = (api, path) => {
    if (api === 'balsa') return undefined
    const tally = this.#methods.get(path) ?? newTally(path)
    this.#methods.set(path, tally)
    const isStream = tally.labels[2] !== 'unary'
    return (call) => {
      const startedAt = this.#clock.now()
      tally.started++
      if (isStream) this.#openStreams.add(call)
      call.onEnd((code) => {
        if (isStream) this.#openStreams.delete(call)
        tally.handled[code]!++
        tally.durations?.add(this.#clock.now() - startedAt)
        this.#receivedBytes += call.receivedBytes
        this.#sentBytes += call.sentBytes
      })
    }
  }

  get metrics(): readonly (NumberMetric | HistogramMetric)[] {
    const methods = [...this.#methods.values()]
    const open = (bytes: 'receivedBytes' | 'sentBytes'): number =>
      [...this.#openStreams].reduce((sum, stream) => sum + stream[bytes], 0)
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
        read: () => this.#receivedBytes + open('receivedBytes'),
      },
      {
        name: 'etcd_network_client_grpc_sent_bytes_total',
        type: 'counter',
        help: 'Bytes of messages sent through the etcd API',
        read: () => this.#sentBytes + open('sentBytes'),
      },
    ]
  }
}

function newTally(path: string): MethodTally {
  const [, service, name] = path.split('/') as [string, string, string]
  const { requestStream, responseStream } = methodsOf(loadEtcdProtos(), service)[name]!
  const type = requestStream ? 'bidi_stream' : responseStream ? 'server_stream' : 'unary'
  const durations = type === 'unary' && !UNTIMED.has(name) ? new Buckets(CALL_BOUNDS_MS) : undefined
  return { labels: [service, name, type], started: 0, handled: CODE_NAMES.map(() => 0), durations }
}
