import { UNTRUSTED } from '../kv/access/identity.ts'
import type { Replica } from '../replica/replica.ts'
import type { ClientAccount } from '../rpc/client-accounts.ts'
import { grpcError } from '../rpc/grpc-errors.ts'
import { accountOf, type PlainRequest, type PlainResponse } from '../rpc/plain-request.ts'
import { status } from '../rpc/status.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import { statusMethod } from '../wire/services.ts'
import type { NodeHealth } from './health.ts'

/** The probes and the metrics, over gRPC and HTTP. They have no keys or values. */
const PROBES = /^\/(?:grpc\.health\.v1\.Health|livez|readyz|health|version|metrics)(?:\/[\w-]+)?$/

const REFUSED = grpcError(UNTRUSTED)

const UNDECIDED: CallStatus = Object.freeze({
  code: status.UNAVAILABLE,
  details: 'this node is not ready, and cannot check a login yet',
})

export interface GatedNode {
  readonly replica: Pick<Replica, 'accessControl'>
  readonly health: Pick<NodeHealth, 'isReady'>
}

/**
 * Admits a caller who needs a login only while access control is on, which then demands one. It stands in front of all
 * APIs, so that a new method is closed by default. Access control may be turned off after that, so the router, the leader
 * and the guards of open calls check again.
 */
export class CallerGate {
  readonly #node: () => GatedNode

  /** @param node is not called before the port has its first request */
  constructor(node: () => GatedNode) {
    this.#node = node
  }

  refusalOf(path: string, account: ClientAccount | undefined): CallStatus | undefined {
    const { health, replica } = this.#node()
    if (account?.needsLogin === false || replica.accessControl.enabled) return undefined
    if (path === statusMethod.path || PROBES.test(path)) return undefined
    // A node that is behind may not know that access control is on, and its client should try another.
    return health.isReady ? REFUSED : UNDECIDED
  }

  /** The same for HTTP. Returns true if it has responded with a refusal. */
  refuses(path: string, request: PlainRequest, response: PlainResponse): boolean {
    const refusal = this.refusalOf(path, accountOf(request))
    if (refusal === undefined) return false
    response.writeHead(refusal === REFUSED ? 403 : 503, { 'Content-Type': 'text/plain; charset=utf-8' })
    response.end(`${refusal.details}\n`)
    return true
  }
}
