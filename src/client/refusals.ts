import type { Clock } from '../clock.ts'
import { BalsaError, InvalidArgumentError, PermissionDeniedError, UnauthenticatedError } from '../errors.ts'
import type { StreamStatus } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import type { Addresses } from './dispatch/endpoints.ts'

/**
 * The error of a call or stream that would end in the same way again: a proxy refuses it, or no node is there at all. Undefined if another
 * try may succeed.
 */
export function refusalOf(endpoint: string, { code, details }: StreamStatus): BalsaError | undefined {
  switch (code) {
    case status.UNAUTHENTICATED:
      return new UnauthenticatedError(`${endpoint}: ${details}`)
    case status.PERMISSION_DENIED:
      return new PermissionDeniedError(`${endpoint}: ${details}`)
    case status.UNIMPLEMENTED:
      return new InvalidArgumentError(`${endpoint} is not a Balsa client endpoint: ${details}`)
    default:
      return undefined
  }
}

/**
 * Once a node has answered this client, refusals count only after this time, in milliseconds. A proxy that starts anew may answer for a
 * moment as if it knew no node.
 */
const PATIENCE_MS = 10_000

/** After a time without attempts, in milliseconds, nobody knows whether the refusals went on. A silent node is given up earlier. */
const IDLE_MS = 60_000

/** Tells when it is pointless to try again, because all addresses that the program was given refuse. */
export class Refusals {
  readonly #addresses: Addresses
  readonly #clock: Clock
  /** The addresses that refused when last tried. */
  readonly #refusals = new Map<string, BalsaError>()
  #since = 0
  #triedAt = 0

  constructor(addresses: Addresses, clock: Clock) {
    this.#addresses = addresses
    this.#clock = clock
  }

  /** One of the refusals. It says more than that other addresses cannot be reached. */
  get any(): BalsaError | undefined {
    const [first] = this.#refusals.values()
    return first
  }

  /** A node has answered. */
  end(): void {
    this.#refusals.clear()
    this.#addresses.haveServed = true
  }

  /** An attempt at an address has failed. @param error undefined if the address did not say why */
  add(endpoint: string, error: Error | undefined): void {
    const now = this.#clock.now()
    if (now - this.#triedAt > IDLE_MS) this.#refusals.clear()
    this.#triedAt = now
    if (!(error instanceof BalsaError) || error.retryable) {
      this.#refusals.delete(endpoint)
      return
    }
    if (this.#refusals.size === 0) this.#since = now
    this.#refusals.set(endpoint, error)
  }

  /** The error of those who wait, if another round is pointless. Ask after a round: addresses that nodes have told may still lead to one. */
  get final(): BalsaError | undefined {
    const { given, haveServed } = this.#addresses
    const patienceMs = haveServed ? PATIENCE_MS : 0
    const areFinal = given.every((address) => this.#refusals.has(address))
    return areFinal && this.#clock.now() - this.#since >= patienceMs ? this.any : undefined
  }
}
