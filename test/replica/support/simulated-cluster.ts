import assert from 'node:assert/strict'
import { pino } from 'pino'
import { clientAddress, peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { healthyDisk, SimulatedDisk } from '../../../campaigns/sim/engine/disk.ts'
import { Events } from '../../../campaigns/sim/engine/events.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { Network } from '../../../campaigns/sim/engine/network.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { type NodeConfig, resolveConfig } from '../../../src/config/config.ts'
import { loadReplica, type LoadOptions } from '../../../src/replica/loading.ts'
import { Replica } from '../../../src/replica/replica.ts'
import { StreamTransport } from '../../../src/transport/stream-transport.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { RecordedWrite } from './driven.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import { pingMethod } from '../../../src/wire/services.ts'
import type { DiskBehavior } from '../../../campaigns/sim/engine/io.ts'
import type { Link } from '../../../campaigns/sim/engine/link.ts'

const ignore = (): void => {}

/** Replicas n1, n2, … on the simulator's clock, network and disks, for tests that script each step. */
export class SimulatedCluster {
  readonly ids: readonly string[]
  /** The log messages of all nodes, as `id: message`. */
  readonly log: string[] = []
  readonly events = new Events()
  readonly network = new Network(this.events, new Rng(1), 1, { delivered: ignore, lost: ignore })
  readonly #settingsOf: (id: string) => Partial<NodeConfig>
  readonly #disks = new Map<string, SimulatedDisk>()
  readonly #processes = new Map<string, Process>()
  readonly #replicas = new Map<string, Replica>()

  private constructor(size: number, settingsOf: (id: string) => Partial<NodeConfig>) {
    this.ids = Array.from({ length: size }, (_, i) => `n${i + 1}`)
    this.#settingsOf = settingsOf
  }

  /** Runs `script` once the cluster has a leader. */
  static run(
    size: number,
    settingsOf: (id: string) => Partial<NodeConfig>,
    script: (cluster: SimulatedCluster) => void,
  ): Promise<void> {
    return outsidePromises(() => {
      const cluster = new SimulatedCluster(size, settingsOf)
      for (const id of cluster.ids) cluster.start(id)
      cluster.advance(3000)
      assert.ok(cluster.leader)
      script(cluster)
    })
  }

  get running(): string[] {
    return this.ids.filter((id) => this.#replicas.has(id))
  }

  get leader(): string {
    return this.running.find((id) => this.replica(id).status.role === 'leader') ?? ''
  }

  get followers(): string[] {
    return this.running.filter((id) => id !== this.leader)
  }

  replica(id: string): Replica {
    return this.#replicas.get(id)!
  }

  process(id: string): Process {
    return this.#processes.get(id)!
  }

  advance(milliseconds: number): void {
    const end = this.events.now + milliseconds
    this.events.schedule(end, ignore)
    while (this.events.next(end));
  }

  /** Leaves a node's disk with less than `--min-free-bytes`, or frees it again. */
  setLowOnSpace(id: string, isLow = true): void {
    this.#disks.get(id)!.behavior.freeBytes = isLow ? 1000 : 2 ** 40
  }

  setSyncMs(id: string, syncMs: number): void {
    Object.assign(this.#disks.get(id)!.behavior, { syncMs, maxSyncMs: syncMs })
  }

  /** Changes a node's links in both directions. */
  setLinks(id: string, change: Partial<Link>, others = this.ids): void {
    for (const other of others)
      for (const link of [this.network.link(id, other), this.network.link(other, id)])
        Object.assign(link, change)
  }

  hangDisk(id: string, hangs: DiskBehavior['hangs'] = true): void {
    this.#disks.get(id)!.behavior.hangs = hangs
  }

  write(value = 'v', key = 'k'): void {
    const write = new RecordedWrite(key, value)
    this.replica(this.leader).store.write(decodeCommand(write.data), write)
  }

  start(id: string, options: Pick<LoadOptions, 'pickIncarnation' | 'summaries'> = {}): void {
    const process = new Process(id, this.events)
    this.#processes.set(id, process)
    const watcher = { written: ignore, traced: ignore, crashed: ignore }
    if (!this.#disks.has(id))
      this.#disks.set(id, new SimulatedDisk(this.events, new Rng(1), healthyDisk(1, 1), watcher))
    this.events.after(0, () => void this.#start(id, process, options))
  }

  /** Stops a node as SIGTERM does. */
  stop(id: string, drainMs = 0, isUrgent?: () => boolean): void {
    const replica = this.replica(id)
    const stop = async (): Promise<void> => {
      await replica.prepareStop(() => this.process(id).sleep(drainMs), isUrgent)
      await replica.stop()
      this.kill(id)
    }
    this.events.after(0, () => void stop())
  }

  /** @param losesPower leaves its connections open at the other end */
  kill(id: string, losesPower = false): void {
    this.#replicas.delete(id)
    this.process(id).kill()
    this.#disks.get(id)!.crash(losesPower)
    this.network.died(this.process(id), losesPower)
  }

  /** Gives a node that is down an empty disk. */
  wipe(id: string): void {
    this.#disks.delete(id)
  }

  async #start(id: string, process: Process, options: Partial<LoadOptions>): Promise<void> {
    const { clock } = process
    const write = (line: string): void =>
      void this.log.push(`${id}: ${(JSON.parse(line) as { msg: string }).msg}`)
    const logger = pino({}, { write })
    const peers = new Map(this.ids.map((peer) => [peer, peerAddress(peer)]))
    const config = { ...resolveConfig({}).config, id, peers, voters: peers.size, ...this.#settingsOf(id) }
    const disk = this.#disks.get(id)!.mount(process)
    const loaded = await loadReplica(config, { disk, clock, logger, pickIncarnation: () => 1, ...options })
    const { clusterId, incarnation } = loaded.directory.identity
    const self = { id, incarnation, clientAddress: clientAddress(id) }
    const transport = new StreamTransport({
      ...{ self, clusterId, logger, clock, electionMs: config.electionMs, peers: loaded.members.others },
      dial: this.network.dialer(process, config.electionMs),
      random: () => 0.5,
    })
    const replica = new Replica(config, loaded, {
      ...self,
      transport,
      logger,
      clock,
      scheduler: new Scheduler(clock),
      sentBytes: () => this.network.uplink(id).totalBytes,
      seed: this.ids.indexOf(id),
    })
    const handlers = new Map(transport.streamHandlers)
    handlers.set(pingMethod.path, (stream) => replica.speed.accept(stream))
    this.network.listen(peerAddress(id), process, handlers)
    await replica.start(peerAddress(id))
    this.#replicas.set(id, replica)
  }
}
