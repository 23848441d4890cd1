import { spawn, type ChildProcess } from 'node:child_process'
import { BalsaClient } from '../../src/index.ts'
import {
  stopProcess,
  startLocalCluster,
  type Build,
  type LocalCluster,
  type LocalNode,
} from '../local-cluster.ts'
import {
  eventually,
  keyName,
  type Api,
  type Launcher,
  type Member,
  type Pair,
  type System,
} from './system.ts'
import { methodsOf } from './unary.ts'

/** Starts three nodes with `balsa cluster start`, with their data in `dir` or in a temporary directory. */
export async function startBalsa(
  dir?: string,
  fromPort?: number,
  api: Api = 'balsa',
  build: Build = {},
): Promise<BalsaCluster> {
  return new BalsaCluster(await startLocalCluster(3, { ...build, dir, basePort: fromPort }), api)
}

/** The Balsa side of the comparison. */
export class BalsaCluster implements System {
  readonly name = 'balsa'
  readonly api: Api
  readonly put: System['put']
  readonly get: System['get']
  readonly range: System['range']
  readonly #cluster: LocalCluster
  readonly #client: BalsaClient
  /** Nodes that were restarted after a kill, which `balsa cluster start` no longer manages. */
  readonly #restarted = new Map<string, ChildProcess>()

  constructor(cluster: LocalCluster, api: Api) {
    const isNativeApi = api === 'balsa'
    const kv = isNativeApi
      ? methodsOf('balsa/v1/kv.proto', 'balsa.v1.Kv')
      : methodsOf('etcd/rpc.proto', 'etcdserverpb.KV')
    this.api = api
    this.put = kv.Put!
    this.get = isNativeApi ? kv.Get! : kv.Range!
    this.range = kv.Range!
    this.#cluster = cluster
    this.#client = new BalsaClient({ endpoints: [...cluster.endpoints], timeoutMs: 30_000 })
  }

  revisionOf(response: object): number {
    type WithRevision = { readonly revision: number }
    return (
      this.api === 'balsa'
        ? (response as WithRevision)
        : (response as { readonly header: WithRevision }).header
    ).revision
  }

  rangeOf(from: Buffer, to: Buffer, limit: number): object {
    return this.api === 'balsa' ? { range: { from, to, limit } } : { key: from, rangeEnd: to, limit }
  }

  get endpoints(): readonly string[] {
    return this.#cluster.endpoints
  }

  members(): Member[] {
    return this.#cluster.nodes.map((node) => this.#member(node))
  }

  leader(): Promise<Member> {
    return eventually(async () => {
      const { leader, nodes } = await this.#client.status()
      const found = nodes.find(({ id, role, reachable }) => id === leader && reachable && role === 'leader')
      return this.members().find(({ id }) => id === found?.id)
    })
  }

  term(): Promise<number> {
    return eventually(async () => {
      const { leader, nodes } = await this.#client.status()
      return nodes.find(({ id, role }) => id === leader && role === 'leader')?.term ?? undefined
    })
  }

  /** A read returns only its key's revision, so this uses the leader's status. */
  revision(): Promise<number> {
    return eventually(async () => {
      await this.#client.get(keyName(0))
      const { leader, nodes } = await this.#client.status()
      return nodes.find(({ id, role }) => id === leader && role === 'leader')?.revision ?? undefined
    })
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    await this.#client.putMany(pairs.map(({ key, value }) => [key, value] as const))
  }

  async kill(member: Member): Promise<void> {
    const restarted = this.#restarted.get(member.id)
    if (restarted) return stopProcess(restarted, 'SIGKILL')
    process.kill(member.pid, 'SIGKILL')
    await eventually(async () => (isAlive(member.pid) ? undefined : true))
  }

  async transfer(_from: Member, to: Member): Promise<void> {
    await this.#client.transferLeader(to.id)
  }

  /** Starts a killed node without waiting for it. */
  start(member: Member, launcher: Launcher = (_id, command) => command): void {
    const { restartCommand } = this.#cluster.nodes.find(({ id }) => id === member.id)!
    const [program, ...args] = launcher(member.id, ['sh', '-c', `exec ${restartCommand} "$@"`, 'sh'])
    const child = spawn(program!, args, { stdio: 'ignore' })
    this.#restarted.set(member.id, child)
  }

  async restart(member: Member, launcher?: Launcher): Promise<void> {
    this.start(member, launcher)
    await eventually(async () => {
      const { nodes } = await this.#client.status()
      const appliedIndexes = nodes.map(({ lastApplied, reachable }) => (reachable ? lastApplied : null))
      const known = appliedIndexes.filter((index) => index !== null)
      return known.length === 3 && Math.min(...known) === Math.max(...known) ? true : undefined
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client.close()
    await Promise.all([...this.#restarted.values()].map((child) => stopProcess(child, 'SIGTERM')))
    await this.#cluster[Symbol.asyncDispose]()
  }

  #member({ id, clientAddress, pid }: LocalNode): Member {
    return { id, address: clientAddress, pid: this.#restarted.get(id)?.pid ?? pid }
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}
