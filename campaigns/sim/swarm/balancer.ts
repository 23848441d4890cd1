import type { NodeId } from '../../../src/raft/types.ts'
import type { MessageStream } from '../../../src/rpc/message-stream.ts'
import { decodeClientFrame } from '../../../src/wire/exchange/frames.ts'
import { exchangeMethod } from '../../../src/wire/services.ts'
import { clientAddress } from '../engine/addresses.ts'
import type { Network } from '../engine/network.ts'
import type { Rng } from '../engine/rng.ts'
import type { World } from '../world.ts'

export const BALANCER = 'balancer'

/** In a row, for each purpose of a connection. With unlimited bad luck, no bound on a wait could hold. */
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
    const unluckyByPurpose = new Map<string, number>()
    // By chance alone, few runs would have a client with the worst luck.
    const hasWorstLuck = this.#rng.chance(0.5)
    const pick = (purpose: string): NodeId => {
      const unlucky = unluckyByPurpose.get(purpose) ?? 0
      const allowed = ids.filter((each) => unlucky < MAX_UNLUCKY_CONNECTIONS || !this.#isImpaired(each))
      const impaired = allowed.filter(this.#isImpaired)
      const id = this.#rng.pick(hasWorstLuck && impaired.length > 0 ? impaired : allowed)
      unluckyByPurpose.set(purpose, this.#isImpaired(id) ? unlucky + 1 : 0)
      return id
    }
    return {
      dialer:
        (...args) =>
        (address, path, listener) => {
          if (address !== clientAddress(BALANCER)) return DROPPED
          const connect = (purpose: string): MessageStream =>
            network.dialer(...args)(this.isDown ? address : clientAddress(pick(purpose)), path, listener)
          if (path !== exchangeMethod.path) return connect(path)
          // Otherwise, the attempts that seek the leader itself could take every lucky pick from the forwarded ones.
          return connectedAtFirstMessage((hello) => connect(asksToForward(hello) ? 'forwarding' : path))
        },
    }
  }
}

function asksToForward(message: Uint8Array): boolean {
  return decodeClientFrame(message).hello?.forward === true
}

function connectedAtFirstMessage(connect: (message: Uint8Array) => MessageStream): MessageStream {
  let stream: MessageStream | undefined
  return {
    get unsentBytes() {
      return stream?.unsentBytes ?? 0
    },
    send: (message) => (stream ??= connect(message)).send(message),
    end: () => stream?.end(),
    abort: () => stream?.abort(),
    pause: () => stream?.pause(),
    resume: () => stream?.resume(),
  }
}
