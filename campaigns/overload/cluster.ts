import { readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startBalsa } from '../../bench/etcd/balsa-cluster.ts'
import { startEtcd } from '../../bench/etcd/etcd-cluster.ts'
import type { Launcher, System } from '../../bench/etcd/system.ts'
import { NodeCgroups } from './cgroups.ts'

/** Which system runs, and how each node is limited. */
export interface ClusterOptions {
  readonly etcd: boolean
  /** In MiB. */
  readonly memory: number
  readonly cgroup: boolean
}

const BASE_PORT = 27_001
const ETCD_BASE_PORT = 29_001

/** Three nodes on loopback, each with a memory limit. */
export class LimitedCluster implements AsyncDisposable {
  readonly #options: ClusterOptions
  readonly #cgroups: NodeCgroups | undefined
  #dir: string | undefined
  #system: System | undefined

  constructor(options: ClusterOptions) {
    this.#options = options
    this.#cgroups = options.cgroup ? new NodeCgroups(options.memory * 2 ** 20) : undefined
  }

  /** The cluster must be disposed even if this fails. */
  async start(): Promise<System> {
    const { etcd, memory } = this.#options
    const launcher: Launcher = (id, command) =>
      this.#cgroups?.confine(id, command) ?? (etcd ? command : [...command, '--memory', `${memory}MiB`])
    this.#dir = await mkdtemp(join(tmpdir(), 'balsa-overload-'))
    if (etcd) return (this.#system = await startEtcd(this.#dir, ETCD_BASE_PORT, 3, [], launcher))
    const balsa = (this.#system = await startBalsa(join(this.#dir, 'cluster'), BASE_PORT))
    // `cluster start` cannot give each node its own cgroup. Restarting the leader last costs only one election.
    const leader = await balsa.leader()
    for (const member of [...balsa.members().filter(({ id }) => id !== leader.id), leader]) {
      await balsa.kill(member)
      await balsa.restart(member, launcher)
    }
    return balsa
  }

  /** Describes each node that has exited. */
  deaths(): string[] {
    return (this.#system?.members() ?? [])
      .filter(({ pid }) => anonymousMiB(pid) === undefined)
      .map(({ id }) => `${id} ${this.#cgroups?.wasOomKilled(id) ? 'was OOM-killed' : 'died'}`)
  }

  /** The anonymous resident memory of the largest node. */
  largestMiB(): number {
    return Math.max(0, ...(this.#system?.members() ?? []).map(({ pid }) => anonymousMiB(pid) ?? 0))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const system = this.#system
    this.#system = undefined
    if (system) {
      // An overloaded node may take a long time to shut down gracefully.
      await Promise.allSettled(system.members().map((member) => system.kill(member)))
      await system[Symbol.asyncDispose]()
    }
    this.#cgroups?.[Symbol.dispose]()
    if (this.#dir) await rm(this.#dir, { recursive: true, force: true })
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
