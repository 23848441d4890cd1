import assert from 'node:assert/strict'
import { clientAddress, peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { healthyDisk, SimulatedDisk } from '../../../campaigns/sim/engine/disk.ts'
import { Events } from '../../../campaigns/sim/engine/events.ts'
import { clientPortOf, environmentOf, peerPortOf, SILENT } from '../../../campaigns/sim/engine/machine.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { Network } from '../../../campaigns/sim/engine/network.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { createClient } from '../../../campaigns/sim/workload/library.ts'
import type { BalsaClient } from '../../../src/client/client.ts'
import { type NodeConfig, resolveConfig } from '../../../src/config/config.ts'
import { loadReplica } from '../../../src/replica/loading.ts'
import type { Replica } from '../../../src/replica/replica.ts'
import { assembleNode } from '../../../src/server/assembly.ts'

const IDS = ['n1', 'n2', 'n3']
const SAMPLE_MS = 250
/** The longest wait behind the data of other connections. */
const ROUTER_QUEUE_MS = 100
const ignore = (): void => {}

export interface Conditions {
  readonly syncMs?: number
  /** The bytes that a disk writes per second. */
  readonly diskRate?: number
  /** Whose disks are that slow. Default: all */
  readonly slow?: 'one follower' | 'both followers' | 'all'
  /** The uplink of each node. */
  readonly megabits?: number
  readonly clientMegabits?: number
  /** Between any two hosts. */
  readonly roundTripMs?: number
}

/** What the clients saw during a period. */
export interface Outcome {
  bytesPerSecond: number
  /** The longest time of a write, and of a read by the writer or by another client. */
  writeMs: number
  readMs: number
  /** The longest time of a small write by that other client. */
  smallWriteMs: number
  /** The longest time for which an acknowledged write was missing from a follower's disk. */
  lagMs: number
}

type CallKind = 'writeMs' | 'readMs' | 'smallWriteMs'

const NO_OUTCOME: Outcome = { bytesPerSecond: 0, writeMs: 0, readMs: 0, smallWriteMs: 0, lagMs: 0 }

/** Three whole nodes and library clients in virtual time. One client writes a lot, and another one a little. Both keep reading. */
export class LoadedCluster {
  /** Whether the other client writes. Set it before the first conditions. */
  hasSmallWrites = true
  readonly #events = new Events()
  readonly #network = new Network(this.#events, new Rng(1), 0.05, { delivered: ignore, lost: ignore })
  readonly #disks = new Map<string, SimulatedDisk>()
  readonly #replicas = new Map<string, Replica>()
  readonly #process = new Process('writer', this.#events)
  readonly #writer = this.#connect(this.#process)
  /** The start of each call in progress. */
  readonly #calls = new Set<{ readonly kind: CallKind; readonly at: number }>()
  readonly #commits: { readonly at: number; readonly index: number }[] = []
  readonly #errors: unknown[] = []
  #leader = ''
  #hasClients = false
  #writtenBytes = 0
  #outcome: Outcome = { ...NO_OUTCOME }

  static run(settings: Partial<NodeConfig>, script: (cluster: LoadedCluster) => void): Promise<void> {
    return outsidePromises(() => {
      const cluster = new LoadedCluster()
      cluster.#start(settings)
      script(cluster)
    })
  }

  set({
    syncMs = 1,
    diskRate = Infinity,
    slow = 'all',
    megabits = Infinity,
    clientMegabits = Infinity,
    roundTripMs = 0,
  }: Conditions): void {
    const followers = IDS.filter((id) => id !== this.#leader)
    const slowIds = { 'one follower': followers.slice(0, 1), 'both followers': followers, all: IDS }[slow]
    for (const [id, { behavior, queue }] of this.#disks) {
      behavior.addedSyncMs = slowIds.includes(id) ? syncMs - 1 : 0
      queue.bytesPerMs = slowIds.includes(id) ? diskRate / 1000 : Infinity
      Object.assign(this.#network.uplink(id), { bytesPerMs: megabits * 125, maxWaitMs: ROUTER_QUEUE_MS })
      for (const other of [...IDS, 'writer', 'reader'])
        this.#network.link(id, other).addedMs = this.#network.link(other, id).addedMs = roundTripMs / 2
    }
    this.#network.uplink('writer').bytesPerMs = clientMegabits * 125
    if (!this.#hasClients) this.#startClients()
  }

  /** Starts writes at a steady rate, whether or not the earlier ones have finished. */
  writeSteadily(bytesPerSecond: number, valueBytes: number): void {
    this.#repeat(async () => {
      this.#write(valueBytes).catch((error: unknown) => this.#errors.push(error))
      await this.#process.sleep((1000 * valueBytes) / bytesPerSecond)
    })
  }

  /** Keeps this many bytes of writes in progress. */
  writeGreedily(pendingBytes: number, valueBytes: number, clients = 1): void {
    const writers = [this.#writer, ...Array.from({ length: clients - 1 }, () => this.#connect(this.#process))]
    for (let i = 0; i < pendingBytes / valueBytes; i++)
      this.#repeat(() => this.#write(valueBytes, writers[i % clients]))
  }

  /** The size of the writes that the leader has received and not answered. */
  get bytesAtLeader(): number {
    return this.#replicas.get(this.#leader)!.load.bytes
  }

  /** Lets time pass. No call may fail, and the leader must stay. */
  observe(milliseconds: number): Outcome {
    const outcome = (this.#outcome = { ...NO_OUTCOME })
    this.#writtenBytes = 0
    for (let elapsed = 0; elapsed < milliseconds; elapsed += SAMPLE_MS) {
      this.#advance(SAMPLE_MS)
      this.#sample()
    }
    assert.deepEqual(this.#errors, [])
    return { ...outcome, bytesPerSecond: (1000 * this.#writtenBytes) / milliseconds }
  }

  #sample(): void {
    const [{ now }, outcome] = [this.#events, this.#outcome]
    const { role, commitIndex, followers } = this.#replicas.get(this.#leader)!.core.view()
    assert.equal(role, 'leader')
    this.#commits.push({ at: now, index: commitIndex })
    const stored = Math.min(...followers.map(({ matchIndex }) => matchIndex))
    const missing = this.#commits.find(({ index }) => index > stored)
    outcome.lagMs = Math.max(outcome.lagMs, now - (missing?.at ?? now))
    for (const { kind, at } of this.#calls) outcome[kind] = Math.max(outcome[kind], now - at)
  }

  /** The value is only compared with, so that it does not fill the state. */
  async #write(valueBytes: number, client = this.#writer): Promise<void> {
    await this.#time('writeMs', client.cas('key', { value: Buffer.alloc(valueBytes) }, 'replaced'))
    this.#writtenBytes += valueBytes
  }

  async #time(kind: CallKind, result: Promise<unknown>): Promise<void> {
    const call = { kind, at: this.#events.now }
    this.#calls.add(call)
    await result
    this.#calls.delete(call)
    this.#outcome[kind] = Math.max(this.#outcome[kind], this.#events.now - call.at)
  }

  #probe(kind: CallKind, call: () => Promise<unknown>): void {
    this.#repeat(async () => {
      await this.#time(kind, call())
      await this.#process.sleep(SAMPLE_MS)
    })
  }

  #repeat(step: () => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      for (;;) await step()
    }
    this.#events.after(0, () => void loop().catch((error: unknown) => this.#errors.push(error)))
  }

  #advance(milliseconds: number): void {
    const end = this.#events.now + milliseconds
    this.#events.schedule(end, ignore)
    while (this.#events.next(end));
  }

  #connect(process: Process): BalsaClient {
    return createClient(process, { network: this.#network, plan: { timeoutMs: 120_000 } }, IDS, new Rng(1))
  }

  #start(settings: Partial<NodeConfig>): void {
    for (const id of IDS) this.#events.after(0, () => void this.#startNode(id, settings))
    this.#advance(5 * (settings.electionMs ?? 1000))
    this.#leader = IDS.find((id) => this.#replicas.get(id)!.status.role === 'leader')!
  }

  /** They connect under the first conditions. */
  #startClients(): void {
    this.#hasClients = true
    const other = this.#connect(new Process('reader', this.#events))
    this.#probe('readMs', () => this.#writer.get('key'))
    this.#probe('readMs', () => other.get('key'))
    if (this.hasSmallWrites) this.#probe('smallWriteMs', () => other.put('small', ''))
    this.#events.after(0, () => void this.#write(1))
    this.#advance(5000)
  }

  async #startNode(id: string, settings: Partial<NodeConfig>): Promise<void> {
    const [network, process] = [this.#network, new Process(id, this.#events)]
    const watcher = { written: ignore, traced: ignore, crashed: ignore }
    const disk = new SimulatedDisk(this.#events, new Rng(1), healthyDisk(1, 1), watcher)
    this.#disks.set(id, disk)
    const peers = new Map(IDS.map((peer) => [peer, peerAddress(peer)]))
    const config = { ...resolveConfig({}).config, id, peers, slowLeaderHandover: false, ...settings }
    const { clock } = process
    const options = { disk: disk.mount(process), clock, logger: SILENT, pickIncarnation: () => 1 }
    const loaded = await loadReplica(config, options)
    const node = assembleNode(config, loaded, {
      ...environmentOf(config, loaded, process, network),
      seed: IDS.indexOf(id),
      instruments: { transportOptions: { random: () => 0.5 } },
    })
    network.listen(peerAddress(id), process, peerPortOf(node, loaded))
    network.listen(clientAddress(id), process, clientPortOf(node))
    this.#replicas.set(id, node.replica)
    await node.start(peerAddress(id))
  }
}
