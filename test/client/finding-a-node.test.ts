// Every entrance against every fault and every kind of call, on simulated nodes.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { clientAddress } from '../../campaigns/sim/engine/addresses.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../campaigns/sim/engine/process.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { joinerConnector } from '../../campaigns/sim/self-repair/connector.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'
import type { World } from '../../campaigns/sim/world.ts'
import { BalsaClient, type ClientOptions } from '../../src/client/client.ts'
import { helloOf } from '../../src/client/dispatch/node-stream.ts'
import { callCluster, callRuntime } from '../../src/client/network/cluster-call.ts'
import type { Connector } from '../../src/client/network/runtime.ts'
import type { Dial, MessageListener, MessageStream } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import { exchangeMethod, watchMethod } from '../../src/wire/services.ts'
import { EMPTY_STATUS } from './support.ts'

const HOST = 'application'
const KEY = `${UNTRACKED_PREFIX}k`
const SAMPLES = 20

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

const ignore = (): void => {}
const DROPPED = { unsentBytes: 0, send: ignore, end: ignore, abort: ignore, pause: ignore, resume: ignore }

interface Entrance {
  /** The impaired node comes first. */
  endpoints(ids: readonly string[]): string[]
  /** The node that a connection reaches. Undefined if its packets are dropped. */
  route(host: string, running: readonly string[], rng: Rng): string | undefined
}

const ENTRANCES: Record<string, Entrance> = {
  'all nodes': { endpoints: (ids) => [...ids], route: (host) => host },
  'one node': { endpoints: (ids) => ids.slice(0, 1), route: (host) => host },
  tunnels: { endpoints: (ids) => ids.map((id) => `to-${id}`), route: (host) => /^to-(.*)/.exec(host)?.[1] },
  'a load balancer': {
    endpoints: () => ['front'],
    // It skips a node that refuses its connection.
    route: (host, running, rng) => (host === 'front' ? rng.pick(running) : undefined),
  },
}

function separate({ network }: World, id: string, others: readonly string[]): void {
  for (const other of others) {
    network.block(id, other)
    network.block(other, id)
  }
}

interface Fault {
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

const FAULTS: Record<string, Fault> = {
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
class Scene {
  readonly calm = new CalmCluster(1, 3, [], SETTINGS)
  readonly world = this.calm.world
  readonly process = new Process(HOST, this.world.events)
  readonly rng = Rng.of(1, HOST)
  readonly victim: string
  readonly endpoints: string[]
  readonly connector: Connector
  /** The watch streams, and the nodes that they have reached. */
  readonly watches: { id: string | undefined; listener: MessageListener; stream: MessageStream }[] = []
  #reached: string | undefined

  constructor(entrance: Entrance, { addedMs = 0, ofLeader = false }: Partial<Fault>) {
    const { calm, process, rng, world } = this
    const { ids, network } = world
    calm.advance(5000)
    this.victim = ids.find((id) => (id === world.leader) === ofLeader)!
    const others = ids.filter((id) => id !== this.victim)
    this.endpoints = entrance.endpoints([this.victim, ...others]).map(clientAddress)
    for (const id of ids) network.link(HOST, id).addedMs = network.link(id, HOST).addedMs = addedMs
    const dial: Dial = (address, ...rest) => {
      const running = ids.filter((id) => world.node(id).up)
      const id = (this.#reached = entrance.route(address.split(':')[0]!, running, rng))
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
}

async function firstEvent(client: BalsaClient): Promise<void> {
  const { revision } = await client.put(KEY, 'v')
  using watch = client.watch({ key: KEY }, { fromRevision: revision + 1 })
  await Promise.all([watch[Symbol.asyncIterator]().next(), client.put(KEY, 'w')])
}

/** Each returns the call to time. */
type Kind = (scene: Scene) => () => Promise<unknown>

const CALLS_OF_RUNNING_CLIENT: Record<string, Kind> = {
  put(scene) {
    const client = scene.client()
    return () => client.put(KEY, 'v')
  },
  'spread reads'(scene) {
    const client = scene.client({ readFrom: 'any' })
    return () => Promise.all([1, 2, 3].map(() => client.get(KEY)))
  },
  'new watch'(scene) {
    const client = scene.client()
    return () => firstEvent(client)
  },
  'resumed watch'(scene) {
    const client = scene.client()
    const changes = client.watch({ key: `${KEY}2` }, { fromRevision: 1 })[Symbol.asyncIterator]()
    return async () => {
      for (const { listener, stream } of scene.watches.splice(0)) {
        stream.abort()
        listener.closed({ code: status.UNAVAILABLE, details: 'the connection was reset' })
      }
      await Promise.all([changes.next(), client.put(`${KEY}2`, 'v')])
    }
  },
  lock(scene) {
    const [holder, waiter] = [scene.client(), scene.client()]
    return async () => {
      const held = await holder.lock(KEY)
      const next = waiter.lock(KEY, ignore)
      await scene.process.sleep(30)
      await Promise.all([held.release(), next])
    }
  },
  members(scene) {
    const client = scene.client()
    return () => client.members()
  },
}

const CALLS_OF_NEW_CLIENT: Record<string, Kind> = {
  "new client's put": (scene) => async () => {
    const client = scene.client()
    await client.put(KEY, 'v')
    void client.close()
  },
  "operator's read": (scene) => () => scene.command({ isWrite: false }),
  backup: (scene) => () => scene.command({ isWrite: false, raceAfterMs: 5000 }),
  "operator's write": (scene) => () => scene.command({ isWrite: true }),
}

type Figures = Record<'mean' | 'median' | 'p90' | 'max', number>

function figuresOf(sorted: readonly number[]): Figures {
  const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1]!
  return { mean: sorted.reduce((a, b) => a + b) / sorted.length, median: at(0.5), p90: at(0.9), max: at(1) }
}

/** What a fault may add to twice the usual time, in milliseconds. */
const ALLOWANCES = {
  /** The client finds the node silent once, and then avoids it. */
  running: { mean: 60, median: 20, p90: 60, max: 1000 },
  /** Each call may meet it once. */
  new: { mean: 300, median: 300, p90: 300, max: 300 },
  /** Each connection meets it with a probability of a third. */
  balanced: { mean: 450, median: 600, p90: 1300, max: 2100 },
} satisfies Record<string, Figures>

function isPossible(entrance: string, kind: string): boolean {
  // A new client has no other address yet.
  if (entrance === 'one node') return !(kind in CALLS_OF_NEW_CLIENT)
  // A write waits for HTTP/2's handshake, which is not simulated. See one-name.test.ts.
  return entrance !== 'a load balancer' || kind !== "operator's write"
}

describe('finding a node', () => {
  for (const [way, entrance] of Object.entries(ENTRANCES))
    for (const [what, fault] of Object.entries(FAULTS))
      it(`through ${way}, while ${what}`, () =>
        outsidePromises(() => {
          const scene = new Scene(entrance, fault)
          const rows = Object.entries({ ...CALLS_OF_RUNNING_CLIENT, ...CALLS_OF_NEW_CLIENT })
            .filter(([kind]) => isPossible(way, kind))
            .map(([kind, prepare]) => {
              const call = prepare(scene)
              scene.time(call, 1)
              return { kind, call, usual: figuresOf(scene.time(call, 4)) }
            })
          fault.begin(scene.world, scene.victim)
          // A hung disk shows only when there is something to write.
          scene.calm.waitFor(scene.calm.client('writer').put(KEY, 'v'))
          scene.calm.advance(10_000)
          const exceeded = rows.flatMap(({ kind, call, usual }) => {
            const actual = figuresOf(scene.time(call, SAMPLES))
            const age = kind in CALLS_OF_NEW_CLIENT ? 'new' : 'running'
            const allowance = ALLOWANCES[way === 'a load balancer' ? 'balanced' : age]
            return (['mean', 'median', 'p90', 'max'] as const)
              .filter((figure) => actual[figure] > 2 * usual[figure] + allowance[figure])
              .map(
                (figure) => `${kind}: ${figure} ${usual[figure].toFixed()} → ${actual[figure].toFixed()} ms`,
              )
          })
          assert.deepEqual(exceeded, [])
          // A status waits for a silent node, but only within its timeout.
          const client = scene.client()
          assert.ok(scene.time(() => client.status({ timeoutMs: 2000 }), 2)[1]! <= 2010)
        }))

  for (const what of ['a follower is paused', 'a follower is dead'])
    it(`uses a node again within a minute after ${what}`, () =>
      outsidePromises(() => {
        const scene = new Scene(ENTRANCES['all nodes']!, {})
        const client = scene.client()
        const watchesAtVictim = (seconds: number): number => {
          scene.watches.length = 0
          for (let second = 0; second < seconds; second += 2) {
            scene.time(() => firstEvent(client), 1)
            scene.calm.advance(2000)
          }
          return scene.watches.filter(({ id }) => id === scene.victim).length
        }
        const end = FAULTS[what]!.begin(scene.world, scene.victim)!
        assert.ok(watchesAtVictim(130) <= 1)
        end()
        assert.ok(watchesAtVictim(60) > 0)
      }))

  it('sends each watch only once over a slow link', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['all nodes']!, { addedMs: 200 })
      const client = scene.client()
      scene.time(() => firstEvent(client), 5)
      assert.equal(scene.watches.length, 5)
    }))
})
