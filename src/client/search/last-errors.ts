import { BalsaError, diagnosisOf } from '../../common/errors.ts'
import { ERROR_TTL_MS, REFUSAL_GRACE_MS } from './timing.ts'
import type { Topology } from './topology.ts'

/**
 * Why the last attempt at each address has failed, since a node last responded. Each search has its own, because a proxy
 * may refuse one method and allow another.
 */
export class LastErrors {
  readonly #topology: Topology
  readonly #errors = new Map<string, Error | undefined>()
  #refusedSince = 0
  #failedAt = 0

  constructor(topology: Topology) {
    this.#topology = topology
  }

  /** Any error that would recur. It is more informative than other addresses being unreachable. */
  get refusal(): BalsaError | undefined {
    return [...this.#errors.values()].find(isRefusal)
  }

  /** The error that makes further rounds pointless, because every configured address keeps refusing the client. */
  get final(): BalsaError | undefined {
    const graceMs = this.#topology.everConnected ? REFUSAL_GRACE_MS : 0
    return this.#failedAt - this.#refusedSince >= graceMs && this.#all(isRefusal) ? this.refusal : undefined
  }

  /** True if nothing listens at any configured address. */
  get areAllClosed(): boolean {
    return this.#all((error) => diagnosisOf(error) === 'CONNECTION_REFUSED')
  }

  add(address: string, error: Error | undefined, now: number): void {
    if (now - this.#failedAt > ERROR_TTL_MS) this.clear()
    if (this.refusal === undefined) this.#refusedSince = now
    this.#failedAt = now
    this.#errors.set(address, error)
  }

  clear(): void {
    this.#errors.clear()
  }

  #all(matches: (error: Error | undefined) => boolean): boolean {
    return this.#topology.configured.every((address) => matches(this.#errors.get(address)))
  }
}

function isRefusal(error: Error | undefined): error is BalsaError {
  return error instanceof BalsaError && !error.retryable
}
