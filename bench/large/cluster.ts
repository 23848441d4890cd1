import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Pair } from '../etcd/system.ts'
import { methodsOf, UnaryClient } from '../etcd/unary.ts'
import { stopProcess } from '../local-cluster.ts'

/** The offset from a node's client port to its peer port. */
export const PEER_PORT_OFFSET = 50

/** Long enough for any single request to a very large store. */
export const TIMEOUT_MS = 30 * 60_000

export const KV = methodsOf('etcd/rpc.proto', 'etcdserverpb.KV')

/** Member ids are too large for JavaScript numbers. */
const MAINTENANCE = methodsOf('etcd/rpc.proto', 'etcdserverpb.Maintenance', String)

export interface Status {
  readonly header: { readonly memberId: string }
  readonly leader: string
  readonly raftTerm: string
}

/** A process of Balsa or etcd. Both are observed through the etcd API, so that they are treated alike. */
export class Node {
  readonly id: string
  readonly dataDir: string
  readonly address: string
  readonly peerAddress: string
  readonly client: UnaryClient
  readonly #logFile: string
  #child: ChildProcess | undefined

  constructor(dir: string, basePort: number, index: number) {
    this.id = `n${index + 1}`
    this.dataDir = join(dir, this.id)
    this.address = `127.0.0.1:${basePort + index}`
    this.peerAddress = `127.0.0.1:${basePort + PEER_PORT_OFFSET + index}`
    this.client = new UnaryClient(this.address)
    this.#logFile = join(dir, `${this.id}.log`)
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  start([program, ...args]: readonly string[], env: Readonly<Record<string, string>> = {}): void {
    const log = openSync(this.#logFile, 'a')
    const child = spawn(program!, args, { stdio: ['ignore', log, log], env: { ...process.env, ...env } })
    closeSync(log)
    const kill = (): void => void child.kill('SIGKILL')
    process.once('exit', kill)
    child.once('exit', () => process.off('exit', kill))
    this.#child = child
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#child !== undefined) await stopProcess(this.#child, signal)
  }

  status(): Promise<Status> {
    return this.client.call<Status>(MAINTENANCE.Status!, {})
  }

  /** Waits until the node serves a linearizable read. Throws the end of its log if it exits first. */
  async serving(): Promise<void> {
    const deadline = performance.now() + TIMEOUT_MS
    for (; ; await sleep(20)) {
      try {
        await this.client.call(KV.Range!, { key: Buffer.from('probe') }, 1000)
        return
      } catch (error) {
        if ((this.#child!.exitCode ?? this.#child!.signalCode) !== null)
          throw new Error(`${this.id} exited:\n${readFileSync(this.#logFile, 'utf8').slice(-2000)}`, {
            cause: error,
          })
        if (performance.now() > deadline) throw error
      }
    }
  }
}

/** What differs between Balsa and etcd. */
export interface Cluster extends AsyncDisposable {
  readonly nodes: readonly Node[]
  /** The maximum number of keys in one `putMany`. */
  readonly maxBatchKeys: number
  start(node: Node): void
  putMany(pairs: readonly Pair[]): Promise<void>
  /** Starts a stopped node whose data is gone, and resolves once it has all the data and votes again. */
  rebuild(node: Node): Promise<void>
  /** The longest pause of any node's event loop since the last call, in milliseconds. Only Balsa reports it. */
  longestPauseMs(): Promise<number | undefined>
}

/** Returns a follower, or the only node. */
export async function followerOf({ nodes }: Cluster): Promise<Node> {
  for (const node of nodes) {
    const { leader, header } = await node.status()
    if (leader !== header.memberId) return node
  }
  return nodes[0]!
}

export async function termOf({ nodes }: Cluster): Promise<number> {
  const statuses = await Promise.all(nodes.map((node) => node.status()))
  return Math.max(...statuses.map(({ raftTerm }) => Number(raftTerm)))
}

export async function stopNodes(nodes: readonly Node[]): Promise<void> {
  for (const { client } of nodes) client[Symbol.dispose]()
  await Promise.all(nodes.map((node) => node.stop('SIGTERM')))
}
