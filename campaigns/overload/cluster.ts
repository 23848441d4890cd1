import { readFileSync } from 'node:fs'
import { startBalsa } from '../../bench/clusters/balsa.ts'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { NodeCgroups } from './cgroups.ts'
import type { MemorySample } from './verdict.ts'

/** Which system runs, and how each node is limited. */
export interface ClusterOptions {
  readonly etcd: boolean
  /** In MiB. */
  readonly memory: number
  readonly cgroup: boolean
}

const BASE_PORT = 27_001
const ETCD_BASE_PORT = 29_001

/** Nodes on loopback, each with a memory limit. */
export class LimitedCluster implements AsyncDisposable {
  readonly #options: ClusterOptions
  readonly #cgroups: NodeCgroups | undefined
  #system: Cluster | undefined

  constructor(options: ClusterOptions) {
    this.#options = options
    this.#cgroups = options.cgroup ? new NodeCgroups(options.memory * 2 ** 20) : undefined
  }

  /** The cluster must be disposed even if this fails. */
  async start(nodes = 3): Promise<Cluster> {
    const { etcd, memory } = this.#options
    const launcher = (id: string, command: readonly string[]) =>
      this.#cgroups?.confine(id, command) ?? command
    const flags = this.#cgroups ? [] : ['--memory', `${memory}MiB`]
    return (this.#system = await (etcd
      ? startEtcd({ nodes, basePort: ETCD_BASE_PORT, launcher })
      : startBalsa({ nodes, basePort: BASE_PORT, launcher, flags })))
  }

  /** Describes each node that has exited. */
  deaths(): string[] {
    return (this.#system?.nodes ?? [])
      .filter(({ pid }) => anonymousMiB(pid) === undefined)
      .map(({ id }) => `${id} ${this.#cgroups?.wasOomKilled(id) ? 'was OOM-killed' : 'died'}`)
  }

  /** The anonymous resident memory of the largest node. */
  largestMiB(): number {
    return Math.max(0, ...(this.#system?.nodes ?? []).map(({ pid }) => anonymousMiB(pid) ?? 0))
  }

  /** The anonymous memory of an average node, and how much its ledger lists. Undefined for etcd. */
  async memory(): Promise<MemorySample | undefined> {
    if (this.#options.etcd || this.#system === undefined) return undefined
    const { nodes } = this.#system
    const { BalsaClient } = await import('../../src/index.ts')
    await using client = new BalsaClient({ endpoints: nodes.map(({ address }) => address) })
    const parts = (await client.status()).nodes.flatMap(({ memoryUse = [] }) => memoryUse)
    const mean = (sizes: number[]): number => sizes.reduce((sum, size) => sum + size, 0) / nodes.length
    return {
      processMiB: mean(nodes.map(({ pid }) => anonymousMiB(pid) ?? 0)),
      ledgerMiB: mean(parts.map(({ bytes }) => bytes / 2 ** 20)),
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const system = this.#system
    this.#system = undefined
    await system?.[Symbol.asyncDispose]()
    this.#cgroups?.[Symbol.dispose]()
  }
}

function anonymousMiB(pid: number): number | undefined {
  try {
    // A zombie has a status, but no memory.
    const found = /^RssAnon:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))
    return found ? Number(found[1]) / 1024 : undefined
  } catch {
    return undefined
  }
}
