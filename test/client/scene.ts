// An application beside simulated nodes: how it reaches them, and what goes wrong.
import assert from 'node:assert/strict'
import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { clientAddress } from '../../campaigns/sim/engine/addresses.ts'
import { Process } from '../../campaigns/sim/engine/process.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { joinerConnector } from '../../campaigns/sim/self-repair/connector.ts'
import type { World } from '../../campaigns/sim/world.ts'
import { BalsaClient, type ClientOptions } from '../../src/client/client.ts'
import { helloOf } from '../../src/client/dispatch/node-stream.ts'
import { callCluster, callRuntime } from '../../src/client/network/cluster-call.ts'
import type { Connector } from '../../src/client/network/runtime.ts'
import type { Dial, MessageListener, MessageStream } from '../../src/rpc/message-stream.ts'
import { exchangeMethod, watchMethod } from '../../src/wire/services.ts'
import { EMPTY_STATUS } from './support.ts'

export const HOST = 'application'

const SETTINGS = {
  latencyMs: 1,
  heartbeatMs: 100,
  electionMs: 1000,
  timeoutMs: 10_000,
  clockDrift: 0,
  checkpointIntervalMs: 60_000,
  logTailBytes: 2 ** 30,
  history: { historyRevisions: 10_000, historyMs: 300_000, maxHistoryBytes: 2 ** 30 },
}

export const ignore = (): void => {}
const DROPPED = { unsentBytes: 0, send: ignore, end: ignore, abort: ignore, pause: ignore, resume: ignore }

export interface Entrance {
  /** The impaired node comes first. */
  endpoints(ids: readonly string[]): string[]
  /** The node that a connection reaches. Undefined if its packets are dropped. */
  route(host: string, pickNode: () => string | undefined): string | undefined
}

export const ENTRANCES: Record<string, Entrance> = {
  'all nodes': { endpoints: (ids) => [...ids], route: (host) => host },
  'one node': { endpoints: (ids) => ids.slice(0, 1), route: (host) => host },
  tunnels: { endpoints: (ids) => ids.map((id) => `to-${id}`), route: (host) => /^to-(.*)/.exec(host)?.[1] },
  'a load balancer': {
    endpoints: () => ['front'],
    route: (host, pickNode) => (host === 'front' ? pickNode() : undefined),
  },
}

function separate({ network }: World, id: string, others: readonly string[]): void {
  for (const other of others) {
    network.block(id, other)
    network.block(other, id)
  }
}

export interface Fault {
  readonly ofLeader?: boolean
  /** Added to each message of the client from the start, in milliseconds. */
  readonly addedMs?: number
  /** Returns a function that ends the fault. */
  begin(world: World, id: string): (() => void) | void
}

function pause(world: World, id: string): () => void {
  world.node(id).pause()
  return () => world.node(id).resume()
}

export const FAULTS: Record<string, Fault> = {
  'a follower is paused': { begin: pause },
  'the leader is paused': { begin: pause, ofLeader: true },
  'a follower is dead': {
    begin(world, id) {
      world.node(id).crash(false)
      return () => world.node(id).start()
    },
  },
  'a follower is unplugged': { begin: (world, id) => separate(world, id, [HOST, ...world.ids]) },
  'a follower is cut off': { begin: (world, id) => separate(world, id, world.ids) },
  'a follower has a hung disk': { begin: (world, id) => void (world.node(id).disk.behavior.hangs = true) },
  'hellos are slow, and a follower is paused': { begin: pause, addedMs: 120 },
}

/** An application's machine. */
export class Scene {
  readonly calm = new CalmCluster(1, 3, [], SETTINGS)
  readonly world = this.calm.world
  readonly process = new Process(HOST, this.world.events)
  readonly rng = Rng.of(1, HOST)
  readonly victim: string
  readonly endpoints: string[]
  readonly connector: Connector
  /** The watch streams, and the nodes that they have reached. */
  readonly watches: { id: string | undefined; listener: MessageListener; stream: MessageStream }[] = []
  /** The nodes that the load balancer picks next. */
  readonly picks: string[] = []
  #reached: string | undefined

  constructor(entrance: Entrance, { addedMs = 0, ofLeader = false }: Partial<Fault>) {
    const { calm, process, world } = this
    const { ids, network } = world
    calm.advance(5000)
    this.victim = ids.find((id) => (id === world.leader) === ofLeader)!
    const others = ids.filter((id) => id !== this.victim)
    this.endpoints = entrance.endpoints([this.victim, ...others]).map(clientAddress)
    for (const id of ids) network.link(HOST, id).addedMs = network.link(id, HOST).addedMs = addedMs
    const dial: Dial = (address, ...rest) => {
      const id = (this.#reached = entrance.route(address.split(':')[0]!, () => this.#pickNode()))
      return id === undefined ? DROPPED : network.dialer(process, 60_000)(clientAddress(id), ...rest)
    }
    const connect: Connector['connect'] = (endpoint, listener) =>
      dial(endpoint, exchangeMethod.path, listener)
    this.connector = {
      connect,
      watch: (endpoint, listener) => {
        const stream = dial(endpoint, watchMethod.path, listener)
        this.watches.push({ id: this.#reached, listener, stream })
        return stream
      },
      // Simulated nodes have no status service.
      async status(endpoint, timeoutMs) {
        const hello = await helloOf({ connect }, process.clock, endpoint, timeoutMs)
        if (hello instanceof Error) throw hello
        return { ...EMPTY_STATUS, id: hello.nodeId, leader: hello.leader?.id ?? '' }
      },
      askMembers: joinerConnector(world, process, { dialer: () => dial }).askMembers,
      issueToken: () => assert.fail(),
      transferLeadership: () => assert.fail(),
    }
  }

  client(options: Partial<ClientOptions> = {}): BalsaClient {
    const runtime = { connector: this.connector, clock: this.process.clock, random: () => this.rng.unit() }
    return new BalsaClient({ endpoints: this.endpoints, timeoutMs: 10_000, ...options }, runtime)
  }

  /** Calls like a command, which starts without any knowledge of the nodes. */
  command(rules: { isWrite: boolean; raceAfterMs?: number }): Promise<unknown> {
    return callCluster(callRuntime(this.connector, this.process.clock), {
      ...rules,
      endpoints: this.endpoints,
      timeoutMs: 30_000,
      retries: ({ retryable }) => retryable,
      send: (endpoint, leftMs) => this.connector.askMembers(endpoint, { changes: [], force: false }, leftMs),
    })
  }

  /** Returns the sorted durations of consecutive calls, in milliseconds. */
  time(call: () => Promise<unknown>, count: number): number[] {
    const durations = Array.from({ length: count }, () => {
      const startedAt = this.world.events.now
      return this.calm.waitFor(call().then(() => this.world.events.now - startedAt))
    })
    return durations.sort((a, b) => a - b)
  }

  /**
   * Picks each node in turn, in a new order every round, and skips those that refuse connections. With independent
   * random picks, no bound on the time of a call would hold for every seed.
   */
  #pickNode(): string | undefined {
    const isUp = (id: string): boolean => this.world.node(id).up
    if (!this.picks.some(isUp)) this.picks.push(...this.rng.shuffled(this.world.ids))
    return this.picks.splice(0, this.picks.findIndex(isUp) + 1).at(-1)
  }
}
