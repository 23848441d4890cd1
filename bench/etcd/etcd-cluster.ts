import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, mkdirSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { stopProcess } from '../local-cluster.ts'
import { freeBasePort } from '../ports.ts'
import { eventually, keyName, type Launcher, type Member, type Pair, type System } from './system.ts'
import { PROGRAMS } from './preconditions.ts'
import { methodsOf, UnaryClient } from './unary.ts'

const PEER_PORT_OFFSET = 50

/** etcd's defaults in milliseconds, spelled out because Balsa's defaults are meant to match them. */
const TIMING = ['--heartbeat-interval', '100', '--election-timeout', '1000']

interface Status {
  readonly header: { readonly memberId: string }
  readonly leader: string
  readonly raftTerm: string
}

interface KvResponse {
  readonly header: { readonly revision: number }
}

/**
 * Starts etcd members on loopback with default settings (fsync on), with their data and logs in `dir`.
 * @param flags extra flags for each member, which override the defaults
 */
export async function startEtcd(
  dir: string,
  fromPort: number,
  count = 3,
  flags: readonly string[] = [],
  launcher: Launcher = (_id, command) => command,
): Promise<System> {
  const base = await freeBasePort(fromPort, count, PEER_PORT_OFFSET)
  const members = Array.from(
    { length: count },
    (_, i) => new EtcdMember(dir, base, i, count, flags, launcher),
  )
  for (const member of members) member.start()
  const system = new EtcdCluster(members)
  try {
    await system.leader()
  } catch (error) {
    await system[Symbol.asyncDispose]()
    throw error
  }
  return system
}

class EtcdCluster implements System {
  readonly name = 'etcd'
  readonly api = 'etcd'
  readonly put: System['put']
  readonly get: System['get']
  readonly range: System['range']
  readonly #kv = methodsOf('etcd/rpc.proto', 'etcdserverpb.KV')
  /** Member ids are too large for JavaScript numbers. */
  readonly #maintenance = methodsOf('etcd/rpc.proto', 'etcdserverpb.Maintenance', String)
  readonly #members: readonly EtcdMember[]

  constructor(members: readonly EtcdMember[]) {
    this.#members = members
    this.put = this.#kv.Put!
    this.get = this.#kv.Range!
    this.range = this.#kv.Range!
  }

  revisionOf(response: object): number {
    return (response as KvResponse).header.revision
  }

  rangeOf(key: Buffer, rangeEnd: Buffer, limit: number): object {
    return { key, rangeEnd, limit }
  }

  members(): Member[] {
    return this.#members.map(({ id, address, pid }) => ({ id, address, pid }))
  }

  leader(): Promise<Member> {
    return eventually(async () => {
      for (const { id, address, pid, client } of this.#members) {
        const status = await client.call<Status>(this.#maintenance.Status!, {}, 2000).catch(() => undefined)
        if (status && status.leader !== '0' && status.leader === status.header.memberId) {
          return { id, address, pid }
        }
      }
      return undefined
    })
  }

  async term(): Promise<number> {
    const { client } = this.#memberOf(await this.leader())
    return Number((await client.call<Status>(this.#maintenance.Status!, {})).raftTerm)
  }

  async revision(): Promise<number> {
    const response = await this.#members[0]!.client.call<KvResponse>(this.get, { key: keyName(0) })
    return response.header.revision
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    const success = pairs.map((pair) => ({ requestPut: pair }))
    await this.#members[0]!.client.call(this.#kv.Txn!, { success })
  }

  kill(member: Member): Promise<void> {
    return this.#memberOf(member).stop('SIGKILL')
  }

  async transfer(from: Member, to: Member): Promise<void> {
    const { header } = await this.#memberOf(to).client.call<Status>(this.#maintenance.Status!, {})
    await this.#memberOf(from).client.call(this.#maintenance.MoveLeader!, { targetID: header.memberId })
  }

  restart(member: Member): Promise<void> {
    const restarted = this.#memberOf(member)
    restarted.start()
    return eventually(async () => {
      await restarted.client.call(this.get, { key: keyName(0) }, 2000)
      return true
    }).then(() => undefined)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { client } of this.#members) client[Symbol.dispose]()
    await Promise.all(this.#members.map((member) => member.stop('SIGKILL')))
  }

  #memberOf({ id }: Member): EtcdMember {
    return this.#members.find((member) => member.id === id)!
  }
}

class EtcdMember {
  readonly id: string
  readonly address: string
  readonly client: UnaryClient
  readonly #log: string
  readonly #command: readonly string[]
  #child: ChildProcess | undefined

  constructor(
    dir: string,
    base: number,
    index: number,
    count: number,
    flags: readonly string[],
    launcher: Launcher,
  ) {
    const peerUrl = (i: number): string => `http://127.0.0.1:${base + PEER_PORT_OFFSET + i}`
    this.id = `e${index + 1}`
    this.address = `127.0.0.1:${base + index}`
    this.client = new UnaryClient(this.address)
    mkdirSync(dir, { recursive: true })
    this.#log = join(dir, `${this.id}.log`)
    const cluster = Array.from({ length: count }, (_, i) => `e${i + 1}=${peerUrl(i)}`)
    const clientUrl = `http://${this.address}`
    this.#command = launcher(this.id, [
      PROGRAMS.etcd.file,
      ...['--name', this.id, '--data-dir', join(dir, this.id)],
      ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
      ...['--listen-peer-urls', peerUrl(index), '--initial-advertise-peer-urls', peerUrl(index)],
      ...['--initial-cluster', cluster.join(',')],
      ...TIMING,
      ...flags,
    ])
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  start(): void {
    const log = openSync(this.#log, 'a')
    const child = spawn(this.#command[0]!, this.#command.slice(1), { stdio: ['ignore', log, log] })
    closeSync(log)
    // Make sure that the member does not outlive this process.
    const killChild = (): void => void child.kill('SIGKILL')
    process.once('exit', killChild)
    child.once('exit', () => process.off('exit', killChild))
    this.#child = child
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#child !== undefined) await stopProcess(this.#child, signal)
  }
}
