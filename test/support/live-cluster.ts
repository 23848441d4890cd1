import { join } from 'node:path'
import { type DestinationStream, pino } from 'pino'
import { BalsaClient } from '../../src/client/client.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { startNode, type RunningNode } from '../../src/server/index.ts'
import { reservePorts } from './ports.ts'
import { temporaryDirectory } from './temporary-directory.ts'
import { until } from './until.ts'

/** A node's settings by name, as a user would type them. */
export type Settings = Readonly<Record<string, string>>

/**
 * For a test that assumes that the leader stays, or that a transfer succeeds. With the usual short election timeout, one
 * slow sync on a busy disk breaks that. The first election does not wait for this timeout.
 */
export const STABLE_LEADER: Settings = { electionMs: '3000' }

export type LiveNode = RunningNode & AsyncDisposable

/**
 * Starts a node in this process, with real gRPC and LevelDB, and resolves when it serves. By default it forms a
 * single-node cluster in a new directory, and then has enabled all of its features too.
 * @param log receives its log lines, at every level
 */
export async function startLiveNode(settings: Settings = {}, log?: DestinationStream): Promise<LiveNode> {
  const node = await launchLiveNode(settings, log)
  const isAlone = settings.join === undefined && !settings.peers?.includes(',')
  await serving([node], isAlone ? node.featureLevel : 0)
  return node
}

/** Like `startLiveNode`, but resolves as soon as the ports are open. For a node that cannot serve yet. */
export async function launchLiveNode(settings: Settings = {}, log?: DestinationStream): Promise<LiveNode> {
  const addresses = { listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' }
  const times = { heartbeatMs: '10', electionMs: '50' }
  const flags = { id: 'n1', data: temporaryDirectory(), ...addresses, ...times, ...settings }
  const { config } = resolveConfig({ flags, env: {} })
  const level = log && 'logLevel' in settings ? config.logLevel : 'silent'
  const logger = pino({ level, base: { node: flags.id } }, log)
  return startNode(config, { logger, version: '1.2.3', buildCommit: '1a2b3c4d' })
}

/** Identifies a node within its cluster. */
export interface Membership {
  readonly id: string
  readonly dir: string
  /** The addresses of all members. */
  readonly peers: string
  readonly clusterName: string
}

/** Starts a member of a cluster in this process, and resolves when it serves. So start a majority concurrently. */
export function startMember(
  member: Membership,
  settings: Settings = {},
  log?: DestinationStream,
): Promise<LiveNode> {
  return startLiveNode({ ...settingsOf(member), ...settings }, log)
}

/** Like `startMember`, but resolves as soon as the ports are open. For a node that cannot serve yet. */
export function launchMember(
  member: Membership,
  settings: Settings = {},
  log?: DestinationStream,
): Promise<LiveNode> {
  return launchLiveNode({ ...settingsOf(member), ...settings }, log)
}

function settingsOf({ id, dir, peers, clusterName }: Membership): Settings {
  const peer = peers.split(',').find((each) => each.startsWith(`${id}=`))!
  const place = { id, data: dir, peers, clusterName, peerListen: peer.slice(id.length + 1) }
  return { ...place, heartbeatMs: '50', electionMs: '300', minFreeBytes: '0' }
}

/**
 * Resolves when these nodes are ready, as /readyz reports it, and have reached a feature level. If they never are, it
 * kills them, because the caller has no chance to, and they would keep the process alive.
 */
export async function serving(nodes: readonly RunningNode[], level = 0): Promise<void> {
  const problems = (): string[] =>
    nodes.flatMap((node) => {
      const { checks, clusterLevel } = node.probe!()
      const failures = checks.filter(({ passed }) => !passed).map(({ words }) => words)
      if (clusterLevel < level) failures.push(`at feature level ${clusterLevel} of ${level}`)
      return failures.map((failure) => `\n${node.clientAddress}: ${failure}`)
    })
  try {
    await until('the nodes to serve', () => problems().length === 0, { evidence: () => problems().join('') })
  } catch (error) {
    await Promise.all(nodes.map((node) => node.kill()))
    throw error
  }
}

/** Returns `n1=127.0.0.1:PORT,…` with unused ports. */
export async function peersOf(count: number): Promise<string> {
  const ports = await reservePorts(count)
  return ports.map((port, i) => `n${i + 1}=127.0.0.1:${port}`).join(',')
}

/**
 * Resolves when all features are enabled on these nodes. This takes a moment, because the leader must contact all
 * members.
 */
export async function allFeatures(nodes: readonly RunningNode[]): Promise<void> {
  await using client = new BalsaClient({ endpoints: nodes.map(({ clientAddress }) => clientAddress) })
  await until('all features', async () => {
    const { nodes: all } = await client.status()
    return all.length === nodes.length && all.every(({ featureLevel }) => featureLevel === NEWEST_LEVEL)
  })
}

/** A cluster in this process, on directories `DIR/n1`, … that may already contain data. */
export class LiveCluster implements AsyncDisposable {
  readonly nodes: readonly RunningNode[]
  readonly client: BalsaClient

  private constructor(nodes: readonly RunningNode[]) {
    this.nodes = nodes
    this.client = new BalsaClient({ endpoints: this.addresses, timeoutMs: 20_000 })
  }

  /** Resolves when every node serves, and has enabled the features that all of them support. */
  static async start(
    dir: string,
    count: number,
    clusterName: string,
    settings: Settings = {},
    log?: DestinationStream,
  ): Promise<LiveCluster> {
    const peers = await peersOf(count)
    const ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
    const start = (id: string) => launchMember({ id, dir: join(dir, id), peers, clusterName }, settings, log)
    const nodes = await Promise.all(ids.map(start))
    await serving(nodes, Math.min(...nodes.map(({ featureLevel }) => featureLevel)))
    const cluster = new LiveCluster(nodes)
    await cluster.#connect()
    return cluster
  }

  /** Waits until the client sees every node as healthy, which takes more than being ready. */
  async #connect(): Promise<void> {
    await until('all nodes to serve', async () => {
      const { nodes } = await this.client.status()
      return nodes.length === this.nodes.length && nodes.every(({ health }) => health === 'serving')
    })
  }

  get addresses(): string[] {
    return this.nodes.map(({ clientAddress }) => clientAddress)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close()
    await Promise.all(this.nodes.map((node) => node.stop()))
  }
}
