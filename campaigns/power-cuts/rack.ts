import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Writer } from '../../test/cluster/support/writer.ts'
import { type Flags, TestCluster, type TestNode } from '../../test/support/cluster.ts'
import { type FileSystem, LoopDisk } from './loop-disk.ts'
import { Tracer } from './tracer.ts'

/** Checkpoints and trimming happen all the time, and a node that misses a second needs a snapshot. */
const FLAGS: Flags = {
  '--checkpoint-interval-ms': '200',
  '--log-keep-bytes': '16KiB',
  '--log-tail-bytes': '16KiB',
  '--write-mode': 'nilext',
  '--min-free-bytes': '0',
  '--stop-wait-ms': '0',
}

/** A node with a disk of its own. */
export interface Machine {
  readonly node: TestNode
  readonly disk: LoopDisk
  readonly tracer: Tracer
  readonly dataDir: string
}

/** A cluster whose machines can lose power, under a load of ordinary and fast writes. */
export class Rack implements AsyncDisposable {
  readonly cluster: TestCluster
  readonly machines: readonly Machine[]
  /** Further flags for the nodes' next starts. */
  flags: Flags = {}
  #writers: Writer[] = []
  readonly #stopped: Writer[] = []

  private constructor(cluster: TestCluster, type: FileSystem) {
    this.cluster = cluster
    this.machines = cluster.nodes.map((node) => {
      const disk = new LoopDisk(type)
      return { node, disk, tracer: new Tracer(), dataDir: join(disk.path, 'data') }
    })
  }

  static async create(type: FileSystem, nodes: number): Promise<Rack> {
    return new Rack(await TestCluster.create({ nodes, flags: FLAGS }), type)
  }

  /** The number of writes that were acknowledged. */
  get acknowledged(): number {
    return [...this.#stopped, ...this.#writers].reduce((sum, each) => sum + each.acknowledged.length, 0)
  }

  /** Starts the nodes that are not running. @param under the command to run them under. Default: their tracers */
  powerOn(under?: readonly string[]): void {
    for (const { node, dataDir, tracer } of this.machines)
      if (!node.running) node.start({ '--data': dataDir, ...this.flags }, { under: under ?? tracer.command })
  }

  /** Cuts the power of these machines, and of any further disks, at the same instant. */
  async cut(machines: readonly Machine[], ...disks: LoopDisk[]): Promise<void> {
    await Promise.all(machines.filter(({ node }) => node.running).map(({ node }) => node.kill()))
    await Promise.all([...machines.map(({ disk }) => disk), ...disks].map((disk) => disk.cutPower()))
  }

  /** Waits until every node is ready. None may exit or need an operator. */
  async untilReady(): Promise<void> {
    for (const { node } of this.machines) {
      await this.cluster.until(`${node.id} to be ready`, async () => {
        assert.ok(node.running, `${node.id} did not start:\n${node.log.slice(-2000)}`)
        const response = await fetch(`http://${node.clientAddress}/readyz`).catch(() => undefined)
        return response?.ok
      })
    }
  }

  async leader(): Promise<Machine> {
    const leader = await this.cluster.leader()
    return this.machines.find(({ node }) => node === leader)!
  }

  /** Starts the load, and resolves once some writes of each kind are acknowledged. */
  async startWriting(valueBytes = 100): Promise<void> {
    this.#writers = [false, true].map((fast) => {
      const prefix = `${fast ? 'fast' : 'put'}/${this.#stopped.length}`
      const client = this.cluster.client({ timeoutMs: 60_000 })
      return new Writer(client, { prefix, inFlight: 4, pauseMs: 5, valueBytes, fast })
    })
    await this.moreWrites()
  }

  async moreWrites(count = 20): Promise<void> {
    await Promise.all(this.#writers.map((writer) => writer.more(count)))
  }

  async stopWriting(): Promise<void> {
    const writers = this.#writers.splice(0)
    this.#stopped.push(...writers)
    await Promise.all(writers.map((writer) => writer.stop()))
  }

  /** Stops the load, and asserts that every acknowledged write was applied exactly once, on every node. */
  async verify(): Promise<void> {
    await this.stopWriting()
    await this.cluster.converged()
    for (const writer of this.#stopped) await writer.verify(this.cluster.client())
  }

  /** The number of acknowledged writes that are missing. */
  async countLost(): Promise<number> {
    const verdicts = await Promise.all(this.#stopped.map((writer) => writer.verdict(this.cluster.client())))
    return verdicts.reduce((sum, { lost }) => sum + lost.length, 0)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]()
    for (const { disk, tracer } of this.machines) for (const part of [disk, tracer]) part[Symbol.dispose]()
  }
}
