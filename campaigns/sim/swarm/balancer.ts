import type { NodeId } from '../../../src/raft/types.ts'
import type { MessageStream } from '../../../src/rpc/message-stream.ts'
import { clientAddress } from '../engine/addresses.ts'
import type { Network } from '../engine/network.ts'
import type { Rng } from '../engine/rng.ts'
import type { World } from '../world.ts'

export const BALANCER = 'balancer'

/** With unlimited bad luck, no bound on a wait could hold. */
const MAX_UNLUCKY_CONNECTIONS = 4

const noop = (): void => {}
const DROPPED: MessageStream = {
  unsentBytes: 0,
  send: noop,
  end: noop,
  abort: noop,
  pause: noop,
  resume: noop,
}

/** A TCP load balancer without health checks. A firewall drops its clients' packets to every other address. */
export class Balancer {
  readonly #world: World
  readonly #rng: Rng
  readonly #isImpaired: (id: NodeId) => boolean
  /** While true, new connections are refused. */
  isDown = false

  constructor(world: World, rng: Rng, isImpaired: (id: NodeId) => boolean) {
    this.#world = world
    this.#rng = rng
    this.#isImpaired = isImpaired
  }

  /** The network as one client sees it. */
  networkOfClient(): Pick<Network, 'dialer'> {
    const { ids, network } = this.#world
    const unluckyByPath = new Map<string, number>()
    // By chance alone, few runs would have a client with the worst luck.
    const hasWorstLuck = this.#rng.chance(0.5)
    const pick = (path: string): NodeId => {
      const unlucky = unluckyByPath.get(path) ?? 0
      const allowed = ids.filter((each) => unlucky < MAX_UNLUCKY_CONNECTIONS || !this.#isImpaired(each))
      const impaired = allowed.filter(this.#isImpaired)
      const id = this.#rng.pick(hasWorstLuck && impaired.length > 0 ? impaired : allowed)
      unluckyByPath.set(path, this.#isImpaired(id) ? unlucky + 1 : 0)
      return id
    }
    return {
      dialer:
        (...args) =>
        (address, path, listener) =>
          address === clientAddress(BALANCER)
            ? network.dialer(...args)(this.isDown ? address : clientAddress(pick(path)), path, listener)
            : DROPPED,
    }
  }
}
