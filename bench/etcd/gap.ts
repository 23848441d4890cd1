import { silence, type Acknowledgement } from '../silence.ts'
import { type System, keyName } from './system.ts'
import { UnaryClient } from './unary.ts'

/** The interval between puts, regardless of whether earlier ones have completed. */
const EVERY_MS = 10
/** How long the load runs before the fault, so that at least one put is acknowledged. */
const BEFORE_MS = 1000
/** Service has resumed once this many puts that started after the fault are acknowledged. */
const AFTERWARDS = 100
const LIMIT_MS = 60_000

/** The faults to inject at the leader: kill -9, or a leadership transfer. */
export const HARMS = Object.freeze(['kill', 'transfer'] as const)
export type Harm = (typeof HARMS)[number]

/**
 * Injects a fault at the leader under an open loop of puts and returns the downtime in milliseconds, once all members
 * have recovered. The puts alternate between the other two members, which forward them, so that the result reflects
 * the cluster and not how quickly a client fails over.
 */
export async function silenceOf(harm: Harm, system: System, valueBytes: number): Promise<number> {
  const leader = await system.leader()
  const others = system.members().filter(({ id }) => id !== leader.id)
  const clients = others.map(({ address }) => new UnaryClient(address))
  const acknowledgements: Acknowledgement[] = []
  const loop = { puts: 0, faultAt: Infinity, putsAfterFault: 0 }
  const value = Buffer.alloc(valueBytes, 'x')
  const put = async (): Promise<void> => {
    const began = performance.now()
    const client = clients[loop.puts++ % clients.length]!
    await client.call(system.put, { key: keyName(loop.puts % 1000), value }, LIMIT_MS)
    acknowledgements.push({ began, ended: performance.now() })
    if (began > loop.faultAt) loop.putsAfterFault++
  }
  // A failed put simply counts as downtime.
  const timer = setInterval(() => void put().catch(() => undefined), EVERY_MS)
  try {
    await pause(BEFORE_MS)
    loop.faultAt = performance.now()
    if (harm === 'kill') await system.kill(leader)
    else await system.transfer(leader, others[0]!)
    while (loop.putsAfterFault < AFTERWARDS) {
      if (performance.now() - loop.faultAt > LIMIT_MS) {
        throw new Error(`${system.name} did not recover within a minute of losing its leader`)
      }
      await pause(EVERY_MS)
    }
    return silence(acknowledgements, loop.faultAt)
  } finally {
    clearInterval(timer)
    for (const client of clients) client[Symbol.dispose]()
    if (harm === 'kill') await system.restart(leader)
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
