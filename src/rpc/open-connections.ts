import type { Logger } from 'pino'
import type { Clock, Timer } from '../clock.ts'
import { grpcError } from './grpc-errors.ts'
import type { CallStatus } from './trailers.ts'

/** A connection is closed if nothing arrives on it for this long after its start, in milliseconds. */
const PATIENCE_MS = 10_000

/** Refused connections are logged at most this often, in milliseconds. */
const LOG_EVERY_MS = 60_000

/** An accepted connection, of any protocol. */
export interface AcceptedConnection {
  /** The names in the certificate of the other side; undefined if it has shown none. */
  readonly certified?: readonly string[] | undefined
  /** Closes the connection after its requests have been answered. */
  drain(): void
  /** Closes the connection immediately. @param words the reason, for the other side */
  destroy(words?: string): void
}

/** The limits for the connections of a port. */
export interface ConnectionRules {
  /** The largest number of connections that are admitted. */
  readonly most: number
  /** The largest number of others that are open for a moment: new connections, and those that are being refused. */
  readonly spare: number
  /** True if a connection is admitted whatever the limit. Default: none is. */
  readonly alwaysAdmitted?: (connection: AcceptedConnection) => boolean
  /** The reason that refused clients get. */
  readonly refusal: string
}

interface ConnectionParts {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'warn'>
}

/**
 * Limits the connections of a port. Each takes a file descriptor, and a process that has none left cannot open the next file
 * of its log. A connection on which nothing has arrived is closed after ten seconds, or earlier if its place is needed.
 */
export class OpenConnections {
  readonly #rules: ConnectionRules
  readonly #parts: ConnectionParts
  readonly #admitted = new Set<AcceptedConnection>()
  /** The connections that are not admitted, or not yet, the oldest first. */
  readonly #pending = new Map<AcceptedConnection, { readonly timer: Timer; established: boolean }>()
  /** The numbers of refused connections: in total, and since the last log line. */
  #refused = 0
  #unlogged = 0
  /** Runs for a while after a log line about refused connections. */
  #logTimer: Timer | undefined

  constructor(rules: ConnectionRules, parts: ConnectionParts) {
    this.#rules = rules
    this.#parts = parts
  }

  get count(): number {
    return this.#admitted.size + this.#pending.size
  }

  /** The number of refused connections since the start. */
  get refused(): number {
    return this.#refused
  }

  /** Adds a new connection. */
  add(connection: AcceptedConnection): void {
    const { most, spare } = this.#rules
    const timer = this.#parts.clock.after(PATIENCE_MS, () => this.#expire(connection))
    this.#pending.set(connection, { timer, established: false })
    if (this.#pending.size > Math.max(most - this.#admitted.size, 0) + spare) this.#makeRoom()
  }

  /** The connection has sent something valid. */
  established(connection: AcceptedConnection): void {
    const pending = this.#pending.get(connection)
    if (pending === undefined) return
    pending.established = true
    this.#tryToAdmit(connection)
  }

  /** The connection is closed. */
  closed(connection: AcceptedConnection): void {
    this.#release(connection)
    this.#admitted.delete(connection)
  }

  /** The refusal of a call if there are too many connections; undefined otherwise. The connection is closed after it. */
  refusalOf(connection: AcceptedConnection): CallStatus | undefined {
    if (this.#admitted.has(connection) || !this.#pending.has(connection) || this.#tryToAdmit(connection))
      return undefined
    this.#logRefusal()
    connection.drain()
    const message = this.#rules.refusal
    return grpcError({ code: 'UNAVAILABLE', message, notExecuted: true, leader: undefined })
  }

  /** The process has no file descriptor left for another connection. */
  exhausted(why: string): void {
    this.#logRefusal(why)
    this.#makeRoom()
  }

  /** Closes all connections immediately. */
  destroy(): void {
    this.#logTimer?.cancel()
    for (const connection of [...this.#admitted, ...this.#pending.keys()]) connection.destroy()
  }

  /** Closes all connections after their requests have been answered. */
  drain(): void {
    for (const connection of [...this.#admitted, ...this.#pending.keys()]) connection.drain()
  }

  /** Removes a pending connection. Returns whether it was one. */
  #release(connection: AcceptedConnection): boolean {
    this.#pending.get(connection)?.timer.cancel()
    return this.#pending.delete(connection)
  }

  /** Admits a connection if the rules allow it by now. Returns whether they do. */
  #tryToAdmit(connection: AcceptedConnection): boolean {
    const { alwaysAdmitted, most } = this.#rules
    const isEstablished = this.#pending.get(connection)?.established === true
    const isAllowed = alwaysAdmitted?.(connection) === true || (isEstablished && this.#admitted.size < most)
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

  /** Logs refused connections: the first immediately, the number of the following ones later. */
  #logRefusal(why = this.#rules.refusal): void {
    this.#refused++
    this.#unlogged++
    if (this.#logTimer === undefined) this.#log(why)
  }

  #log(why: string): void {
    const { clock, logger } = this.#parts
    const what = { connections: this.#admitted.size, refused: this.#unlogged }
    logger.warn(what, `refusing connections: ${why}`)
    this.#unlogged = 0
    this.#logTimer = clock.after(LOG_EVERY_MS, () => {
      this.#logTimer = undefined
      if (this.#unlogged > 0) this.#log(why)
    })
  }
}
