import type { Clock } from '../common/clock.ts'
import type { Replica } from '../replica/replica.ts'
import type { ClientAccount, ClientAccounts } from '../rpc/client-accounts.ts'
import { accountOf, type PlainRequest, type PlainResponse } from '../rpc/plain-request.ts'
import { status } from '../rpc/status.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import { statusMethod } from '../wire/services.ts'
import type { NodeHealth } from './health.ts'

/** The probes and the metrics, over gRPC and HTTP. They have no keys or values. */
const PROBES = /^\/(?:grpc\.health\.v1\.Health|livez|readyz|health|version|metrics)(?:\/[\w-]+)?$/

/** How long a user's connection outlasts access control, in milliseconds. It may be waiting for the response to that change. */
const GRACE_MS = 1000

const UNTRUSTED: CallStatus = Object.freeze({
  code: status.UNAUTHENTICATED,
  details:
    "a caller from another machine needs a certificate from the node's --tls-ca, or a login. Logins need access " +
    "control, which is off: run `balsa user add root` and `balsa auth enable` on a node's machine",
  diagnosis: 'CLIENT_CERTIFICATE_REQUIRED',
})

const UNDECIDED: CallStatus = Object.freeze({
  code: status.UNAVAILABLE,
  details: 'this node is not ready, and cannot check a login yet',
})

export interface GatedNode {
  readonly replica: Pick<Replica, 'accessControl' | 'events'>
  readonly health: Pick<NodeHealth, 'isReady'>
}

/**
 * Serves an untrusted connection only while access control is on, which then demands a login for each request. It stands
 * in front of all APIs, so that a new method is closed by default.
 */
export class CallerGate {
  readonly #node: () => GatedNode

  /** @param node is not called before the port has its first request */
  constructor(node: () => GatedNode) {
    this.#node = node
  }

  refusalOf(path: string, account: ClientAccount | undefined): CallStatus | undefined {
    const { health, replica } = this.#node()
    if (account?.isTrusted || replica.accessControl.enabled) return undefined
    if (path === statusMethod.path || PROBES.test(path)) return undefined
    // A node that is behind may not know that access control is on, and its client should try another.
    return health.isReady ? UNTRUSTED : UNDECIDED
  }

  /** The same for HTTP. Returns true if it has responded with a refusal. */
  refuses(path: string, request: PlainRequest, response: PlainResponse): boolean {
    const refusal = this.refusalOf(path, accountOf(request))
    if (refusal === undefined) return false
    response.writeHead(refusal === UNTRUSTED ? 403 : 503, { 'Content-Type': 'text/plain; charset=utf-8' })
    response.end(`${refusal.details}\n`)
    return true
  }

  /** Closes the untrusted connections when access control is turned off, because their streams have passed the gate. */
  watch(accounts: ClientAccounts, clock: Clock): void {
    const { replica } = this.#node()
    let wasEnabled = replica.accessControl.enabled
    const check = (): void => {
      if (replica.accessControl.enabled === wasEnabled) return
      wasEnabled = !wasEnabled
      if (wasEnabled) return
      for (const { socket, user } of accounts.all().filter(({ isTrusted }) => !isTrusted)) {
        if (user === '') socket?.destroy()
        else clock.after(GRACE_MS, () => socket?.destroy())
      }
    }
    replica.events.applied.observe(check)
    replica.events.replaced.observe(check)
  }
}
