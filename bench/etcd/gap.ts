import { silence, type Acknowledgement } from '../silence.ts'
import { type System, keyName } from './system.ts'
import { UnaryClient } from './unary.ts'

/** One put a ten-milliseconds, whether or not the ones before it are answered. */
const EVERY_MS = 10
/** Before the harm, so that there is a last acknowledgement. */
const BEFORE_MS = 1000
/** Service is back when so many puts that began after the harm are acknowledged. */
const AFTERWARDS = 100
const LIMIT_MS = 60_000

/** What can be done to a leader: kill -9, or have it hand over to another member. */
export const HARMS = Object.freeze(['kill', 'transfer'] as const)
export type Harm = (typeof HARMS)[number]

/**
 * Does something to the leader under an open loop of puts, and measures the silence, in milliseconds. Then waits until all
 * members are well again. The puts go to the two others by turns, each of which passes them on, so that what is measured is
 * the cluster, not how fast a client finds another node.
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
  // A put that fails is no service: that is all there is to say about it.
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
