import type { NodeId } from '../../../src/raft/types.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { callOver } from '../engine/unary.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import { forEtcd } from '../workload/unary-apis.ts'
import type { World } from '../world.ts'

/** The deadline of its calls, in milliseconds. */
export const STICKY_TIMEOUT_MS = 2000

/** How long the load balancer takes to notice that a node is not ready, in milliseconds. */
const PROBE_MS = 2000

/**
 * A stock gRPC client behind a load balancer that checks readiness only for new connections. It repeats its calls on
 * one connection until the node closes that.
 */
export class StickyClient {
  /** When the node closed each of its connections. */
  readonly closedAt: number[] = []
  readonly #world: World
  readonly #process: Process
  /** As of the last probe, starting with the node that the balancer prefers. */
  #ready: readonly NodeId[]
  #node!: NodeId
  #writes = 0

  constructor(world: World, first: NodeId, others: readonly NodeId[]) {
    this.#world = world
    this.#process = new Process(`sticky-${first}`, world.events)
    this.#ready = [first]
    this.#connect()
    void this.#probe([first, ...others])
  }

  /** Resolves once a write has succeeded. */
  async write(): Promise<void> {
    while (!(await this.#tryWrite())) await this.#process.sleep(200)
  }

  async #probe(ids: readonly NodeId[]): Promise<void> {
    for (;;) {
      await this.#process.sleep(PROBE_MS)
      const ready = ids.filter((id) => this.#world.node(id).isReady)
      if (ready.length > 0) this.#ready = ready
    }
  }

  #connect(): void {
    this.#node = this.#ready[0]!
    this.#world.node(this.#node).accept(this.#process.name, () => {
      this.closedAt.push(this.#world.events.now)
      this.#world.countRequest('connections closed by stale nodes')
      this.#process.clock.soon(() => this.#connect())
    })
  }

  #tryWrite(): Promise<boolean> {
    const { ledger, network } = this.#world
    const value = `${this.#process.name} ${++this.#writes}`
    const write = { type: 'put', key: `${UNTRACKED_PREFIX}sticky`, value } as const
    const { path, request } = forEtcd(write)
    const dial = network.dialer(this.#process, CLIENT_STALL_TIMEOUT_MS)
    return new Promise((resolve) => {
      const call = callOver(dial, clientAddress(this.#node), path, request, [], {
        succeeded: () => resolve(true),
        failed({ details }) {
          if (details === 'etcdserver: no leader') ledger.refused(write, 'UNAVAILABLE')
          resolve(false)
        },
      })
      this.#process.clock.after(STICKY_TIMEOUT_MS, () => {
        call.abort()
        resolve(false)
      })
    })
  }
}
