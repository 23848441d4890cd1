import { type Clock, waitAtMost } from '../../common/clock.ts'
import {
  InvalidArgumentError,
  PermissionDeniedError,
  UnauthenticatedError,
  UnavailableError,
} from '../../common/errors.ts'
import type { StatusResponse } from '../../wire/admin/cluster.ts'
import { anyOf } from '../calls/abort-signals.ts'
import type { Connector } from '../network/runtime.ts'
import { SearchDriver } from '../search/driver.ts'
import { type Attempt, MAX_BALANCED_ATTEMPTS } from '../search/search.ts'
import type { Topology } from '../search/topology.ts'

export interface Probe {
  readonly endpoint: string
  readonly response: StatusResponse | ProbeFailure
}

/** Why there is no status: the node is unreachable, or it or a proxy in front of it refused the request. */
type ProbeFailure = UnavailableError | Refusal
type Refusal = InvalidArgumentError | UnauthenticatedError | PermissionDeniedError

/** The requests behind one status of a cluster. */
export class StatusProbes {
  readonly #connector: Pick<Connector, 'status'>
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #closed = new AbortController()
  readonly #signal: AbortSignal | undefined
  readonly #direct = new Map<string, Promise<Probe>>()
  #hasSurvey = false

  constructor(connector: Pick<Connector, 'status'>, clock: Clock, timeoutMs: number, signal?: AbortSignal) {
    this.#connector = connector
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#signal = signal
  }

  /**
   * Queries an endpoint about all members. A load balancer may pick a node that is down or cut off, so it is dialed
   * again until some node that knows a leader has responded.
   */
  survey(endpoint: string, topology: Topology): Promise<Probe> {
    let deadline = Infinity
    let attemptsLeft = topology.mayBeBalancer(endpoint) ? MAX_BALANCED_ATTEMPTS : 1
    const intervalMs = this.#timeoutMs / (attemptsLeft + 1)
    const probes: Probe[] = []
    return new Promise((resolve, reject) => {
      const settle = (attempt: Attempt, probe: Probe): void => {
        const { response } = probe
        probes.push(probe)
        if (knowsLeader(response)) resolve(probe)
        if (isFailure(response) && !(response instanceof UnavailableError)) attemptsLeft = 0
        driver.notify({ type: 'failed', attempt })
        if (driver.search.pending.length > 0) return
        driver.notify({ type: 'stop' })
        driver.step()
        if (driver.search.pending.length === 0)
          resolve(probes.find((it) => !isFailure(it.response)) ?? probes[0]!)
      }
      const driver = new SearchDriver(topology, this.#clock, {
        isNeeded: (now) =>
          attemptsLeft > 0 && now < deadline && !this.#hasSurvey && !this.#closed.signal.aborted,
        round: () => [{ endpoint }],
        headStartMs: () => intervalMs,
        pauseMs: () => intervalMs,
        dial: (attempt) => {
          deadline = Math.min(deadline, attempt.startedAt + this.#timeoutMs)
          const leftMs = Math.max(1, Math.round(deadline - attempt.startedAt))
          attemptsLeft--
          this.#query(endpoint, leftMs, Math.ceil(leftMs / 2)).then((probe) => settle(attempt, probe), reject)
          return () => {}
        },
      })
      driver.step()
    })
  }

  /** Starts to query the nodes at these addresses about themselves, each only once. */
  start(addresses: readonly string[]): void {
    for (const address of addresses) {
      if (this.#direct.has(address)) continue
      const probe = this.#query(address, this.#timeoutMs)
      // It may never be collected.
      probe.catch(() => {})
      this.#direct.set(address, probe)
    }
  }

  /** Like `start`, and returns the results. With `waitMs`, omits those that take longer. */
  async collect(addresses: readonly string[], waitMs?: number): Promise<Probe[]> {
    this.start(addresses)
    const probes = new Map<string, Probe>()
    const stored = addresses.map(async (address) => probes.set(address, await this.#direct.get(address)!))
    const done = Promise.all(stored).then(() => {})
    await (waitMs === undefined ? done : waitAtMost(this.#clock, waitMs, done))
    return addresses.flatMap((address) => probes.get(address) ?? [])
  }

  /** Cancels the requests that are still open. */
  close(): void {
    this.#closed.abort()
  }

  async #query(endpoint: string, timeoutMs: number, surveyMs?: number): Promise<Probe> {
    // Each request has its own signal, because Node warns of a leak above ten listeners.
    const signal = anyOf(this.#signal ?? new AbortController().signal, this.#closed.signal)
    try {
      const response = await this.#connector.status(endpoint, timeoutMs, signal, surveyMs)
      this.#hasSurvey ||= surveyMs !== undefined && knowsLeader(response)
      return { endpoint, response }
    } catch (error) {
      if (!isFailure(error)) throw error
      return { endpoint, response: error }
    }
  }
}

function knowsLeader(response: Probe['response']): boolean {
  return !isFailure(response) && response.leader !== ''
}

export function isFailure(response: unknown): response is ProbeFailure {
  return (
    response instanceof UnavailableError || response instanceof InvalidArgumentError || isAuthError(response)
  )
}

export function isAuthError(response: unknown): response is Refusal {
  return response instanceof UnauthenticatedError || response instanceof PermissionDeniedError
}
