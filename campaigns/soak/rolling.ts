import type { BalsaClient } from '../../src/index.ts'
import { percentileOf } from '../../bench/statistics.ts'
import { TestCluster } from '../../test/support/cluster.ts'

/** The pause between operations in each loop, so that the machine is not the bottleneck. */
const PAUSE_MS = 5

/** Clients that write and read continuously, and record each operation's latency. */
class Load {
  readonly latencies: number[] = []
  readonly failures: string[] = []
  readonly #loops: Promise<void>[]
  #stopping = false

  constructor(clients: readonly BalsaClient[], inFlight: number) {
    this.#loops = clients.flatMap((client, i) =>
      Array.from({ length: inFlight }, (_, j) => this.#run(client, `rolling/${i}/${j}`)),
    )
  }

  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#loops)
  }

  async #run(client: BalsaClient, key: string): Promise<void> {
    for (let i = 1; !this.#stopping; i++) {
      await this.#measure(client.put(key, `${i}`))
      const entry = await this.#measure(client.get(key))
      if (entry !== undefined && entry.version !== i)
        this.failures.push(`${key} has version ${entry.version}, not ${i}`)
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS))
    }
  }

  async #measure<T>(operation: Promise<T>): Promise<T | undefined> {
    const startedAt = performance.now()
    try {
      return await operation
    } catch (error) {
      this.failures.push(String(error))
      return undefined
    } finally {
      this.latencies.push(performance.now() - startedAt)
    }
  }
}

/** What clients observed during rolling restarts. */
export interface RollingResult {
  readonly restarts: number
  readonly operations: number
  /** Descriptions of what went wrong. */
  readonly problems: readonly string[]
  /** Latencies and the longest node shutdown, in milliseconds. */
  readonly p50: number
  readonly p99: number
  readonly longest: number
  readonly longestStop: number
}

/** Waits until the member list shows every node's address, and all nodes have applied that list. */
async function awaitRecordedAddresses(cluster: TestCluster, client: BalsaClient): Promise<void> {
  await cluster.until('the new addresses to be recorded', async () => {
    const recorded = new Map((await client.members()).map(({ id, peerAddress }) => [id, peerAddress]))
    return cluster.nodes.every(({ id, peerAddress }) => recorded.get(id) === peerAddress) || undefined
  })
  const index = Math.max(...(await cluster.statuses()).map(({ lastIndex }) => lastIndex ?? 0))
  await cluster.until('all nodes to know the new addresses', async () => {
    const current = (await cluster.statuses()).filter(({ lastApplied }) => (lastApplied ?? 0) >= index)
    return current.length === cluster.nodes.length || undefined
  })
}

/**
 * Restarts each node in turn, `rounds` times, as an upgrade does: SIGTERM, start, and wait until it has caught up.
 * Under load, no client library operation may fail, and 99% must take less than an election timeout.
 *
 * @param move restart each node on a different address. As `docs/members.md` requires, one node is always at an
 *   address that the cluster has recorded.
 */
export async function restartAll(rounds: number, nodes: number, move: boolean): Promise<RollingResult> {
  await using cluster = await TestCluster.start({ nodes, heartbeatMs: 100, electionMs: 1000 })
  const load = new Load([cluster.client(), cluster.client()], 4)
  const operator = cluster.client()
  const problems: string[] = []
  let restarts = 0
  let longestStop = 0
  for (let round = 0; round < rounds; round++) {
    for (const node of cluster.nodes) {
      const isFirstOrLast = node === cluster.nodes[0] || node === cluster.nodes.at(-1)
      if (move && isFirstOrLast) await awaitRecordedAddresses(cluster, operator)
      const startedAt = performance.now()
      const { code, signal } = await node.stop()
      longestStop = Math.max(longestStop, performance.now() - startedAt)
      if (code !== 0) problems.push(`${node.id} exited with code ${code}, signal ${signal}`)
      if (move) await node.move()
      node.start()
      restarts++
      await cluster.until(`${node.id} to catch up`, async () => {
        const statuses = await cluster.statuses()
        const own = statuses.find(({ id }) => id === node.id)
        const committed = Math.max(...statuses.map(({ commitIndex }) => commitIndex ?? 0))
        return statuses.length === nodes && own!.health === 'serving' && own!.lastApplied! >= committed - 50
          ? true
          : undefined
      })
    }
  }
  await load.stop()
  const sorted = load.latencies.sort((one, other) => one - other)
  const [p50, p99] = [percentileOf(sorted, 50), percentileOf(sorted, 99)]
  problems.push(...load.failures)
  if (p99 >= cluster.electionMs) problems.push(`p99 is ${p99.toFixed(0)} ms, at least one election timeout`)
  return { restarts, operations: sorted.length, problems, p50, p99, longest: sorted.at(-1)!, longestStop }
}
