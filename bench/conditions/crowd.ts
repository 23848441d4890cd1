import { EventEmitter, once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { DialedConnection } from '../../src/rpc/dialed-connection.ts'
import type { DialTls } from '../../src/rpc/tls/dialer.ts'
import { WATCH_CLIENTS } from '../watch-clients.ts'

/** gRPC's initial backoff. */
const RETRY_MS = 1000
const TIMEOUT_MS = 180_000

/**
 * Real clients have their own CPUs. If this process dialed all in one turn, it would leave their handshakes unattended
 * until they time out. It never waits for the servers, so a slow one still builds up a queue.
 */
const DIALS_PER_TURN = 50

/** Clients that each watch the same key over their own connection, and reconnect if it fails. */
export class Crowd implements Disposable {
  /** The number of connections or watches that have failed. */
  failures = 0
  readonly #addresses: readonly string[]
  readonly #key: Buffer
  readonly #tls: DialTls | undefined
  readonly #connections = new Map<number, DialedConnection>()
  /** For each client that is watching, the time at which its watch opened. */
  readonly #openedAt = new Map<number, number>()
  readonly #notified = new Set<number>()
  readonly #changes = new EventEmitter()

  constructor(addresses: readonly string[], key: Buffer, tls?: DialTls) {
    this.#addresses = addresses
    this.#key = key
    this.#tls = tls
  }

  /** Closes all connections, and dials `count` together. Returns the milliseconds until each client was watching. */
  async reconnect(count: number): Promise<number[]> {
    const startedAt = performance.now()
    this[Symbol.dispose]()
    for (let client = 0; client < count; client++) {
      if (client % DIALS_PER_TURN === 0) await nextTurn()
      this.#dial(client)
    }
    await this.#untilAll(this.#openedAt)
    return Array.from(this.#openedAt.values(), (at) => at - startedAt)
  }

  /** Resolves once every client has received an event. */
  notified(): Promise<void> {
    return this.#untilAll(this.#notified)
  }

  [Symbol.dispose](): void {
    const connections = [...this.#connections.values()]
    this.#connections.clear()
    this.#openedAt.clear()
    for (const connection of connections) connection.close()
  }

  #dial(client: number): void {
    const connection = new DialedConnection(this.#addresses[client % this.#addresses.length]!, {
      tls: this.#tls,
    })
    this.#connections.set(client, connection)
    const isCurrent = (): boolean => this.#connections.get(client) === connection
    let hasFailed = false
    WATCH_CLIENTS.etcd(connection, {
      opened: () => {
        this.#openedAt.set(client, performance.now())
        this.#changes.emit('change')
      },
      event: () => {
        this.#notified.add(client)
        this.#changes.emit('change')
      },
      failed: () => {
        if (hasFailed || !isCurrent()) return
        hasFailed = true
        this.failures++
        this.#openedAt.delete(client)
        connection.close()
        setTimeout(() => isCurrent() && this.#dial(client), RETRY_MS)
      },
    })(0, this.#key, false)
  }

  async #untilAll(done: { readonly size: number }): Promise<void> {
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    try {
      while (done.size < this.#connections.size) await once(this.#changes, 'change', { signal })
    } catch (cause) {
      const counts = `${done.size} of ${this.#connections.size} clients`
      throw new Error(`only ${counts} were served in time, and ${this.failures} attempts failed`, { cause })
    }
  }
}
