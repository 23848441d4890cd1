import type { Clock } from '../../common/clock.ts'
import {
  BalsaError,
  InvalidArgumentError,
  PermissionDeniedError,
  UnauthenticatedError,
} from '../../common/errors.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { Addresses } from '../dispatch/addresses.ts'
import { levelHeld, toError } from '../../wire/errors/error-detail.ts'

/** The endpoint does not have the method, though another node may. */
export class UnknownMethodError extends InvalidArgumentError {}

/**
 * Returns the error for a call or stream that would fail the same way again, because a proxy refuses it or the
 * endpoint is not a Balsa node. Returns undefined if a retry may succeed.
 */
export function refusalOf(
  endpoint: string,
  { code, details, diagnosis }: StreamStatus,
): BalsaError | undefined {
  switch (code) {
    case status.UNAUTHENTICATED:
      return new UnauthenticatedError(`${endpoint}: ${details}`, { diagnosis })
    case status.PERMISSION_DENIED:
      return new PermissionDeniedError(`${endpoint}: ${details}`, { diagnosis })
    case status.UNIMPLEMENTED:
      return new UnknownMethodError(
        `${endpoint} is not a Balsa client endpoint, or runs an older release: ${details}`,
        { diagnosis: 'OLDER_RELEASE' },
      )
    default:
      return undefined
  }
}

/**
 * Once a node has responded to this client, refusals become final only after this many milliseconds. A restarting
 * proxy may briefly respond as if it had no backend.
 */
const GRACE_MS = 10_000

/**
 * After this many milliseconds without an attempt, earlier refusals are out of date. A silent node times out sooner
 * than this.
 */
const IDLE_MS = 60_000

/** Detects when retrying is pointless because all configured addresses refuse the client. */
export class Refusals {
  readonly #addresses: Addresses
  readonly #clock: Clock
  /** The addresses that refused the last attempt. */
  readonly #refusals = new Map<string, BalsaError>()
  #since = 0
  #triedAt = 0

  constructor(addresses: Addresses, clock: Clock) {
    this.#addresses = addresses
    this.#clock = clock
  }

  /** Any one of the refusals, which is more informative than other addresses being unreachable. */
  get any(): BalsaError | undefined {
    const [first] = this.#refusals.values()
    return first
  }

  /** Clears the refusals, because a node has responded. */
  end(): void {
    this.#refusals.clear()
    this.#addresses.everConnected = true
  }

  /**
   * Records a failed attempt.
   *
   * @param error undefined if the reason is unknown
   */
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

  /**
   * The error to fail pending calls with, if another round is pointless. Check it only after a full round, because a
   * discovered address may still reach a node.
   */
  get final(): BalsaError | undefined {
    const { configured, everConnected } = this.#addresses
    const graceMs = everConnected ? GRACE_MS : 0
    const allRefused = configured.every((address) => this.#refusals.has(address))
    return allRefused && this.#clock.now() - this.#since >= graceMs ? this.any : undefined
  }
}

/** The error that a leader would return, for a command that checks the feature level before it sends anything. */
export function levelHeldError(level: number, holders: readonly string[]): BalsaError {
  return toError(levelHeld(level, holders), { write: false })
}
