import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient, type Lease } from '../src/index.ts'
import { startBalsa } from './clusters/balsa.ts'
import { waitUntilIdle, usageOf } from './processes.ts'

/** A client renews a lease after a third of its TTL, so each one is renewed every ten seconds. */
const TTL_MS = 30_000
const RENEWAL_MS = TTL_MS / 3
const IN_FLIGHT = 256

export interface LeaseBenchResult {
  readonly leases: number
  readonly grantedPerSecond: number
  /** The fraction of a core that the leader uses to renew all leases every ten seconds. */
  readonly leaderCores: number
  /** The same for an idle leader, before the first lease. */
  readonly idleCores: number
  /** The growth of the leader's resident memory per lease, in bytes, including log entries. */
  readonly bytesPerLease: number
}

/** Grants leases to one client, which keeps them alive, and measures the cost to the leader. */
export async function measureLeases(
  { leases }: { readonly leases: number },
  log: (text: string) => void,
): Promise<LeaseBenchResult> {
  await using cluster = await startBalsa()
  const { pid } = await cluster.leader()
  const client = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 60_000 })
  const timeForEachLease = async (work: () => Promise<unknown>): Promise<number> => {
    const startedAt = performance.now()
    let remaining = leases
    const workers = Array.from({ length: IN_FLIGHT }, async () => {
      while (remaining-- > 0) await work()
    })
    await Promise.all(workers)
    return performance.now() - startedAt
  }
  const measureCores = async (ms: number): Promise<number> => {
    const before = usageOf(pid)!.cpuMs
    await sleep(ms)
    return Math.round(((usageOf(pid)!.cpuMs - before) / ms) * 1000) / 1000
  }

  // First write the same number of log entries, so that their memory is part of the baseline.
  await timeForEachLease(() => client.put('key', 'value'))
  await waitUntilIdle([pid], 30_000)
  const idleCores = await measureCores(RENEWAL_MS)
  const before = usageOf(pid)!.rssBytes
  const held: Lease[] = []
  const grantingMs = await timeForEachLease(async () => held.push(await client.lease({ ttlMs: TTL_MS })))
  log(`granted ${leases} leases`)
  await sleep(RENEWAL_MS)
  const leaderCores = await measureCores(3 * RENEWAL_MS)
  const bytesPerLease = Math.round((usageOf(pid)!.rssBytes - before) / leases)
  if (held.some(({ signal }) => signal.aborted)) throw new Error('a lease expired during the measurement')
  // The cluster is about to stop, so there is no need to wait for the leases to be revoked.
  void client.close()
  const grantedPerSecond = Math.round((leases * 1000) / grantingMs)
  return { leases, grantedPerSecond, leaderCores, idleCores, bytesPerLease }
}
