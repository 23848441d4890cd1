import type { BalsaClient } from '../../../src/client/client.ts'
import { callCluster } from '../../../src/client/network/cluster-call.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS, type Network } from '../engine/network.ts'
import { Rng } from '../engine/rng.ts'
import { callOver } from '../engine/unary.ts'
import type { SimulatedNode } from '../node.ts'
import { joinerConnector, joinerIdentifier } from '../self-repair/connector.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import { forEtcd } from '../workload/unary-apis.ts'
import type { World } from '../world.ts'
import { BALANCER, Balancer } from './balancer.ts'
import { LatePhase } from './late-phase.ts'

const HOST = 'service'
const KEY = `${UNTRACKED_PREFIX}setting`
const LOCK = `${UNTRACKED_PREFIX}turn`

/** The manual's bound for watches, mirrors and waiters, in milliseconds. */
const PROGRESS_MS = 12_000
const BALANCED_PROGRESS_MS = 15_000

/** How long a mirror may stay disconnected once the load balancer is back, in milliseconds. */
const RESUME_MS = 3000

/** The deadline of a call by etcd's client, in milliseconds. */
const ETCD_TIMEOUT_MS = 3000

type Impair = (world: World, node: SimulatedNode) => unknown

function block({ network }: World, senders: readonly string[], receivers: readonly string[]): void {
  for (const from of senders) for (const to of receivers) if (from !== to) network.block(from, to)
}

function separate(world: World, id: NodeId, others: readonly string[]): void {
  block(world, [id], others)
  block(world, others, [id])
}

const IMPAIRMENTS = Object.freeze({
  'is paused': (_world, node) => node.pause(),
  'has a hung disk': (_world, { disk }) => (disk.behavior.hangs = true),
  'has a hung log': (_world, { disk }) => (disk.behavior.hangs = 'log'),
  'has a hung state store': (_world, { disk }) => (disk.behavior.hangs = 'state'),
  'is cut off from its peers': (world, { id }) => separate(world, id, world.ids),
  'is cut off from its clients': (world, { id }) => separate(world, id, [HOST]),
  'cannot send to its peers': (world, { id }) => block(world, [id], world.ids),
  'cannot receive from its peers': (world, { id }) => block(world, world.ids, [id]),
} satisfies Record<string, Impair>)

type Impairment = keyof typeof IMPAIRMENTS

/** A minority stays impaired for good, and every client that can reach the others makes progress. It ends a run. */
export class ImpairedMinority {
  readonly #world: World
  readonly #rng: Rng
  readonly #phase: LatePhase
  readonly #victims = new Map<NodeId, Impairment>()
  /** If set, the library and the operator can reach nothing else. */
  readonly #balancer: Balancer | undefined
  #writes = 0

  constructor(world: World) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'impaired minority')
    this.#phase = new LatePhase(world, HOST)
    if (world.plan.swarm!.features.has('one-address'))
      this.#balancer = new Balancer(world, this.#rng, (id) => this.#victims.has(id))
  }

  expectProgress(): void {
    this.#phase.run(
      () => this.#run(),
      (what) => this.#fail(what),
    )
  }

  async #run(): Promise<void> {
    const world = this.#world
    const owner = this.#connect()
    await this.#write(owner)
    const held = await this.#phase.retry(() => owner.lock(LOCK))
    const clients = world.ids.map(() => this.#connect())
    const mirrorOf = (client: BalsaClient) => this.#phase.retry(() => client.mirror({ key: KEY }))
    const mirrors = await Promise.all(clients.map(mirrorOf))
    const turn = this.#phase.retry(() => clients[0]!.lock(LOCK))
    await this.#phase.process.sleep(this.#rng.between(500, 2000))

    if (this.#balancer !== undefined) {
      await this.#restart(this.#balancer)
      await this.#phase.until(() => mirrors.every(({ connected }) => connected))
    }

    const boundMs = this.#balancer === undefined ? PROGRESS_MS : BALANCED_PROGRESS_MS
    this.#impair()
    this.#phase.begin('a write', boundMs)
    const value = await this.#write(owner)
    this.#phase.begin('updating the mirrors', boundMs)
    await this.#phase.until(() =>
      mirrors.every((mirror) => mirror.connected && mirror.get(KEY)?.text() === value),
    )
    if (held.signal.aborted) this.#fail(`a lock was lost: ${String(held.signal.reason)}`)
    this.#phase.begin('passing a lock on', boundMs)
    await this.#phase.retry(() => held.release())
    await turn
    this.#phase.begin("an operator's call", boundMs)
    await this.#callAsOperator(false)
    // Behind a load balancer, a write relies on HTTP/2's handshake, which is not simulated.
    if (this.#balancer === undefined) await this.#callAsOperator(true)

    for (const [id, impairment] of this.#victims) {
      // Only its own keepalive protects etcd's client from these.
      if (impairment === 'is paused' || impairment === 'is cut off from its clients') continue
      this.#phase.begin(`a write by etcd's client, or its refusal, at ${id}`, PROGRESS_MS)
      while (!(await this.#servesOrMovesEtcdClient(id))) await this.#phase.process.sleep(100)
    }
  }

  async #restart(balancer: Balancer): Promise<void> {
    const world = this.#world
    world.countRequest('restarts of a load balancer')
    this.#phase.begin('reconnecting the mirrors to the load balancer', 1000 + RESUME_MS)
    balancer.isDown = true
    for (const id of world.ids) world.network.reset(HOST, id)
    await this.#phase.process.sleep(1000)
    balancer.isDown = false
  }

  #impair(): void {
    const [world, rng] = [this.#world, this.#rng]
    const { voters, learners } = world.invariants.shadows.get(world.leader ?? world.ids[0]!)!.configuration
    const minority = rng.shuffled(voters).slice(0, Math.floor((voters.length - 1) / 2))
    for (const id of [...minority, ...learners].filter((each) => world.ids.includes(each))) {
      const impairment = rng.pick(Object.keys(IMPAIRMENTS) as Impairment[])
      this.#victims.set(id, impairment)
      world.trace.note(id, () => `${impairment} for good`)
      world.countRequest(`for good, a node ${impairment}`)
      IMPAIRMENTS[impairment](world, world.node(id))
    }
  }

  /** Lists the members, with the impaired nodes as the first endpoints. */
  #callAsOperator(isWrite: boolean): Promise<unknown> {
    const [world, process] = [this.#world, this.#phase.process]
    const { ids, network } = this.#entrance([...this.#victims.keys(), ...world.ids])
    const connector = joinerConnector(world, process, network)
    const runtime = { clock: process.clock, identify: joinerIdentifier({ network }, process) }
    // The retries share one view of the network, so its limit on bad luck covers them together.
    return this.#phase.retry(() =>
      callCluster(runtime, {
        endpoints: ids.map((id) => clientAddress(id)),
        timeoutMs: 5000,
        isWrite,
        send: (endpoint, remainingMs) =>
          connector.askMembers(endpoint, { changes: [], force: false }, remainingMs),
      }),
    )
  }

  /** etcd's Go client repeats a write at another node only after this one error. */
  #servesOrMovesEtcdClient(id: NodeId): Promise<boolean> {
    const dial = this.#world.network.dialer(this.#phase.process, CLIENT_STALL_TIMEOUT_MS)
    const write = { type: 'put', key: KEY, value: `setting ${++this.#writes}` } as const
    const { path, request } = forEtcd(write)
    return new Promise((resolve) => {
      const call = callOver(dial, clientAddress(id), path, request, [['client-api-version', '3.7']], {
        succeeded: () => resolve(true),
        failed: ({ details }) => {
          const isRepeated = details === 'there is no connection available'
          if (isRepeated) this.#world.ledger.refused(write, 'UNAVAILABLE')
          resolve(isRepeated)
        },
      })
      this.#phase.process.clock.after(ETCD_TIMEOUT_MS, () => {
        call.abort()
        resolve(false)
      })
    })
  }

  /** The endpoints of a new client, and its view of the network. */
  #entrance(ids: readonly NodeId[]): { ids: readonly NodeId[]; network: Pick<Network, 'dialer'> } {
    if (this.#balancer === undefined) return { ids, network: this.#world.network }
    return { ids: [BALANCER], network: this.#balancer.networkOfClient() }
  }

  #connect(): BalsaClient {
    const { ids, network } = this.#entrance(this.#world.ids)
    return createClient(this.#phase.process, { network, plan: { timeoutMs: 5000 } }, ids, this.#rng)
  }

  #write(client: BalsaClient): Promise<string> {
    return this.#phase.retry(async () => {
      const value = `setting ${++this.#writes}`
      await client.put(KEY, value)
      return value
    })
  }

  #fail(what: string): void {
    const victims = Array.from(this.#victims, ([id, impairment]) => `${id} ${impairment}`)
    this.#world.broken('impaired minority', [what, ...victims].join('; '))
  }
}
