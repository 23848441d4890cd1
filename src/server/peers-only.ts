import { nodeHeaderOf, NODE_HEADER } from '../transport/hello.ts'
import { grpcError } from '../rpc/grpc-errors.ts'
import type { DataDirectory } from '../storage/data-directory.ts'
import { invalid } from '../wire/error-detail.ts'
import type { Headers } from '../rpc/http2/headers.ts'
import type { AcceptedConnection } from '../rpc/open-connections.ts'
import type { CallStatus } from '../rpc/trailers.ts'

/**
 * Admits only peers to the port for nodes. A peer is recognized by its incarnation. That prevents mistakes, but does
 * not keep out an attacker who can read the network traffic. With TLS, its certificate must name it, too.
 */
export class PeersOnly {
  readonly #directory: Pick<DataDirectory, 'peerIncarnations'>
  readonly #clientAddress: string
  readonly #greeted: ReadonlySet<string>
  /** The node header that the other side of each connection has sent. */
  readonly #marks = new WeakMap<AcceptedConnection, string>()

  /**
   * @param clientAddress the address at which clients reach this node
   * @param greeted the paths of streams that begin with a Hello. They are admitted or refused by that, not here.
   */
  constructor(
    directory: Pick<DataDirectory, 'peerIncarnations'>,
    clientAddress: string,
    greeted: Iterable<string>,
  ) {
    this.#directory = directory
    this.#clientAddress = clientAddress
    this.#greeted = new Set(greeted)
  }

  /** True if the other side of a connection is a known peer. */
  isPeer(connection: AcceptedConnection): boolean {
    const mark = this.#marks.get(connection)
    return mark !== undefined && this.#isKnown(mark, connection)
  }

  /** The refusal of a call; undefined if the call is allowed. */
  refusalOf(headers: Headers, connection: AcceptedConnection): CallStatus | undefined {
    const mark = headers.get(NODE_HEADER)
    if (mark !== undefined) this.#marks.set(connection, mark)
    if (this.#greeted.has(headers.get(':path')!)) return undefined
    if (mark === undefined) {
      return grpcError(invalid(`this is the peer port; clients use ${this.#clientAddress}`))
    }
    if (this.#isKnown(mark, connection)) return undefined
    const message = 'the request was forwarded by an unknown node'
    return grpcError({ code: 'UNAVAILABLE', message, notExecuted: true, leader: undefined })
  }

  #isKnown(mark: string, { certified }: AcceptedConnection): boolean {
    const id = mark.split('/', 1)[0]!
    if (certified?.includes(id) === false) return false
    const incarnation = this.#directory.peerIncarnations().get(id)
    return incarnation !== undefined && mark === nodeHeaderOf({ id, incarnation })
  }
}
