import { readFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { ClusterFileNode } from '../../../src/cli/cluster/cluster-file.ts'
import type { ClusterStatus, NodeStatus } from '../../../src/client/admin/status.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { fakeWorld, type FakeWorld } from './fake-context.ts'

/** The program that stands in for a node. */
export const FAKE_NODE: readonly [string, string] = [
  process.execPath,
  fileURLToPath(new URL('fake-node.mjs', import.meta.url)),
]

export function clusterFile(dir: string): ClusterFileNode[] {
  return (JSON.parse(readFileSync(join(dir, 'cluster.json'), 'utf8')) as { nodes: ClusterFileNode[] }).nodes
}

/** An open connection to a node. Its `close` event signals that the node has exited. */
export async function connected(address: string): Promise<Socket> {
  const [host, port] = address.split(':') as [string, string]
  return until(`${address} to listen`, () => {
    const socket = connect({ host, port: Number(port) })
    socket.on('error', () => {})
    return new Promise<Socket | false>((resolve) => {
      socket.once('connect', () => resolve(socket))
      socket.once('error', () => resolve(false))
    })
  })
}

/** Resolves when the peer closes the connection. */
export function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    if (socket.closed) resolve()
    else socket.once('close', () => resolve()).resume()
  })
}

const UNKNOWN: NodeStatus = {
  id: '',
  clientAddress: '',
  peerAddress: '',
  reachable: true,
  role: null,
  term: null,
  commitIndex: null,
  lastApplied: null,
  firstIndex: null,
  lastIndex: null,
  revision: null,
  health: 'serving',
  stateHash: null,
  pid: null,
  version: null,
  dataDir: null,
  compactedRevision: null,
  checkpointIndex: null,
  featureLevel: null,
  disk: null,
  cache: null,
  fastWrites: null,
  certificates: null,
}

/** The status that the fake nodes should report. */
export function statusOf(
  leader: string | null,
  pids: Record<string, number | null>,
  term = 1,
): ClusterStatus {
  const nodes = Object.entries(pids).map(([id, pid]) => ({ ...UNKNOWN, id, pid, reachable: pid !== null }))
  return { leader, term, nodes }
}

export interface LocalWorld {
  readonly dir: string
  /** Runs `cluster start` in `dir` on free ports. It is stopped at the end of the test if still running. */
  readonly start: (
    args?: readonly string[],
    env?: Record<string, string>,
  ) => { world: FakeWorld; exit: Promise<number> }
  /** The status that every client reports from now on. */
  status: ClusterStatus
}

/** Gives a test its own directory and fake nodes, and cleans up both afterward. */
export async function withLocalWorld(test: (local: LocalWorld) => Promise<void>): Promise<void> {
  const dir = temporaryDirectory()
  const runs: { world: FakeWorld; exit: Promise<number> }[] = []
  const local: LocalWorld = {
    dir,
    status: statusOf('n1', {}),
    start(args = [], env = {}) {
      const methods = { status: () => Promise.resolve(local.status) }
      const world = fakeWorld({ methods, self: FAKE_NODE, env: { PATH: process.env.PATH, ...env } })
      const port = args.includes('--base-port') ? [] : ['--base-port', '0']
      const run = { world, exit: world.run('cluster', 'start', '--dir', dir, ...port, ...args) }
      runs.push(run)
      return run
    },
  }
  try {
    await test(local)
  } finally {
    for (const { world, exit } of runs) {
      world.signals.emit('SIGTERM')
      await exit
    }
  }
}
