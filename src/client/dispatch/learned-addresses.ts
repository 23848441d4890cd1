import type { Clock } from '../../common/clock.ts'
import { sendParts } from '../../rpc/message-framing.ts'
import type { MessageListener, MessageStream } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { Connector, Runtime } from '../network/runtime.ts'
import type { FollowedCluster } from './followed-cluster.ts'
import { type NodeStream, requestHello } from './node-stream.ts'

/** The owner of a stream gives up on a silent node sooner than this, in milliseconds. */
const HELLO_TIMEOUT_MS = 60_000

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
class VerifiedStream implements MessageStream {
  readonly #probe: NodeStream
  readonly #held: ((stream: MessageStream) => void)[] = []
  #inner: MessageStream | undefined
  #isAborted = false

  constructor(deps: VerifierDeps, endpoint: string, listener: MessageListener, dial: () => MessageStream) {
    this.#probe = requestHello(deps.anonymous, deps.clock, endpoint, HELLO_TIMEOUT_MS, (hello) => {
      const problem = hello instanceof Error ? hello : deps.cluster.verify(endpoint, hello)
      // Switching to a restored cluster aborts the client's streams.
      if (this.#isAborted) return
      // Whatever a stranger refuses, the cluster may accept at another address.
      if (problem !== undefined)
        return listener.closed({ code: status.UNAVAILABLE, details: problem.message, unprocessed: true })
      this.#inner = dial()
      for (const action of this.#held.splice(0)) action(this.#inner)
    })
  }

  get unsentBytes(): number {
    return this.#inner?.unsentBytes ?? 0
  }

  send(message: Uint8Array): void {
    this.#do((stream) => stream.send(message))
  }

  sendParts(parts: readonly Uint8Array[]): void {
    this.#do((stream) => sendParts(stream, parts))
  }

  flush(): void {
    this.#inner?.flush?.()
  }

  end(): void {
    this.#do((stream) => stream.end())
  }

  pause(): void {
    this.#do((stream) => stream.pause())
  }

  resume(): void {
    this.#do((stream) => stream.resume())
  }

  abort(): void {
    this.#isAborted = true
    this.#probe.close()
    this.#inner?.abort()
  }

  #do(action: (stream: MessageStream) => void): void {
    if (this.#inner === undefined) this.#held.push(action)
    else action(this.#inner)
  }
}
