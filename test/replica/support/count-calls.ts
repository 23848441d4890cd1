// A program that prints the function calls of single requests as JSON, for call-budget.slow.test.ts. It needs its own process,
// because coverage names files only if they are not bundled.
import { Session } from 'node:inspector'
import type { Clock } from '../../../src/common/clock.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { loadReplica } from '../../../src/replica/loading.ts'
import { ClientAccount } from '../../../src/rpc/client-accounts.ts'
import { Writer } from '../../../src/wire/encoding/protobuf.ts'
import { peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { SimulatedDisk, healthyDisk } from '../../../campaigns/sim/engine/disk.ts'
import { Events } from '../../../campaigns/sim/engine/events.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { Network } from '../../../campaigns/sim/engine/network.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { type AssembledNode, assembleNode } from '../../../src/server/assembly.ts'
import { environmentOf, peerPortOf, SILENT } from '../../../campaigns/sim/engine/machine.ts'
import { CountedCall } from '../../../src/rpc/counted-call.ts'
import type { UnaryCall } from '../../../src/rpc/unary-call.ts'

/** Numbers of calls, by `path/below/src.ts function`. */
export type Calls = Record<string, number>

/** The calls that one request causes at the leader, and at the follower that has more of them. */
export type RequestCalls = Record<'leader' | 'follower', Calls>

const IDS = ['n1', 'n2', 'n3']
const SOURCES = new URL('../../../src/', import.meta.url).href

/** Fixed, so that the order of events does not depend on chance. Each node's disk is this much slower than the previous one's. */
const NETWORK_MS = 0.1
const SYNC_MS = 0.5

/** Long enough for a request and everything it causes, and short enough for three between two heartbeats. */
const REQUEST_MS = 20
const WARM_UP_MS = 5

type Node = AssembledNode & { readonly id: string }

/** Starts a node with the default settings. */
async function startNode(process: Process, clock: Clock, disk: SimulatedDisk): Promise<Node> {
  const id = process.name
  const peers = new Map(IDS.map((peer) => [peer, peerAddress(peer)]))
  // Pings run on their own timers, and would be counted for whichever request they coincide with.
  const config = { ...resolveConfig({}).config, id, peers, slowLeaderHandover: false }
  const loaded = await loadReplica(config, {
    disk: disk.mount(process),
    clock,
    logger: SILENT,
    pickIncarnation: () => 1,
  })
  const node = assembleNode(config, loaded, {
    ...environmentOf(config, loaded, process, network, clock),
    seed: IDS.indexOf(id),
    instruments: { transportOptions: { random: () => 0.5 } },
  })
  network.listen(peerAddress(id), process, peerPortOf(node, loaded))
  await node.start(peerAddress(id))
  return { ...node, id }
}

/** Reads V8's precise coverage whenever another node starts to run, which attributes each call to one node. */
class CallCounter {
  readonly #session = new Session()
  #calls: Map<string, Calls> | undefined
  #running = ''

  constructor() {
    this.#session.connect()
    this.#session.post('Profiler.enable')
    this.#session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false })
  }

  /** Returns the calls of each node during `work`. */
  count(work: () => void): Map<string, Calls> {
    this.#collect()
    const calls = (this.#calls = new Map(IDS.map((id): [string, Calls] => [id, {}])))
    work()
    this.#collect()
    this.#calls = undefined
    return calls
  }

  switchTo(id: string): void {
    if (this.#calls !== undefined && id !== this.#running) this.#collect()
    this.#running = id
  }

  add(name: string, count: number): void {
    const calls = this.#calls?.get(this.#running)
    if (calls !== undefined) calls[name] = (calls[name] ?? 0) + count
  }

  /** A session in the same thread responds synchronously. Reading the counters resets them. */
  #collect(): void {
    this.#session.post('Profiler.takePreciseCoverage', (error, coverage) => {
      if (error !== null) throw error
      for (const { url, functions } of coverage.result) {
        if (!url.startsWith(SOURCES) || url.startsWith(`${SOURCES}rpc/`)) continue
        for (const { functionName, ranges } of functions) {
          const { count } = ranges[0]!
          if (count > 0) this.add(`${url.slice(SOURCES.length)} ${functionName || '(anonymous)'}`, count)
        }
      }
    })
  }
}

let delivering: string | undefined

class CountedProcess extends Process {
  /** Its timers go through `deliver`, like all other events. Reads count as the calls of the system clock would. */
  readonly countedClock: Clock = {
    now: () => {
      counter.add('common/clock.ts now', 1)
      return this.clock.now()
    },
    after: (milliseconds, run) => this.clock.after(milliseconds, () => this.deliver(run)),
    soon: (run) => this.clock.soon(run),
    timeOfDay: () => this.clock.timeOfDay(),
  }

  override deliver(run: () => void): void {
    // While a frame is delivered, its sender is notified. What follows belongs to the receiver again.
    const outer = delivering
    counter.switchTo((delivering = this.name))
    super.deliver(run)
    delivering = outer
    if (outer !== undefined) counter.switchTo(outer)
  }
}

class SteadyNetwork extends Network {
  override delay(): number {
    return this.latencyMs
  }
}

const ignore = (): void => {}
const account = new ClientAccount('10.0.0.1:50000', undefined, 0, {
  clock: { now: () => 0 },
  activate: ignore,
})
const counter = new CallCounter()
const events = new Events()
const network = new SteadyNetwork(events, new Rng(1), NETWORK_MS, { delivered: ignore, lost: ignore })

function runFor(milliseconds: number): void {
  const end = events.now + milliseconds
  while (events.next(end));
}

function startCluster(): Node[] {
  const nodes: Node[] = []
  IDS.forEach((id, i) => {
    const process = new CountedProcess(id, events)
    const temper = healthyDisk(SYNC_MS * (i + 1), SYNC_MS * (i + 1))
    const disk = new SimulatedDisk(events, new Rng(1), temper, {
      written: ignore,
      traced: ignore,
      crashed: ignore,
    })
    events.after(
      0,
      () => void startNode(process, process.countedClock, disk).then((node) => nodes.push(node)),
    )
  })
  runFor(3000)
  return nodes
}

/** Calls a method of etcd's KV service, and lets everything finish that this causes. */
function send(node: Node, method: string, request: Uint8Array, milliseconds = REQUEST_MS): void {
  const path = `/etcdserverpb.KV/${method}`
  let isAnswered = false
  events.after(0, () => {
    counter.switchTo(node.id)
    const call: UnaryCall = {
      path,
      request,
      account,
      address: account.address,
      forwarded: false,
      deadline: Infinity,
      congested: false,
      respond: () => void (isAnswered = true),
      fail({ details }) {
        throw new Error(`${method} failed: ${details}`)
      },
      onCancel: ignore,
    }
    node.forClients.find(({ unary }) => unary.has(path))!.unary.get(path)!(
      Object.assign(new CountedCall(), call),
    )
  })
  runFor(milliseconds)
  if (!isAnswered) throw new Error(`${method} got no response`)
}

/** Takes the median of three requests: one may coincide with a heartbeat, and the next then has no tick to catch up on. */
function measure(nodes: readonly Node[], target: Node, method: string, request: Uint8Array): RequestCalls {
  const runs = [1, 2, 3].map(() => counter.count(() => send(target, method, request)))
  const totalOf = (run: Map<string, Calls>): number => total(...run.values())
  const calls = runs.sort((a, b) => totalOf(a) - totalOf(b))[1]!
  const followers = nodes.filter((node) => !isLeader(node)).map(({ id }) => calls.get(id)!)
  return {
    leader: calls.get(nodes.find(isLeader)!.id)!,
    follower: followers.sort((a, b) => total(b) - total(a))[0]!,
  }
}

function total(...calls: Calls[]): number {
  return calls.flatMap((of) => Object.values(of)).reduce((sum, count) => sum + count, 0)
}

function isLeader({ replica }: Node): boolean {
  return replica.status.role === 'leader'
}

/** A message with these bytes in the fields from 1 on. */
function encode(...fields: Uint8Array[]): Uint8Array {
  const writer = new Writer()
  fields.forEach((bytes, i) => writer.bytes(i + 1, bytes))
  return writer.finish()
}

const results = await outsidePromises(() => {
  const nodes = startCluster()
  const leader = nodes.find(isLeader)!
  const follower = nodes.find((node) => node !== leader)!
  const key = Buffer.from('key')
  // This gives frequent messages their generated codecs.
  for (let i = 0; i < 500; i++) send(follower, 'Put', encode(key, key), WARM_UP_MS)
  // Only a key that has been read is cached.
  for (const node of [leader, follower]) send(node, 'Range', encode(key), WARM_UP_MS)
  runFor(REQUEST_MS - 2 * WARM_UP_MS)
  return {
    put: measure(nodes, leader, 'Put', encode(key, Buffer.alloc(256, 'v'))),
    get: measure(nodes, leader, 'Range', encode(key)),
    'put at a follower': measure(nodes, follower, 'Put', encode(key, Buffer.alloc(256, 'v'))),
    'get at a follower': measure(nodes, follower, 'Range', encode(key)),
  }
})
console.log(JSON.stringify(results))
