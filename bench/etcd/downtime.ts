import { longestGap, type Acknowledgment } from '../longest-gap.ts'
import { type System, keyName } from './system.ts'
import { UnaryClient } from './unary.ts'

/** The interval between puts, regardless of whether earlier ones have completed. */
const PUT_INTERVAL_MS = 10
/** How long the load runs before the fault, so that at least one put is acknowledged. */
const LEAD_IN_MS = 1000
/** Service has resumed once this many puts that started after the fault are acknowledged. */
const RECOVERY_PUTS = 100
const TIMEOUT_MS = 60_000

/** The faults to inject at the leader: kill -9, or a leadership transfer. */
export const LEADER_FAULTS = Object.freeze(['kill', 'transfer'] as const)
export type LeaderFault = (typeof LEADER_FAULTS)[number]

/**
 * Injects a fault at the leader under an open loop of puts and returns the downtime in milliseconds, once all members
 * have recovered. The puts alternate between the other two members, which forward them, so that the result reflects
 * the cluster and not how quickly a client fails over.
 */
export async function measureDowntime(
  fault: LeaderFault,
  system: System,
  valueBytes: number,
): Promise<number> {
  const leader = await system.leader()
  const others = system.members().filter(({ id }) => id !== leader.id)
  const clients = others.map(({ address }) => new UnaryClient(address))
  const acknowledgments: Acknowledgment[] = []
  const loop = { puts: 0, faultAt: Infinity, putsAfterFault: 0 }
  const value = Buffer.alloc(valueBytes, 'x')
  const put = async (): Promise<void> => {
    const startedAt = performance.now()
    const client = clients[loop.puts++ % clients.length]!
    await client.call(system.put, { key: keyName(loop.puts % 1000), value }, TIMEOUT_MS)
    acknowledgments.push({ began: startedAt, ended: performance.now() })
    if (startedAt > loop.faultAt) loop.putsAfterFault++
  }
  // A failed put simply counts as downtime.
  const timer = setInterval(() => void put().catch(() => undefined), PUT_INTERVAL_MS)
  try {
    await pause(LEAD_IN_MS)
    loop.faultAt = performance.now()
    if (fault === 'kill') await system.kill(leader)
    else await system.transfer(leader, others[0]!)
    while (loop.putsAfterFault < RECOVERY_PUTS) {
      if (performance.now() - loop.faultAt > TIMEOUT_MS) {
        throw new Error(`${system.name} did not recover within a minute of losing its leader`)
      }
      await pause(PUT_INTERVAL_MS)
    }
    return longestGap(acknowledgments, loop.faultAt)
  } finally {
    clearInterval(timer)
    for (const client of clients) client[Symbol.dispose]()
    if (fault === 'kill') await system.restart(leader)
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
