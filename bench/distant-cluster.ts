import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Relay } from '../src/tools/chaos/index.ts'
import { BalsaClient } from '../src/index.ts'
import { eventually } from './etcd/system.ts'
import { CLI, stopProcess, PEER_PORT_OFFSET, type LocalCluster } from './local-cluster.ts'
import { freeBasePort } from './ports.ts'

export interface DistantClusterOptions {
  /** The one-way delay in milliseconds, both between nodes and between a client and a node. */
  readonly delayMs: number
  /** The lowest client port to try. */
  readonly basePort: number
  /** Extra flags for `balsa serve`. */
  readonly flags: readonly string[]
}

/**
 * Starts local nodes with simulated latency to each other and to their clients. All connections go through relays in
 * this process, so it should stay idle during a measurement.
 */
export async function startDistantCluster(
  nodes: number,
  { delayMs, basePort, flags }: DistantClusterOptions,
): Promise<LocalCluster> {
  const base = await freeBasePort(basePort, nodes, PEER_PORT_OFFSET)
  const members = Array.from({ length: nodes }, (_, i) => ({
    id: `n${i + 1}`,
    clientPort: base + i,
    peerPort: base + PEER_PORT_OFFSET + i,
  }))
  const dir = await mkdtemp(join(tmpdir(), 'balsa-bench-'))
  const peers = await Relay.listen({ nodes: new Map(members.map(({ id, peerPort }) => [id, peerPort])) })
  // The client accepts no connections, so it needs no port.
  const clients = await Relay.listen({
    nodes: new Map([['client', 0], ...members.map(({ id, clientPort }) => [id, clientPort] as const)]),
  })
  // Both ends of a link add to its delay.
  const halfDelay = { delayMs: delayMs / 2, lossRate: 0 }
  peers.setFaults({ cuts: [], slow: Object.fromEntries(members.map(({ id }) => [id, halfDelay])) })
  clients.setFaults({ cuts: [], slow: { client: { delayMs, lossRate: 0 } } })

  const children: ChildProcess[] = []
  const stop = async (): Promise<void> => {
    await Promise.all(children.map((child) => stopProcess(child, 'SIGTERM')))
    await Promise.all([peers.close(), clients.close(), rm(dir, { recursive: true, force: true })])
  }
  const started = members.map(({ id, clientPort, peerPort }) => {
    // Clients also connect to the addresses that the nodes advertise.
    const clientAddress = clients.address('client', id)
    const ownAddress = `127.0.0.1:${peerPort}`
    const others = members.map(
      (peer) => `${peer.id}=${peer.id === id ? ownAddress : peers.address(id, peer.id)}`,
    )
    const dataDir = join(dir, id)
    const args = [
      ...[
        CLI,
        'serve',
        '--id',
        id,
        '--data',
        dataDir,
        '--peers',
        others.join(','),
        '--peer-listen',
        ownAddress,
      ],
      ...['--listen', `127.0.0.1:${clientPort}`, '--advertise', clientAddress, ...flags],
    ]
    const program = process.env.BALSA_NODE ?? process.execPath
    const child = spawn(program, [...args, '--with-parent'], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    children.push(child)
    return { id, pid: child.pid!, clientAddress, dataDir, restartCommand: [program, ...args].join(' ') }
  })
  const endpoints = started.map(({ clientAddress }) => clientAddress)
  try {
    await using client = new BalsaClient({ endpoints })
    await eventually(async () => {
      const { leader, nodes } = await client.status()
      return leader !== null && nodes.every(({ reachable }) => reachable) ? true : undefined
    })
  } catch (error) {
    await stop()
    throw error
  }
  return { endpoints, nodes: started, [Symbol.asyncDispose]: stop }
}
