import type { FollowedCluster } from '../dispatch/followed-cluster.ts'
import { type NodeStream, requestHello } from '../dispatch/node-stream.ts'
import type { Runtime } from '../network/runtime.ts'
import { HELLO_TIMEOUT_MS } from './timing.ts'
import type { Outcome, Topology } from './topology.ts'

/** Keeps a client's topology up to date, with the reports of its streams and with probes of avoided addresses. */
export class TopologyUpdater {
  readonly cluster: FollowedCluster
  readonly topology: Topology
  readonly #runtime: Runtime
  readonly #probes = new Map<string, NodeStream>()
  #isClosed = false

  constructor(cluster: FollowedCluster, topology: Topology, runtime: Runtime) {
    this.cluster = cluster
    this.topology = topology
    this.#runtime = runtime
    cluster.onRestored(() => topology.forget())
  }

  observe(endpoint: string, outcome: Outcome): void {
    this.topology.observe(endpoint, outcome, this.#runtime.clock.now())
  }

  /** Verifies and records a stream's latest hello. Returns the reason why the stream is unusable, if there is one. */
  greeted({ hello, helloMs, target: { endpoint, forward } }: NodeStream): Error | undefined {
    const mismatch = this.cluster.verify(endpoint, hello!)
    if (mismatch !== undefined) this.observe(endpoint, 'foreign')
    // A forwarded stream has the leader's hello, not that of the node at this endpoint.
    else if (forward) this.topology.learn(hello!)
    else this.topology.observeHello(endpoint, hello!, this.#runtime.clock.now(), helloMs)
    return mismatch
  }

  lost({ hello, isOutdated, target }: NodeStream, silent: boolean): void {
    // Forwarding that never began may have failed because of the leader.
    if (isOutdated || (target.forward && hello === undefined)) return
    this.observe(target.endpoint, silent ? 'timedOut' : 'down')
  }

  /** Requests the hellos that are due. Call it when another address would be of use: an idle client sends none. */
  probe(): void {
    const { clock, connector } = this.#runtime
    const now = clock.now()
    for (const endpoint of this.topology.addresses) {
      if (!this.topology.isProbeDue(endpoint, now) || this.#probes.has(endpoint) || this.#isClosed) continue
      const timeoutMs = this.topology.timeoutMs(endpoint, HELLO_TIMEOUT_MS)
      const probe = requestHello(connector, clock, endpoint, timeoutMs, (hello, silent) => {
        this.#probes.delete(endpoint)
        if (hello instanceof Error) this.lost(probe, silent)
        else this.greeted(probe)
      })
      this.#probes.set(endpoint, probe)
    }
  }

  close(): void {
    this.#isClosed = true
    for (const probe of this.#probes.values()) probe.close()
  }
}
