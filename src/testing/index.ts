/** `balsa/testing`: a real cluster for your application's tests. See docs/test-clusters.md. */
import { inspect } from 'node:util'
import { checkOptions } from '../client/calls/arguments.ts'
import { systemClock, sleep } from '../common/clock.ts'
import {
  AbortedError,
  BalsaClient,
  type ClientOptions,
  InvalidArgumentError,
  type NodeStatus,
  TimeoutError,
  UnavailableError,
} from '../index.ts'
import { HostThread } from './host-thread.ts'
import type { HostInfo } from './host.ts'

export interface TestClusterOptions {
  /** The number of nodes, from 1 to 7. At least three are needed to survive the loss of one. Default: 1. */
  readonly nodes?: number | undefined
  /** Settings for all nodes, named as in a configuration file: `{ logLevel: 'info' }`. See docs/configuration.md. */
  readonly settings?: Readonly<Record<string, string | number | boolean>> | undefined
}

export interface TestCluster extends AsyncDisposable {
  /** The client addresses. They stay the same across node restarts. */
  readonly endpoints: string[]
  readonly nodes: readonly TestNode[]
  /** Creates a client that is closed when the cluster stops. */
  client(options?: Partial<ClientOptions>): BalsaClient
  /** Waits until all running nodes agree on a leader. Rejects with UNAVAILABLE unless a majority is running. */
  leader(): Promise<TestNode>
  /** Closes the clients, stops the nodes and removes their data. Safe to call more than once. */
  stop(): Promise<void>
}

export interface TestNode {
  /** `n1`, `n2`, … */
  readonly id: string
  readonly endpoint: string
  /** Stops the node abruptly: its connections drop, and a leader does not transfer leadership. Its data is kept. */
  kill(): Promise<void>
  /**
   * Kills the node if it is running, and starts it with its existing data. If a majority is running, waits until it
   * is serving.
   */
  restart(): Promise<void>
}

const OPTIONS = new Set<string>(['nodes', 'settings'] satisfies (keyof TestClusterOptions)[])
/** These only cause a warning, because tests may share their settings with production. */
const UNUSED_SETTINGS = ['voters', 'removeAfterMs', 'drainMs', 'stopWaitMs']
const MAX_NODES = 7
const POLL_MS = 10
/** How long to wait for a leader, in milliseconds. Generous, because test machines are often overloaded. */
const LEADER_TIMEOUT_MS = 30_000

/**
 * Starts an empty cluster in this process, on free loopback ports and in a temporary directory. Resolves once all
 * nodes are serving. Rejects with INVALID_ARGUMENT if an option or setting is invalid.
 */
export async function startTestCluster(options?: TestClusterOptions): Promise<TestCluster> {
  const { nodes = 1, settings = {} } = checkOptions(options, OPTIONS) ?? {}
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > MAX_NODES)
    throw new InvalidArgumentError(
      `nodes must be a whole number from 1 to ${MAX_NODES}, not ${inspect(nodes)}`,
    )
  if (typeof settings !== 'object' || settings === null)
    throw new InvalidArgumentError(`settings must be an object, not ${inspect(settings)}`)
  for (const name of UNUSED_SETTINGS.filter((each) => settings[each]))
    process.emitWarning(
      `${name} has no effect in a Balsa test cluster, which has fixed members and stops them abruptly`,
    )

  const ids = Array.from({ length: nodes }, (_, i) => `n${i + 1}`)
  const host = new HostThread(ids, settings)
  let cluster: Cluster | undefined
  try {
    cluster = new Cluster(host, ids, await host.info)
    await Promise.all(ids.map((id) => host.run('start', id)))
    await cluster.leader()
    return cluster
  } catch (error) {
    await (cluster?.stop() ?? host.close())
    throw error
  }
}

class Cluster implements TestCluster {
  readonly endpoints: string[]
  readonly nodes: readonly TestNode[]
  readonly #host: HostThread
  readonly #running: Set<string>
  readonly #clients: BalsaClient[] = []
  readonly #observer: BalsaClient
  #stopped: Promise<void> | undefined

  constructor(host: HostThread, ids: readonly string[], { endpoints }: HostInfo) {
    this.#host = host
    this.#running = new Set(ids)
    this.endpoints = [...endpoints]
    this.nodes = ids.map((id, i) => ({
      id,
      endpoint: endpoints[i]!,
      kill: () => this.#kill(id),
      restart: () => this.#restart(id),
    }))
    this.#observer = this.client()
  }

  client(options?: Partial<ClientOptions>): BalsaClient {
    this.#checkNotStopped()
    const client = new BalsaClient({ endpoints: this.endpoints, ...options })
    this.#clients.push(client)
    return client
  }

  async leader(): Promise<TestNode> {
    const leader = await this.#waitForLeader()
    if (leader !== undefined) return leader
    const running = `${this.#running.size} of ${this.nodes.length} nodes running`
    throw new UnavailableError(`cannot elect a leader with ${running}: restart a node first`)
  }

  stop(): Promise<void> {
    // Close the clients first, so that they can still revoke their leases.
    return (this.#stopped ??= Promise.allSettled(this.#clients.map((client) => client.close())).then(() =>
      this.#host.close(),
    ))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #kill(id: string): Promise<void> {
    this.#checkNotStopped()
    this.#running.delete(id)
    await this.#host.run('kill', id)
  }

  async #restart(id: string): Promise<void> {
    this.#checkNotStopped()
    this.#running.add(id)
    await Promise.all([this.#host.run('kill', id), this.#host.run('start', id)])
    await this.#waitForLeader()
  }

  /**
   * Waits until the running nodes are serving, and returns their leader. Returns undefined if they are not a
   * majority.
   */
  async #waitForLeader(): Promise<TestNode | undefined> {
    const clock = systemClock({ keepAlive: true })
    const deadline = clock.now() + LEADER_TIMEOUT_MS
    while (clock.now() < deadline) {
      this.#checkNotStopped()
      if (2 * this.#running.size <= this.nodes.length) return undefined
      const leader = this.#agreedLeader((await this.#observer.status()).nodes)
      if (leader !== undefined) return leader
      await sleep(clock, POLL_MS)
    }
    const hint = "start the cluster with settings: { logLevel: 'info' } to see why"
    throw new TimeoutError(`the nodes did not agree on a leader within ${LEADER_TIMEOUT_MS} ms: ${hint}`)
  }

  #agreedLeader(statuses: readonly NodeStatus[]): TestNode | undefined {
    const leader = statuses.find(({ role }) => role === 'leader')
    const ready = statuses.filter(({ health, term }) => health === 'serving' && term === leader?.term)
    return ready.length === this.#running.size ? this.nodes.find(({ id }) => id === leader?.id) : undefined
  }

  #checkNotStopped(): void {
    if (this.#stopped !== undefined) throw new AbortedError('the test cluster is stopped')
  }
}
