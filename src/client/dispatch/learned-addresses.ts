import type { Clock } from '../../common/clock.ts'
import { HeldStream } from '../../rpc/held-stream.ts'
import type { MessageListener, MessageStream } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { Connector, Runtime } from '../network/runtime.ts'
import { MAX_HELLO_TIMEOUT_MS } from '../search/timing.ts'
import type { FollowedCluster } from './followed-cluster.ts'
import { type NodeStream, requestHello } from './node-stream.ts'

/**
 * Wraps a runtime so that an address that the user did not give receives no request and no credentials until its node
 * has identified itself. Nodes advertise addresses of their own network. From the other end of a tunnel, the same
 * address may lead to a different cluster.
 */
export function guardLearnedAddresses(
  runtime: Runtime,
  cluster: FollowedCluster,
  hasLogin: boolean,
): Runtime {
  const { connector: inner, anonymous = inner, clock } = runtime
  const deps = { anonymous, clock, cluster }
  const connector: Connector = {
    demote: (endpoint) => inner.demote?.(endpoint),
    // Without a login, the stream's own hello is early enough, because requests wait for it.
    connect: (endpoint, listener) =>
      hasLogin && cluster.isLearned(endpoint)
        ? new VerifiedStream(deps, endpoint, listener, () => inner.connect(endpoint, listener))
        : inner.connect(endpoint, listener),
    watch: (endpoint, listener, dialedAfter) =>
      cluster.isLearned(endpoint)
        ? new VerifiedStream(deps, endpoint, listener, () => inner.watch(endpoint, listener))
        : inner.watch(endpoint, listener, dialedAfter),
    status: (endpoint, ...rest) =>
      (cluster.isLearned(endpoint) ? anonymous : inner).status(endpoint, ...rest),
    // These go only to the address at which the leader's stream has just responded.
    askMembers: (...args) => inner.askMembers(...args),
    issueToken: (...args) => inner.issueToken(...args),
    transferLeadership: (...args) => inner.transferLeadership(...args),
  }
  return { ...runtime, connector }
}

interface VerifierDeps {
  readonly anonymous: Pick<Connector, 'connect'>
  readonly clock: Clock
  readonly cluster: FollowedCluster
}

/** A stream that is dialed only after an anonymous hello has shown that the node belongs to the cluster. */
class VerifiedStream extends HeldStream {
  readonly #probe: NodeStream

  constructor(deps: VerifierDeps, endpoint: string, listener: MessageListener, dial: () => MessageStream) {
    super()
    // The owner of the stream gives up on a silent node sooner.
    this.#probe = requestHello(deps.anonymous, deps.clock, endpoint, 2 * MAX_HELLO_TIMEOUT_MS, (hello) => {
      const problem = hello instanceof Error ? hello : deps.cluster.verify(endpoint, hello)
      // Switching to a restored cluster aborts the client's streams.
      if (this.isAborted) return
      if (problem === undefined) return this.start(dial())
      // Whatever a stranger refuses, the cluster may accept at another address.
      listener.closed({ code: status.UNAVAILABLE, details: problem.message, unprocessed: true })
    })
  }

  override abort(): void {
    this.#probe.close()
    super.abort()
  }
}
