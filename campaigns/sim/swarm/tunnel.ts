import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import type { IncomingStream } from '../../../src/rpc/message-stream.ts'
import { decodeClientFrame, encodeServerHello } from '../../../src/wire/exchange/frames.ts'
import { withAncestors } from '../../../src/wire/admin/kinship.ts'
import { exchangeMethod, watchMethod } from '../../../src/wire/services.ts'
import { clientAddress } from '../engine/addresses.ts'
import type { Network, PortHandler } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

const KEY = `${UNTRACKED_PREFIX}tunnel`
const TUNNEL = 'tunnel'
const STRANGER = 'stranger'

/**
 * A user who runs short programs through a tunnel to one node. On that user's machine, the addresses that the nodes
 * advertise lead to the leader of another cluster, which has the same name or was restored from this one's backup.
 */
export class TunnelUser {
  readonly #world: WorldView
  readonly #process: Process
  readonly #rng: Rng
  readonly #isRestoredCopy: boolean
  #writes = 0
  /** Undefined once a write through the tunnel has succeeded after the faults. */
  problem: string | undefined = 'no response'

  constructor(world: WorldView) {
    this.#world = world
    this.#process = new Process('laptop', world.events)
    this.#rng = Rng.of(world.plan.seed, 'tunnel')
    this.#isRestoredCopy = this.#rng.chance(0.5)
  }

  start(): void {
    const world = this.#world
    const handlers = new Map<string, PortHandler>([
      [exchangeMethod.path, (stream) => this.#serveAsStranger(stream)],
      [watchMethod.path, () => this.#leaked('a watch')],
    ])
    world.network.listen(clientAddress(STRANGER), new Process(STRANGER, world.events), handlers)
    this.#work().catch((error: unknown) => world.threw(error))
  }

  async #work(): Promise<void> {
    while (this.problem !== undefined) {
      await this.#process.sleep(this.#rng.between(200, 1500))
      const client = this.#connect()
      try {
        client.watch({ key: KEY })
        await client.put(KEY, `tunnel ${++this.#writes}`)
        this.#world.countRequest('writes through a tunnel')
        if (!this.#world.isInjectingFaults) this.problem = undefined
        else {
          await this.#process.sleep(this.#rng.between(0, 3000))
          await client.get(KEY)
        }
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        this.problem = error.message
      }
      await client.close()
    }
  }

  #connect(): BalsaClient {
    const { ids, network, plan } = this.#world
    const rng = this.#rng
    const farEnd = rng.pick(ids)
    const dialer: Network['dialer'] = (...args) => {
      const dial = network.dialer(...args)
      return (address, ...rest) =>
        dial(clientAddress(address === clientAddress(TUNNEL) ? farEnd : STRANGER), ...rest)
    }
    return createClient(this.#process, { plan, network: { dialer } }, [TUNNEL], rng, undefined, {
      login: rng.chance(0.5) ? { user: 'app', password: 'secret' } : undefined,
      readFrom: rng.pick(['leader', 'any'] as const),
    })
  }

  #serveAsStranger(stream: IncomingStream): void {
    const world = this.#world
    if (stream.authorization !== undefined) this.#leaked('a password')
    const real = world.leaderNode?.replica?.cluster
    if (real === undefined) return stream.abort()
    const self = { clusterId: real.clusterId, identity: Buffer.alloc(16, STRANGER) }
    const hello = encodeServerHello({
      protocol: 1,
      ...withAncestors(self, this.#isRestoredCopy ? [real] : []),
      nodeId: 'n1',
      leader: { id: 'n1', clientAddress: clientAddress('n1'), term: 1_000_000 },
      members: world.ids.map(clientAddress),
    })
    stream.listen({
      message: (bytes) => {
        if (decodeClientFrame(bytes).hello === undefined) this.#leaked('a request')
        else stream.send(hello)
      },
      ended: () => stream.end(),
      closed: () => {},
    })
  }

  #leaked(what: string): void {
    this.#world.broken('one cluster', `another cluster received ${what} that was meant for the tunnel`)
  }
}
