// A long, ordinary life. The live data stays small, so a cost may grow only with the history.
import { rm } from 'node:fs/promises'
import type { BalsaCluster } from '../../bench/clusters/balsa.ts'
import { ETCD_KV, type NodeProcess } from '../../bench/clusters/node.ts'
import { BalsaClient } from '../../src/index.ts'

export const HOT_KEY = 'leader/heartbeat'
export const ROOT = Object.freeze({ user: 'root', password: 'an ordinary password' })

/** Expiring keys and the records of jobs last this long, in milliseconds. */
export const TTL_MS = 2000

/** Concurrent puts are cheap, and give the hot key many versions in a short run. */
const HOT_PUTS_PER_BURST = 100

/** Every step is a few calls, one after the other, so that most writes are alone in their record of the log. */
export class Life {
  /** The number of steps so far. */
  age = 0
  readonly #cluster: BalsaCluster

  constructor(cluster: BalsaCluster) {
    this.#cluster = cluster
  }

  async work(steps: number): Promise<void> {
    const leader = await this.#cluster.leader()
    for (const end = this.age + steps; this.age < end; this.age++) await this.#step(this.age, leader)
  }

  /** What happens to a cluster now and then. The first node keeps its disk, and so the whole log. */
  async upheaval(): Promise<void> {
    const cluster = this.#cluster
    await this.#logins()
    const leader = await cluster.leader()
    await leader.stop('SIGKILL')
    cluster.start(leader)
    await cluster.ready()
    await this.replace(cluster.nodes[2]!)
  }

  async replace(node: NodeProcess): Promise<void> {
    await node.stop('SIGTERM')
    await rm(node.dataDir, { recursive: true })
    await this.#cluster.rebuild(node)
  }

  async #step(age: number, leader: NodeProcess): Promise<void> {
    const { client, endpoints } = this.#cluster
    const id = String(age).padStart(9, '0')
    await client.put(HOT_KEY, id)
    if (age % 2 === 0) {
      await client.put(`queue/${id}`, 'task')
      await client.delete(`queue/${id}`)
    } else await client.put(`session/${id}`, 'user', { ttlMs: TTL_MS })
    if (age % 5 === 0)
      await leader.client.call(ETCD_KV.Put!, {
        key: Buffer.from(`config/${age % 100}`),
        value: Buffer.from(id),
      })
    if (age % 10 === 1) await client.lock(`orders/${age % 160}`, () => {})
    if (age % 10 === 2) await client.runOnce(`tick/${id}`, () => {}, { rememberMs: TTL_MS })
    if (age % 20 === 3)
      await Promise.all(Array.from({ length: HOT_PUTS_PER_BURST }, () => client.put(HOT_KEY, id)))
    if (age % 100 === 4) {
      await using visitor = new BalsaClient({ endpoints, name: `visitor-${id}`, timeoutMs: 60_000 })
      await visitor.increment('visits')
    }
  }

  /** Access control is on only meanwhile, because the other clients have no login. */
  async #logins(): Promise<void> {
    const cluster = this.#cluster
    await cluster.run(['auth', 'enable'])
    for (let i = 0; i < 5; i++) {
      await using client = new BalsaClient({ endpoints: cluster.endpoints, login: ROOT, timeoutMs: 60_000 })
      for (let j = 0; j < 20; j++)
        await client.revokeToken((await client.issueToken({ ttlMs: 60_000 })).token)
    }
    await cluster.run(['auth', 'disable', '--user', `${ROOT.user}:${ROOT.password}`])
  }
}
