import type { IncomingStream } from '../../../rpc/message-stream.ts'
import { ExchangeStream } from './exchange-stream.ts'
import { ForwardedStream } from './forwarded-stream.ts'
import type { ExchangeHost } from './host.ts'

/** `Kv.Exchange` and `Raft.Forward`: the streams that carry batched requests. */
export class ExchangeService {
  readonly #host: ExchangeHost
  readonly #open = new Map<IncomingStream, ExchangeStream | undefined>()

  constructor(host: ExchangeHost) {
    this.#host = host
  }

  /** Serves a client's stream. */
  readonly handle = (client: IncomingStream): void => this.#serve(client, false)

  /** Serves a client's stream that is relayed by another node. */
  readonly handleRelayed = (client: IncomingStream): void => this.#serve(client, true)

  /** Serves the stream on which another node forwards the writes of all its clients. */
  readonly handleForwarded = (node: IncomingStream): void => {
    this.#open.set(node, undefined)
    node.listen(new ForwardedStream(this.#host, node, () => this.#open.delete(node)))
  }

  /** Call when the leader or the membership changes, and when this node becomes stale or current. */
  clusterChanged(): void {
    for (const stream of this.#open.values()) stream?.clusterChanged()
  }

  /** Ends all streams, so that their clients switch to other nodes. */
  close(): void {
    for (const stream of this.#open.keys()) stream.end()
  }

  #serve(client: IncomingStream, isRelayed: boolean): void {
    const stream = new ExchangeStream(this.#host, client, isRelayed, () => this.#open.delete(client))
    this.#open.set(client, stream)
    client.listen(stream)
  }
}
