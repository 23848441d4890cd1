import { Durations } from '../clock.ts'
import { GRPC_STATUS, type ErrorCode } from '../errors.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'

/** The methods of `balsa.v1.Kv`. A request on an `Exchange` stream counts like the unary call of the same meaning. */
export const METHODS = Object.freeze([
  ...(['Get', 'GetMany', 'Range', 'Put', 'PutMany', 'Delete', 'CompareAndSwap', 'Transaction'] as const),
  ...(['Compact', 'GrantLease', 'RevokeLease', 'KeepLeaseAlive', 'LeaseTimeToLive'] as const),
  ...(['OpenSession', 'CloseSession', 'Rights', 'ChangeRights'] as const),
])

export type MethodName = (typeof METHODS)[number]

/** The duration of one request in this many goes into the histogram. A power of two. */
export const TIMED_EVERY = 16

const CODES = Object.keys(GRPC_STATUS) as ErrorCode[]

interface FailureCounts {
  notExecuted: number
  unknown: number
}

interface Tally {
  /** In an array, because V8 would allocate a new number for a field with each request. */
  readonly count: Float64Array
  readonly durations: Durations
}

/** Counts the requests of a node by method, and times some of them. */
export class RequestMeter {
  readonly #tallies = Object.fromEntries(
    METHODS.map((method) => [method, { count: new Float64Array(1), durations: new Durations() }]),
  ) as Readonly<Record<MethodName, Tally>>
  /** Every code is here from the start: Prometheus does not see a counter grow that begins with 1. */
  readonly #failures = new Map<ErrorCode, FailureCounts>(
    CODES.map((code) => [code, { notExecuted: 0, unknown: 0 }]),
  )

  /** Counts a request. Returns the histogram for its duration if it is one of those that are timed. */
  count(method: MethodName): Durations | undefined {
    const { count, durations } = this.#tallies[method]
    return (count[0]!++ & (TIMED_EVERY - 1)) === 0 ? durations : undefined
  }

  /** A client was told that its request has failed. */
  failed({ code, notExecuted }: ErrorDetail): void {
    this.#failures.get(code)![notExecuted ? 'notExecuted' : 'unknown']++
  }

  /** The number of requests of all methods. */
  get total(): number {
    return METHODS.reduce((sum, method) => sum + this.countOf(method), 0)
  }

  countOf(method: MethodName): number {
    return this.#tallies[method].count[0]!
  }

  durationsOf(method: MethodName): Durations {
    return this.#tallies[method].durations
  }

  /** The failures by code: those of requests that were not executed, and those with an unknown outcome. */
  get failures(): ReadonlyMap<ErrorCode, Readonly<FailureCounts>> {
    return this.#failures
  }
}
