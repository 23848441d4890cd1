import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/errors.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { clientAddress } from '../engine/addresses.ts'
import { runMicrotasks } from '../engine/microtasks.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { callOver } from '../engine/unary.ts'
import type { SimulatedNode } from '../node.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import { forEtcd } from '../workload/unary-apis.ts'
import type { World } from '../world.ts'
import { AMPLE_MEMORY } from './features.ts'

const HOST = 'service'
const KEY = `${UNTRACKED_PREFIX}setting`
const LOCK = `${UNTRACKED_PREFIX}turn`

/** The manual's bound for watches, mirrors and waiters, in milliseconds. */
const PROGRESS_MS = 12_000

/** The time for the steps that have no such bound, in milliseconds. */
const STEP_MS = 30_000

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
  readonly #process: Process
  readonly #victims = new Map<NodeId, Impairment>()
  #step = { what: '', deadline: 0 }
  #writes = 0

  constructor(world: World) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'impaired minority')
    this.#process = new Process(HOST, world.events)
  }

  expectProgress(): void {
    const world = this.#world
    let isDone = false
    this.#run().then(
      () => (isDone = true),
      (error: unknown) => world.threw(error),
    )
    runMicrotasks()
    world.until(Infinity, () => isDone || world.events.now > this.#step.deadline)
    if (!isDone) this.#fail(`${this.#step.what} took too long`)
  }

  async #run(): Promise<void> {
    const world = this.#world
    this.#begin('the preparation', STEP_MS)
    await this.#addMemory()
    const owner = this.#connect()
    await this.#write(owner)
    const held = await this.#retry(() => owner.lock(LOCK))
    const clients = world.ids.map(() => this.#connect())
    const mirrorOf = (client: BalsaClient) => this.#retry(() => client.mirror({ key: KEY }))
    const mirrors = await Promise.all(clients.map(mirrorOf))
    const turn = this.#retry(() => clients[0]!.lock(LOCK))
    await this.#process.sleep(this.#rng.between(500, 2000))

    this.#impair()
    this.#begin('a write', PROGRESS_MS)
    const value = await this.#write(owner)
    this.#begin('updating the mirrors', PROGRESS_MS)
    await this.#until(() => mirrors.every((mirror) => mirror.connected && mirror.get(KEY)?.text() === value))
    if (held.signal.aborted) this.#fail(`a lock was lost: ${String(held.signal.reason)}`)
    this.#begin('passing a lock on', PROGRESS_MS)
    await this.#retry(() => held.release())
    await turn

    for (const [id, impairment] of this.#victims) {
      // Only its own keepalive protects etcd's client from these.
      if (impairment === 'is paused' || impairment === 'is cut off from its clients') continue
      this.#begin(`a write by etcd's client, or its refusal, at ${id}`, PROGRESS_MS)
      while (!(await this.#servesOrMovesEtcdClient(id))) await this.#process.sleep(100)
    }
  }

  /** The operator's remedies for low memory would restart healthy nodes, or delete the keys. */
  async #addMemory(): Promise<void> {
    const { nodes, swarm } = this.#world
    for (const node of nodes.filter(({ memoryBytes }) => memoryBytes < AMPLE_MEMORY)) {
      node.memoryBytes = AMPLE_MEMORY
      if (node.crash(false)) node.start()
    }
    swarm!.operator.mayDeleteKeys = false
    await this.#until(() => nodes.every(({ replica }) => replica && replica.view().notReady === undefined))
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

  /** etcd's Go client repeats a write at another node only after this one error. */
  #servesOrMovesEtcdClient(id: NodeId): Promise<boolean> {
    const dial = this.#world.network.dialer(this.#process, CLIENT_STALL_TIMEOUT_MS)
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
      this.#process.clock.after(ETCD_TIMEOUT_MS, () => {
        call.abort()
        resolve(false)
      })
    })
  }

  #connect(): BalsaClient {
    const { ids, network } = this.#world
    return createClient(this.#process, { network, plan: { timeoutMs: 5000 } }, ids, this.#rng)
  }

  #write(client: BalsaClient): Promise<string> {
    return this.#retry(async () => {
      const value = `setting ${++this.#writes}`
      await client.put(KEY, value)
      return value
    })
  }

  /** Many runs allow so few sessions, or such short ones, that a call can fail even in a healthy cluster. */
  async #retry<Result>(call: () => Promise<Result>): Promise<Result> {
    for (; ; await this.#process.sleep(100)) {
      try {
        return await call()
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        this.#world.trace.note(HOST, () => error.message)
      }
    }
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone()) await this.#process.sleep(100)
  }

  #begin(what: string, limitMs: number): void {
    this.#step = { what, deadline: this.#world.events.now + limitMs }
  }

  #fail(what: string): void {
    const victims = Array.from(this.#victims, ([id, impairment]) => `${id} ${impairment}`)
    this.#world.broken('impaired minority', [what, ...victims].join('; '))
  }
}
