import type { BalsaClient, ClientOptions } from '../../../src/client/client.ts'
import { callCluster } from '../../../src/client/network/cluster-call.ts'
import { MAX_CLOCK_DRIFT } from '../../../src/common/clock.ts'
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
import { LatePhase, STEP_MS } from './late-phase.ts'
import { STICKY_TIMEOUT_MS, StickyClient } from './sticky-client.ts'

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

/** The manual's bounds assume that the leader has not been slow for this long, in milliseconds. */
const CALM_MS = 120_000

/** The manual's limit on how often a client is made to reconnect, in milliseconds. Clocks may run fast. */
const RECONNECT_MS = 3000 * (1 - MAX_CLOCK_DRIFT)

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
  'applies slowly': (_world, node) => node.staySlow(20_000),
  'is cut off from its peers': (world, { id }) => separate(world, id, world.ids),
  'is cut off from its clients': (world, { id }) => separate(world, id, [HOST]),
  'cannot send to its peers': (world, { id }) => block(world, [id], world.ids),
  'cannot receive from its peers': (world, { id }) => block(world, world.ids, [id]),
} satisfies Record<string, Impair>)

type Impairment = keyof typeof IMPAIRMENTS

/** Only its own keepalive protects a stock client from these. */
const SILENT: readonly Impairment[] = ['is paused', 'is cut off from its clients']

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
    this.#world.checked('an impaired minority')
    this.#phase.run(
      () => this.#run(),
      (what) => this.#fail(what),
    )
  }

  async #run(): Promise<void> {
    const world = this.#world
    await this.#awaitCalm()
    const owner = this.#connect()
    await this.#write(owner)
    const held = await this.#phase.retry(() => owner.lock(LOCK))
    const clients = world.ids.map(() => this.#connect())
    const mirrorOf = (client: BalsaClient) => this.#phase.retry(() => client.mirror({ key: KEY }))
    const mirrors = await Promise.all(clients.map(mirrorOf))
    const readers = [this.#connect({ readFrom: 'any' }), ...world.ids.map(() => this.#connect())]
    for (const reader of readers) await this.#readStale(reader)
    const turn = this.#phase.retry(() => clients[0]!.lock(LOCK))
    await this.#phase.process.sleep(this.#rng.between(500, 2000))

    if (this.#balancer !== undefined) {
      await this.#restart(this.#balancer)
      await this.#phase.until(() => mirrors.every(({ connected }) => connected))
    }

    const boundMs = this.#balancer === undefined ? PROGRESS_MS : BALANCED_PROGRESS_MS
    this.#impair()
    const stickyWrites = this.#writeAsStickyClients()
    this.#phase.begin('a write', boundMs)
    const value = await this.#write(owner)
    this.#phase.begin('updating the mirrors', boundMs)
    await this.#phase.until(() =>
      mirrors.every((mirror) => mirror.connected && mirror.get(KEY)?.text() === value),
    )
    const isUnlucky = this.#balancer !== undefined && this.#victims.size > 1
    if (held.signal.aborted && !world.excuse('a balancer picks among several impaired nodes', isUnlucky))
      this.#fail(`a lock was lost: ${String(held.signal.reason)}`)
    this.#phase.begin('passing a lock on', boundMs)
    await this.#phase.retry(() => held.release())
    await turn
    this.#phase.begin('moving stale reads to current nodes', STEP_MS)
    await Promise.all(readers.map((reader) => this.#awaitCurrentReads(reader, value)))
    this.#phase.begin("an operator's call", boundMs)
    await this.#callAsOperator(false)
    if (!world.excuse("an operator's write behind a balancer", this.#balancer !== undefined))
      await this.#callAsOperator(true)

    for (const [id, impairment] of this.#victims) {
      if (world.excuse('a silent node holds stock clients', SILENT.includes(impairment))) continue
      this.#phase.begin(`a write by etcd's client, or its refusal, at ${id}`, PROGRESS_MS)
      while (!(await this.#servesOrMovesEtcdClient(id))) await this.#phase.process.sleep(100)
    }
    this.#phase.begin('the writes of clients that leave only a closed connection', STEP_MS)
    await stickyWrites
  }

  #readStale(client: BalsaClient): Promise<string | undefined> {
    return this.#phase.retry(async () => (await client.get(KEY, { consistency: 'stale' }))?.text())
  }

  /** Waits until enough reads in a row to reach every node have returned this value, or a later one. */
  async #awaitCurrentReads(client: BalsaClient, value: string): Promise<void> {
    const numberOf = (text = ''): number => Number(text.split(' ')[1] ?? 0)
    for (let inRow = 0; inRow < 2 * this.#world.ids.length; await this.#phase.process.sleep(100))
      inRow = numberOf(await this.#readStale(client)) >= numberOf(value) ? inRow + 1 : 0
  }

  async #awaitCalm(): Promise<void> {
    const { events, nodes } = this.#world
    this.#phase.begin("forgetting the leader's waits", CALM_MS)
    await this.#phase.until(() => nodes.every(({ reportedWaitAt }) => events.now - reportedWaitAt > 1000))
    this.#phase.begin('the preparation', STEP_MS)
  }

  /** Each starts at an impaired node, and must keep making progress, without a storm of reconnections. */
  async #writeAsStickyClients(): Promise<void> {
    const world = this.#world
    const healthy = world.ids.filter((id) => !this.#victims.has(id) && world.node(id).isReady)
    const write = async (id: NodeId): Promise<void> => {
      const client = new StickyClient(world, id, healthy)
      for (const endAt = world.events.now + PROGRESS_MS; world.events.now < endAt;) {
        const overdue = this.#phase.process.clock.after(BALANCED_PROGRESS_MS + STICKY_TIMEOUT_MS, () =>
          this.#fail(`a client that leaves only a closed connection is stuck at ${id}`),
        )
        await client.write()
        overdue.cancel()
        await this.#phase.process.sleep(1000)
      }
      if (client.closedAt.some((at, i) => at - (client.closedAt[i - 1] ?? -Infinity) < RECONNECT_MS))
        this.#fail(`a client had to reconnect at ${client.closedAt.join(', ')} ms`)
    }
    const reachable = [...this.#victims].filter(([id, what]) => !SILENT.includes(what) && world.node(id).up)
    await Promise.all(reachable.map(([id]) => write(id)))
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

  #connect(options?: Pick<ClientOptions, 'readFrom'>): BalsaClient {
    const { ids, network } = this.#entrance(this.#world.ids)
    return createClient(
      this.#phase.process,
      { network, plan: { timeoutMs: 5000 } },
      ids,
      this.#rng,
      undefined,
      options,
    )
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
