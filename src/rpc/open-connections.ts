import type { Logger } from 'pino'
import type { Clock, Timer } from '../common/clock.ts'
import { grpcError } from './grpc-errors.ts'
import type { CallStatus } from './trailers.ts'

/** A new connection is closed if nothing arrives on it within this many milliseconds. */
const FIRST_DATA_TIMEOUT_MS = 10_000

/** Refused connections are logged at most this often, in milliseconds. */
const LOG_INTERVAL_MS = 60_000

/** An accepted connection, of any protocol. */
export interface AcceptedConnection {
  /** The names in the peer's certificate; undefined if it presented none. */
  readonly certified?: readonly string[] | undefined
  /** True while it has a request that will end by itself, or has been dismissed and may still receive one. */
  readonly isBusy?: boolean
  /** Asks the peer to send no more requests, but still accepts those on their way. */
  dismiss?(): void
  /** Closes the connection once its requests have completed. */
  drain(): void
  /**
   * Closes the connection immediately.
   *
   * @param reason sent to the peer
   */
  destroy(reason?: string): void
}

/** A port's connection limits. */
export interface ConnectionRules {
  /** Maximum number of admitted connections. */
  readonly max: number
  /** Maximum number of additional short-lived connections: new ones, and those being refused. */
  readonly spare: number
  /** Returns true for a connection that is exempt from the limit. Default: none are. */
  readonly alwaysAdmitted?: (connection: AcceptedConnection) => boolean
  /** The reason given to refused clients. */
  readonly refusal: string
}

interface OpenConnectionsDeps {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'warn'>
}

/**
 * Limits the number of connections on a port. Each one uses a file descriptor, and a process that runs out cannot
 * open its next log file. A connection that sends nothing is closed after ten seconds, or earlier if its slot is
 * needed.
 */
export class OpenConnections {
  readonly #rules: ConnectionRules
  readonly #deps: OpenConnectionsDeps
  readonly #admitted = new Set<AcceptedConnection>()
  /** Connections that have not been admitted, oldest first. */
  readonly #pending = new Map<AcceptedConnection, { readonly timer: Timer; established: boolean }>()
  /** The number of refused connections: in total, and since the last log line. */
  #refused = 0
  #unlogged = 0
  /** Suppresses further log lines about refused connections while it runs. */
  #logTimer: Timer | undefined

  constructor(rules: ConnectionRules, deps: OpenConnectionsDeps) {
    this.#rules = rules
    this.#deps = deps
  }

  get all(): AcceptedConnection[] {
    return [...this.#admitted, ...this.#pending.keys()]
  }

  get count(): number {
    return this.#admitted.size + this.#pending.size
  }

  /** The number of connections refused since startup. */
  get refused(): number {
    return this.#refused
  }

  /** Adds a new connection. */
  add(connection: AcceptedConnection): void {
    const { max, spare } = this.#rules
    const timer = this.#deps.clock.after(FIRST_DATA_TIMEOUT_MS, () => this.#expire(connection))
    this.#pending.set(connection, { timer, established: false })
    if (this.#pending.size > Math.max(max - this.#admitted.size, 0) + spare) this.#makeRoom()
  }

  /** Records that the connection has sent something valid. */
  established(connection: AcceptedConnection): void {
    const pending = this.#pending.get(connection)
    if (pending === undefined) return
    pending.established = true
    this.#tryToAdmit(connection)
  }

  /** Removes a closed connection. */
  closed(connection: AcceptedConnection): void {
    this.#release(connection)
    this.#admitted.delete(connection)
  }

  /**
   * Returns an error status for a call if there are too many connections, and then drains the connection. Otherwise
   * undefined.
   */
  refusalOf(connection: AcceptedConnection): CallStatus | undefined {
    if (this.#admitted.has(connection) || !this.#pending.has(connection) || this.#tryToAdmit(connection))
      return undefined
    this.#logRefusal()
    connection.drain()
    const message = this.#rules.refusal
    return grpcError({ code: 'UNAVAILABLE', message, notExecuted: true, leader: undefined })
  }

  /** Called when the process has no file descriptor left for another connection. */
  exhausted(reason: string): void {
    this.#logRefusal(reason)
    this.#makeRoom()
  }

  /** Closes all connections immediately. */
  destroy(): void {
    this.#logTimer?.cancel()
    for (const connection of this.all) connection.destroy()
  }

  /** Closes all connections once their requests have completed. */
  drain(): void {
    for (const connection of this.all) connection.drain()
  }

  /** Removes a pending connection. Returns false if it was not pending. */
  #release(connection: AcceptedConnection): boolean {
    this.#pending.get(connection)?.timer.cancel()
    return this.#pending.delete(connection)
  }

  /** Admits a connection if the limits now allow it. Returns whether they do. */
  #tryToAdmit(connection: AcceptedConnection): boolean {
    const { alwaysAdmitted, max } = this.#rules
    const isEstablished = this.#pending.get(connection)?.established === true
    const isAllowed = alwaysAdmitted?.(connection) === true || (isEstablished && this.#admitted.size < max)
    if (isAllowed && this.#release(connection)) this.#admitted.add(connection)
    return isAllowed
  }

  #expire(connection: AcceptedConnection): void {
    if (this.#tryToAdmit(connection)) return
    if (this.#pending.get(connection)?.established === true) this.#refuse(connection)
    else connection.destroy()
  }

  /** Closes the oldest connection that cannot be admitted. */
  #makeRoom(): void {
    for (const connection of this.#pending.keys())
      if (!this.#tryToAdmit(connection)) return this.#refuse(connection)
  }

  #refuse(connection: AcceptedConnection): void {
    this.#release(connection)
    this.#logRefusal()
    connection.destroy(this.#rules.refusal)
  }

  /** Logs the first refused connection immediately, and a count of subsequent ones later. */
  #logRefusal(reason = this.#rules.refusal): void {
    this.#refused++
    this.#unlogged++
    if (this.#logTimer === undefined) this.#log(reason)
  }

  #log(reason: string): void {
    const { clock, logger } = this.#deps
    const fields = { connections: this.#admitted.size, refused: this.#unlogged }
    logger.warn(fields, `refusing connections: ${reason}`)
    this.#unlogged = 0
    this.#logTimer = clock.after(LOG_INTERVAL_MS, () => {
      this.#logTimer = undefined
      if (this.#unlogged > 0) this.#log(reason)
    })
  }
}
