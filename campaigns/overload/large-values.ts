import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaCluster } from '../../bench/clusters/balsa.ts'
import { MIB } from '../../src/common/units.ts'
import { type ClusterOptions, LimitedCluster } from './cluster.ts'
import { keyOf } from './data.ts'
import { ETCD } from './etcd-api.ts'
import { LAST_VALUE, type Outcome } from './slow-readers.ts'
import { BLOBS, ELECTION, VALUE_CALLS, type ValueCall } from './value-calls.ts'

/** How long the clients wait before they start to read. */
const STALL_MS = 2000
const TIMEOUT_MS = 120_000

const LEASE = 1
const LEADER_KEY = Buffer.from(`${ELECTION}/${LEASE}`)
const LAST_KEY = 'blobs/last'

interface Options extends ClusterOptions {
  /** If false, the cluster has one node. */
  readonly follower: boolean
  readonly only?: string
}

/** Makes every call that returns values, with large values and slow readers. Returns the number that failed. */
export async function tryLargeValues(options: Options): Promise<number> {
  const parts = (options.only ?? '').split(',')
  const rest = VALUE_CALLS.filter(({ name }) => parts.some((part) => name.includes(part)))
  const total = rest.length
  if (total === 0) throw new Error(`no call matches "${options.only}"`)
  let failed = 0
  while (rest.length > 0) {
    await using cluster = new LimitedCluster(options)
    const system = (await cluster.start(options.follower ? 3 : 1)) as BalsaCluster
    const leader = await system.leader()
    const { address } = system.nodes.find((node) => node !== leader) ?? leader
    await leader.client.call(ETCD.lease.LeaseGrant!, { ID: LEASE, TTL: 3600 })
    const first = (await system.revision()) + 1
    for (let i = 0; i < BLOBS; i++) await system.client.put(keyOf('blobs', i), randomBytes(MIB))
    for (let isReusable = true; isReusable && rest.length > 0;) {
      const call = rest.shift()!
      const before = cluster.largestMiB()
      let peak = before
      const sampler = setInterval(() => (peak = Math.max(peak, cluster.largestMiB())), 5)
      const outcomes = await Promise.race([
        run(call, system, address, first).catch((error: unknown) => [String(error)]),
        sleep(TIMEOUT_MS, ['timed out'], { ref: false }),
      ])
      clearInterval(sampler)
      const hasPassed = isServed(call, outcomes) && peak <= options.memory && cluster.deaths().length === 0
      const counts = [...new Set(outcomes)].map(
        (kind) => `${outcomes.filter((each) => each === kind).length} ${kind}`,
      )
      const facts = [`${Math.round(before)} to ${Math.round(peak)} MiB`, ...counts, ...cluster.deaths()]
      console.log(`${hasPassed ? 'passed:' : 'failed: overload,'} ${call.name}: ${facts.join(', ')}`)
      if (!hasPassed) failed++
      isReusable = hasPassed && call.writes !== true
    }
  }
  console.log(`${total - failed} passed, ${failed} failed, 0 skipped`)
  return failed
}

function isServed({ isPaced, isTooLarge }: ValueCall, outcomes: readonly Outcome[]): boolean {
  if (isTooLarge === true)
    return outcomes.every((outcome) => /^(complete|compacted|status \d+)$/.test(outcome))
  return isPaced === true
    ? outcomes.every((outcome) => outcome === 'complete')
    : outcomes.includes('complete')
}

async function run(
  call: ValueCall,
  system: BalsaCluster,
  address: string,
  first: number,
): Promise<Outcome[]> {
  const { client } = system
  const leader = await system.leader()
  const proclaim = (value: Buffer) =>
    leader.client.call(ETCD.kv.Put!, { key: LEADER_KEY, value, lease: LEASE })
  await proclaim(randomBytes(MIB))
  const next = (await system.revision()) + 1
  const stall = async (): Promise<void> => {
    await sleep(STALL_MS / 4)
    await call.change?.(client)
    await sleep(STALL_MS)
    await client.put(LAST_KEY, LAST_VALUE)
    if (call.method.endsWith('/Observe')) await proclaim(LAST_VALUE)
  }
  const reading = stall()
  const reader = { address, reading: reading.catch(() => {}), calls: call.calls ?? 1 }
  const clients = Array.from({ length: call.clients }, (_, number) =>
    call.run(reader, { number, first, next }, client),
  )
  const [outcomes] = await Promise.all([Promise.all(clients), reading])
  return outcomes.flat()
}
