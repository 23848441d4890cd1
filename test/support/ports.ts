import { createServer } from 'node:net'

/**
 * This range lies between the ports that `cluster start --base-port 0` tries and the ephemeral ports, so it is free
 * unless explicitly used.
 */
const FIRST = 31_100
const LAST = 32_766

/**
 * Reserves loopback ports for nodes that are killed and restarted. A port that was merely free may belong to another
 * test by the time a node comes back, and its client would then talk to the wrong cluster. So each port is reserved
 * for the life of this process by listening on its odd neighbor.
 * @throws Error if not enough ports are free
 */
export async function reservePorts(count: number): Promise<number[]> {
  const reserved: number[] = []
  const pairs = (LAST - FIRST) / 2
  const start = Math.floor(Math.random() * pairs)
  for (let i = 0; i < pairs && reserved.length < count; i++) {
    const port = FIRST + 2 * ((start + i) % pairs)
    if ((await listens(port + 1, 'on')) && (await listens(port, 'once'))) reserved.push(port)
  }
  if (reserved.length < count) throw new Error(`no ${count} free ports between ${FIRST} and ${LAST}`)
  return reserved
}

/** Returns whether listening on the port succeeded. `once` only checks that the port is free. */
function listens(port: number, how: 'on' | 'once'): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().unref()
    server.once('error', () => resolve(false))
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => {
      if (how === 'on') resolve(true)
      else server.close(() => resolve(true))
    })
  })
}
