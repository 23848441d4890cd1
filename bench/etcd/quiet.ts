import { EventEmitter, once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client, credentials, type ClientDuplexStream } from '@grpc/grpc-js'
import { usageOf } from '../processes.ts'
import { percentileOf } from '../statistics.ts'
import { keyName, type Cluster } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { methodsOf, UnaryClient } from '../clusters/unary.ts'

/** The latencies of individual calls on an otherwise idle cluster, and its memory usage. */
export interface QuietResult {
  readonly system: string
  /** Latencies in milliseconds, keyed by the member's role and the name of the call. */
  readonly calls: Readonly<Record<string, { readonly median: number; readonly p95: number }>>
  /** The leader's memory excluding mapped files, right after the keys were written. */
  readonly leaderBytes: number
}

const ROUNDS = 25
/** The pause between the puts of a steady trickle, in milliseconds. */
const TRICKLE_MS = 10
const PREFIX = 'quiet/'
const KEY = Buffer.from(`${PREFIX}key`)

const kv = methodsOf('etcd/rpc.proto', 'etcdserverpb.KV')
const leases = methodsOf('etcd/rpc.proto', 'etcdserverpb.Lease', String)
const { Watch } = methodsOf('etcd/rpc.proto', 'etcdserverpb.Watch')
const locks = methodsOf('etcd/lock.proto', 'v3lockpb.Lock')

/** Returns the leader's current memory usage, excluding the executable and mapped files. */
export async function leaderBytesOf(system: Cluster): Promise<number> {
  const usage = usageOf((await system.leader()).pid)
  return usage === undefined ? 0 : usage.rssBytes - usage.fileBytes
}

/**
 * Times one call at a time through etcd's API, each after a pause: at each member in turn, then at a newly elected
 * leader.
 */
export async function measureQuiet(system: Cluster): Promise<Omit<QuietResult, 'leaderBytes'>> {
  const times = new Map<string, number[]>()
  const members = system.nodes
  const callAs = (role: string, member: NodeProcess): Promise<void> => {
    const next = members[(members.findIndex(({ id }) => id === member.id) + 1) % members.length]!
    // The duel times plain puts and gets at the other roles.
    return callMember(member, next, role === 'new leader', (call, milliseconds) => {
      const name = `${role}: ${call}`
      times.set(name, [...(times.get(name) ?? []), milliseconds])
    })
  }
  const leader = await system.leader()
  const followers = members.filter(({ id }) => id !== leader.id)
  await callAs('leader', leader)
  for (const follower of followers) await callAs('follower', follower)
  await system.transferTo(followers[0]!)
  await callAs('new leader', followers[0]!)
  const calls = [...times].map(([name, all]) => {
    const sorted = all.toSorted((a, b) => a - b)
    return [name, { median: percentileOf(sorted, 50), p95: percentileOf(sorted, 95) }] as const
  })
  return { system: system.name, calls: Object.fromEntries(calls) }
}

async function callMember(
  member: NodeProcess,
  other: NodeProcess,
  withPutAndGet: boolean,
  record: (name: string, milliseconds: number) => void,
): Promise<void> {
  using client = new UnaryClient(member.address)
  using writer = new UnaryClient(other.address)
  using watcher = new Watcher(member.address)
  await watcher.ready
  const time = async <T extends object>(
    name: string,
    ...call: Parameters<UnaryClient['call']>
  ): Promise<T> => {
    const startedAt = performance.now()
    const response = await client.call<T>(...call)
    record(name, performance.now() - startedAt)
    return response
  }
  // The write goes through the other member, so its acknowledgment may arrive after the event.
  const timeEvent = async (name: string): Promise<void> => {
    const { header } = await writer.call<{ header: { revision: number } }>(kv.Put!, { key: KEY, value: KEY })
    const acknowledged = performance.now()
    record(name, Math.max(0, (await watcher.arrivalTime(header.revision)) - acknowledged))
  }
  const name = Buffer.from(`${PREFIX}lock`)
  const { ID: lease } = await client.call<{ ID: string }>(leases.LeaseGrant!, { TTL: 60 })
  for (let round = 0; round < ROUNDS; round++) {
    const created = Buffer.from(`${PREFIX}${lease}/${round}`)
    const isAbsent = { key: created, target: 'CREATE', createRevision: 0 }
    if (withPutAndGet) {
      await pause()
      await time('put', kv.Put!, { key: KEY, value: KEY })
      await pause()
      await time('get', kv.Range!, { key: KEY })
    }
    await pause()
    await time('create if absent', kv.Txn!, {
      compare: [isAbsent],
      success: [{ requestPut: { key: created, value: KEY } }],
    })
    await pause()
    await time('range of 50', kv.Range!, { key: keyName(1), rangeEnd: keyName(9), limit: 50 })
    await pause()
    const { key } = await time<{ key: Buffer }>('lock', locks.Lock!, { name, lease })
    await client.call(locks.Unlock!, { key })
    await pause()
    await timeEvent('event after the answer')
  }
  const trickle = Array.from({ length: 4 * ROUNDS }, (_, i) => sleep(i * TRICKLE_MS))
  await Promise.all(trickle.map((due) => due.then(() => timeEvent('the same at 100 puts a second'))))
}

/** Mimics people and controllers, which send requests at irregular intervals. */
function pause(): Promise<void> {
  return sleep(20 + Math.random() * 130)
}

/** Watches the key on one member and records when each revision arrives. */
class Watcher implements Disposable {
  readonly ready: Promise<void>
  readonly #client: Client
  readonly #stream: ClientDuplexStream<object, WatchResponse>
  readonly #arrivalTimes = new Map<number, number>()
  readonly #changes = new EventEmitter().setMaxListeners(0)

  constructor(address: string) {
    const { path, requestSerialize, responseDeserialize } = Watch!
    this.#client = new Client(address, credentials.createInsecure())
    this.#stream = this.#client.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize as (bytes: Buffer) => WatchResponse,
    )
    this.ready = new Promise((resolve, reject) => {
      this.#stream.on('error', reject)
      this.#stream.on('data', ({ created, events }: WatchResponse) => {
        if (created) resolve()
        for (const { kv: entry } of events) this.#arrivalTimes.set(entry.modRevision, performance.now())
        this.#changes.emit('change')
      })
    })
    this.#stream.write({ createRequest: { key: KEY } })
  }

  /** Resolves to the arrival time of the event with this revision. */
  async arrivalTime(revision: number): Promise<number> {
    while (!this.#arrivalTimes.has(revision)) await once(this.#changes, 'change')
    return this.#arrivalTimes.get(revision)!
  }

  [Symbol.dispose](): void {
    this.#stream.on('error', () => {})
    this.#client.close()
  }
}

interface WatchResponse {
  readonly created: boolean
  readonly events: readonly { readonly kv: { readonly modRevision: number } }[]
}
