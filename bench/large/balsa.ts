import { setTimeout as sleep } from 'node:timers/promises'
import { ALLOCATOR_SETTINGS, nodeFlags } from '../../src/cli/node-flags.ts'
import { BalsaClient } from '../../src/index.ts'
import { runBalsa } from '../command.ts'
import { eventually, type Pair } from '../etcd/system.ts'
import { CLI } from '../local-cluster.ts'
import { type Cluster, type Node, stopNodes, TIMEOUT_MS } from './cluster.ts'

/** Balsa with the settings that the manual recommends, and a memory limit. */
export class BalsaCluster implements Cluster {
  readonly nodes: readonly Node[]
  readonly client: BalsaClient
  readonly maxBatchKeys = 2000
  readonly memoryMib: number
  readonly #name: string

  constructor(nodes: readonly Node[], memoryMib: number, name = 'large') {
    this.nodes = nodes
    this.memoryMib = memoryMib
    this.#name = name
    this.client = new BalsaClient({ endpoints: nodes.map(({ address }) => address), timeoutMs: TIMEOUT_MS })
  }

  start(node: Node): void {
    const peers = this.nodes.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',')
    const command = [
      ...[process.env.BALSA_NODE ?? process.execPath, ...nodeFlags([]), CLI, 'serve'],
      ...['--id', node.id, '--data', node.dataDir, '--peers', peers, '--cluster-name', this.#name],
      ...['--listen', node.address, '--peer-listen', node.peerAddress, '--memory', `${this.memoryMib}MiB`],
    ]
    node.start(command, ALLOCATOR_SETTINGS)
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    await this.client.putMany(pairs.map(({ key, value }) => [key, value] as const))
  }

  /** Runs a `balsa` command against this cluster. */
  run(args: readonly string[]): ReturnType<typeof runBalsa> {
    return runBalsa([...args, '--endpoints', this.nodes.map(({ address }) => address).join(',')])
  }

  async rebuild(node: Node): Promise<void> {
    this.start(node)
    // This fails until the leader has seen the empty node.
    await eventually(() => this.run(['members', 'replace', node.id, '--learner']))
    // A node that is still loading its snapshot forwards reads, so they say nothing about its own state.
    for (let target = Infinity; ; await sleep(500)) {
      const { nodes } = await this.client.status()
      if ((nodes.find(({ id }) => id === node.id)?.revision ?? 0) >= target) break
      target = nodes.find(({ role }) => role === 'leader')?.revision ?? Infinity
    }
    await eventually(() => this.run(['members', 'promote', node.id]), TIMEOUT_MS)
  }

  async longestPauseMs(): Promise<number> {
    const pattern = /^nodejs_eventloop_lag_max_seconds (\S+)$/m
    const values = this.nodes.map(async ({ address }) => {
      // A connection that is kept alive may be closed just as it is reused.
      const response = await fetch(`http://${address}/metrics`, { headers: { connection: 'close' } })
      return Number(pattern.exec(await response.text())?.[1] ?? 0)
    })
    return 1000 * Math.max(...(await Promise.all(values)))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close()
    await stopNodes(this.nodes)
  }
}

/** Waits until the archive has a base, and has reached the revision that the cluster had by then. */
export async function waitForArchive(client: BalsaClient): Promise<void> {
  let revision: number | undefined
  for (; ; await sleep(100)) {
    const leader = (await client.status()).nodes.find(({ role }) => role === 'leader')
    if (leader?.archive?.error) throw new Error(leader.archive.error)
    if (leader?.archive?.baseAtMs && leader.archive.revision >= (revision ??= leader.revision!)) return
  }
}
