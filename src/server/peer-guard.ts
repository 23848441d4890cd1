import { nodeHeaderOf, NODE_HEADER } from '../transport/hello.ts'
import { grpcError } from '../rpc/grpc-errors.ts'
import type { DataDirectory } from '../storage/data-directory.ts'
import { invalid } from '../wire/errors/error-detail.ts'
import type { Headers } from '../rpc/http2/headers.ts'
import type { AcceptedConnection } from '../rpc/open-connections.ts'
import { allowedIds } from '../rpc/tls/certificate.ts'
import type { CallStatus } from '../rpc/trailers.ts'

/**
 * Admits only peers to the peer port. A peer is recognized by its incarnation, which prevents mistakes but does not
 * stop an attacker who can read the network traffic. With TLS, its certificate must also name it, unless
 * it is shared.
 */
export class PeerGuard {
  readonly #directory: Pick<DataDirectory, 'peerIncarnations'>
  readonly #clientAddress: string
  readonly #helloPaths: ReadonlySet<string>
  /** The node header received on each connection. */
  readonly #nodeHeaders = new WeakMap<AcceptedConnection, string>()

  /**
   * @param clientAddress the address at which clients reach this node
   * @param helloPaths the paths of streams that start with a Hello. The handshake admits or refuses those, not this
   *   class.
   */
  constructor(
    directory: Pick<DataDirectory, 'peerIncarnations'>,
    clientAddress: string,
    helloPaths: Iterable<string>,
  ) {
    this.#directory = directory
    this.#clientAddress = clientAddress
    this.#helloPaths = new Set(helloPaths)
  }

  /** True if the other side of a connection is a known peer. */
  isPeer(connection: AcceptedConnection): boolean {
    const nodeHeader = this.#nodeHeaders.get(connection)
    return nodeHeader !== undefined && this.#isKnown(nodeHeader, connection)
  }

  /** Returns the status to refuse a call with, or undefined if the call is allowed. */
  refusalOf(headers: Headers, connection: AcceptedConnection): CallStatus | undefined {
    const nodeHeader = headers.get(NODE_HEADER)
    if (nodeHeader !== undefined) this.#nodeHeaders.set(connection, nodeHeader)
    if (this.#helloPaths.has(headers.get(':path')!)) return undefined
    if (nodeHeader === undefined) {
      return grpcError(invalid(`this is the peer port; clients use ${this.#clientAddress}`))
    }
    if (this.#isKnown(nodeHeader, connection)) return undefined
    const message = 'the request was forwarded by an unknown node'
    return grpcError({ code: 'UNAVAILABLE', message, notExecuted: true, leader: undefined })
  }

  #isKnown(nodeHeader: string, { certified }: AcceptedConnection): boolean {
    const id = nodeHeader.split('/', 1)[0]!
    if (allowedIds(certified)?.includes(id) === false) return false
    const incarnation = this.#directory.peerIncarnations().get(id)
    return incarnation !== undefined && nodeHeader === nodeHeaderOf({ id, incarnation })
  }
}
