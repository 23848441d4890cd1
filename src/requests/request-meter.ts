import { DurationHistogram } from '../common/clock.ts'
import { GRPC_STATUS, type ErrorCode } from '../common/errors.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import { COMMANDS } from '../wire/commands/table.ts'

/** The methods of `balsa.v1.Kv`. A request on an `Exchange` stream is counted as the equivalent unary call. */
export const METHODS = Object.freeze([
  ...(['Get', 'GetMany', 'Range'] as const),
  ...Object.values(COMMANDS).map(({ method }) => method),
  ...(['KeepLeaseAlive', 'LeaseTimeToLive', 'OpenSession', 'CloseSession', 'Rights', 'Times'] as const),
])

export type MethodName = (typeof METHODS)[number]

/** One in this many requests is timed for the histogram. Must be a power of two. */
export const TIMED_EVERY = 16

const CODES = Object.keys(GRPC_STATUS) as ErrorCode[]

interface FailureCounts {
  notExecuted: number
  unknown: number
}

interface Tally {
  /** Stored in a typed array, because V8 would otherwise allocate a new heap number on every request. */
  readonly count: Float64Array
  readonly durations: DurationHistogram
}

/** Counts a node's requests by method, and times a sample of them. */
export class RequestMeter {
  /** The number of times that a write was sent again, after the log had shown that it was lost. */
  resentWrites = 0
  readonly #tallies = Object.fromEntries(
    METHODS.map((method) => [method, { count: new Float64Array(1), durations: new DurationHistogram() }]),
  ) as Readonly<Record<MethodName, Tally>>
  /** Every code is initialized up front, because Prometheus misses the first increase of a counter that starts at 1. */
  readonly #failures = new Map<ErrorCode, FailureCounts>(
    CODES.map((code) => [code, { notExecuted: 0, unknown: 0 }]),
  )

  /** Counts a request. Returns the histogram for its duration if it is sampled. */
  count(method: MethodName): DurationHistogram | undefined {
    const { count, durations } = this.#tallies[method]
    return (count[0]!++ & (TIMED_EVERY - 1)) === 0 ? durations : undefined
  }

  /** Counts a failure that was reported to a client. */
  failed({ code, notExecuted }: ErrorDetail): void {
    this.#failures.get(code)![notExecuted ? 'notExecuted' : 'unknown']++
  }

  countOf(method: MethodName): number {
    return this.#tallies[method].count[0]!
  }

  durationsOf(method: MethodName): DurationHistogram {
    return this.#tallies[method].durations
  }

  /** Failure counts by code, split into requests that were not executed and those with an unknown outcome. */
  get failures(): ReadonlyMap<ErrorCode, Readonly<FailureCounts>> {
    return this.#failures
  }
}
