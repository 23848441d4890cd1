import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient, type Lease } from '../src/index.ts'
import { startBalsa } from './etcd/balsa-cluster.ts'
import { untilQuiet, usageOf } from './processes.ts'

/** A client renews a lease after a third of its time. So all of them are renewed every ten seconds. */
const TTL_MS = 30_000
const RENEWAL_MS = TTL_MS / 3
const IN_FLIGHT = 256

export interface LeaseBenchResult {
  readonly leases: number
  /** The number granted in a second. */
  readonly grantedPerSecond: number
  /** The part of one core that the leader needs to keep all of them alive every ten seconds. */
  readonly leaderCores: number
  /** The same before the first lease, with nothing to do. */
  readonly idleCores: number
  /** By how much the leader's resident memory has grown for each lease, in bytes, with the entries of its log. */
  readonly bytesPerLease: number
}

/** Grants leases to one client of the library, which keeps them alive, and measures what that costs the leader. */
export async function measureLeases(
  { leases }: { readonly leases: number },
  say: (text: string) => void,
): Promise<LeaseBenchResult> {
  await using cluster = await startBalsa()
  const { pid } = await cluster.leader()
  const client = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 60_000 })
  const each = async (work: () => Promise<unknown>): Promise<number> => {
    const began = performance.now()
    let left = leases
    const callers = Array.from({ length: IN_FLIGHT }, async () => {
      while (left-- > 0) await work()
    })
    await Promise.all(callers)
    return performance.now() - began
  }
  const coresFor = async (ms: number): Promise<number> => {
    const before = usageOf(pid)!.cpuMs
    await sleep(ms)
    return Math.round(((usageOf(pid)!.cpuMs - before) / ms) * 1000) / 1000
  }

  // As many entries in the log, so that what they take is there before.
  await each(() => client.put('key', 'value'))
  await untilQuiet([pid], 30_000)
  const idleCores = await coresFor(RENEWAL_MS)
  const before = usageOf(pid)!.rssBytes
  const held: Lease[] = []
  const grantingMs = await each(async () => held.push(await client.lease({ ttlMs: TTL_MS })))
  say(`granted ${leases} leases`)
  await sleep(RENEWAL_MS)
  const leaderCores = await coresFor(3 * RENEWAL_MS)
  const bytesPerLease = Math.round((usageOf(pid)!.rssBytes - before) / leases)
  if (held.some(({ signal }) => signal.aborted)) throw new Error('a lease expired during the measurement')
  // The cluster ends anyway: nothing has to be revoked.
  void client.close()
  const grantedPerSecond = Math.round((leases * 1000) / grantingMs)
  return { leases, grantedPerSecond, leaderCores, idleCores, bytesPerLease }
}
