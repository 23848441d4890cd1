import { systemClock } from '../../common/clock.ts'
import { ClientStream } from '../../rpc/client-stream.ts'
import { DialedConnection, type DialOptions, splitAddress } from '../../rpc/dialed-connection.ts'
import { HeldStream } from '../../rpc/held-stream.ts'
import type { MessageListener, MessageStream } from '../../rpc/message-stream.ts'
import { watchMethod } from '../../wire/services.ts'

/** The maximum number of streams that are ever opened on a connection. A node allows ten times as many at a time. */
const MAX_STREAMS = 1000

/** So many streams may start before the server has announced its limit. Further ones wait for that. */
const EARLY_STREAMS = 10

interface SharedConnection {
  readonly connection: DialedConnection
  readonly dialedAt: number
  opened: number
  /** The streams that wait for the server's settings. Undefined once they have arrived. */
  waiting: (() => void)[] | undefined
}

/** A client's watch streams. Streams to the same node share connections, as far as the server's limit allows. */
export class WatchStreams {
  readonly #options: DialOptions
  /** Keyed by endpoint. */
  readonly #newest = new Map<string, SharedConnection>()
  readonly #clock = systemClock()

  constructor(options: DialOptions) {
    this.#options = { ...options, closeWhenIdle: true }
  }

  /** See `Connector.watch`. */
  open(endpoint: string, listener: MessageListener, dialedAfter = -Infinity): MessageStream {
    const shared = this.#connectionTo(endpoint, dialedAfter)
    const { connection, waiting } = shared
    if (waiting === undefined || shared.opened < EARLY_STREAMS) {
      shared.opened++
      return new ClientStream(connection, watchMethod.path, {}, listener)
    }
    const held = new HeldStream()
    waiting.push(() => {
      if (held.isAborted) return
      if (connection.isClosed) listener.closed(connection.failure)
      else held.start(this.open(endpoint, listener))
    })
    return held
  }

  #connectionTo(endpoint: string, dialedAfter: number): SharedConnection {
    const newest = this.#newest.get(endpoint)
    if (newest !== undefined) {
      const { connection, dialedAt, opened } = newest
      if (dialedAt > dialedAfter && connection.hasRoom && opened < MAX_STREAMS) return newest
      if (dialedAt <= dialedAfter && connection.remoteIp !== undefined)
        this.#options.hosts?.demote(splitAddress(endpoint).host, connection.remoteIp)
    }
    const connection = new DialedConnection(endpoint, this.#options)
    const shared: SharedConnection = { connection, dialedAt: this.#clock.now(), opened: 0, waiting: [] }
    connection.onSettled = () => {
      const { waiting = [] } = shared
      shared.waiting = undefined
      for (const resume of waiting) resume()
    }
    this.#newest.set(endpoint, shared)
    return shared
  }
}
