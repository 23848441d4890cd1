import { createServer } from 'node:net'
import { parseAddress } from '../../config/address.ts'

/** The offset from a node's client port to its peer port. */
export const PEER_PORT_OFFSET = 1000

const HOST = '127.0.0.1'

/** True if a server can currently listen on this port of 127.0.0.1. */
function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ host: HOST, port, exclusive: true }, () => server.close(() => resolve(true)))
  })
}

/** All ports that a cluster needs: first the client ports, then the peer ports. */
export function portsOf(basePort: number, nodes: number): number[] {
  const client = Array.from({ length: nodes }, (_, index) => basePort + index)
  return [...client, ...client.map((port) => port + PEER_PORT_OFFSET)]
}

/** The ports of these nodes: for each one, the client port and then the peer port. */
export function portsOfNodes(
  nodes: readonly { readonly clientAddress: string; readonly peerAddress: string }[],
): number[] {
  return nodes.flatMap(({ clientAddress, peerAddress }) =>
    [clientAddress, peerAddress].map((address) => parseAddress(address).port),
  )
}

export async function portsInUse(ports: readonly number[]): Promise<number[]> {
  const free = await Promise.all(ports.map(isFree))
  return ports.filter((_, index) => !free[index])
}

/**
 * Returns the first base port for which all of the cluster's ports are free, or undefined if there is none.
 * @param candidates base ports to try, in order
 */
export async function findFreeBase(candidates: Iterable<number>, nodes: number): Promise<number | undefined> {
  for (const base of candidates) {
    if ((await portsInUse(portsOf(base, nodes))).length === 0) return base
  }
  return undefined
}

/** Base ports above the given one, in steps of 100 so that they are easy to remember. */
export function* portsAbove(basePort: number): Generator<number> {
  for (let base = basePort + 100; base <= basePort + 2000 && base < 60_000; base += 100) yield base
}

/** Random base ports, all below the ephemeral port range. */
export function* randomPorts(): Generator<number> {
  for (let tries = 0; tries < 100; tries++) yield 10_000 + Math.floor(Math.random() * 20_000)
}
