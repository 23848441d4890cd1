import { Rng } from '../sim/engine/rng.ts'
import { Client } from './client.ts'
import { LinKv } from './lin-kv.ts'
import { Load, type Tally } from './load.ts'
import { Network, type LatencyDistribution } from './network.ts'
import { balsaMaelstrom, NodeProcess } from './node-process.ts'
import { randomPartition } from './partitions.ts'
import { TxnListAppend } from './txn-list-append.ts'
import type { Verdict, Workload } from './workload.ts'

/** The workloads, by Maelstrom's names. */
const WORKLOADS = {
  'lin-kv': (rng: Rng, clients: number): Workload => new LinKv(rng, clients),
  'txn-list-append': (rng: Rng): Workload => new TxnListAppend(rng),
}
export type WorkloadName = keyof typeof WORKLOADS
export const WORKLOAD_NAMES = Object.keys(WORKLOADS) as readonly WorkloadName[]

/** The timeout for init_ok. Maelstrom waits ten seconds, but this machine may be busy. */
const INIT_TIMEOUT_MS = 30_000

/** How long a healed cluster gets to recover before the final reads. */
const RECOVERY_MS = 1500

export interface WorkbenchOptions {
  readonly workload: WorkloadName
  readonly nodes: number
  readonly concurrency: number
  /** Requests per second. */
  readonly rate: number
  readonly latencyMs: number
  readonly distribution: LatencyDistribution
  readonly loss: number
  /** The interval at which partitions alternately start and heal. Undefined disables them. */
  readonly partitionMs: number | undefined
  /** The duration of the load. */
  readonly durationMs: number
  /** The load continues until this many operations have completed, so that a slow machine does as much work. */
  readonly minCompleted?: number
  readonly seed: number
  /** The command that runs a node. Defaults to `balsa maelstrom`. */
  readonly command?: readonly string[]
}

export interface Report {
  readonly verdict: Verdict
  /** What is wrong with the history. */
  readonly explanation: string
  /** Other protocol violations. */
  readonly problems: readonly string[]
  readonly operations: number
  /** The fraction of operations that completed, from 0 to 1. */
  readonly okShare: number
  readonly tally: Tally
  readonly partitions: readonly string[]
  /** The number of messages between nodes. */
  readonly messages: number
  /** JSON lines; for lin-kv, in the format that `balsa check` reads. */
  readonly history: string
  /** The tail of each node's standard error. */
  readonly logs: ReadonlyMap<string, string>
}

/** Does what `maelstrom test` does: starts nodes, routes their messages, sends requests and checks the history. */
export async function runWorkbench(options: WorkbenchOptions): Promise<Report> {
  const { seed, latencyMs, distribution, loss, minCompleted = 0 } = options
  const network = new Network({ rng: Rng.of(seed, 'network'), latencyMs, distribution, loss })
  const ids = Array.from({ length: options.nodes }, (_, index) => `n${index}`)
  const command = options.command ?? balsaMaelstrom()
  const nodes = ids.map((id) => {
    const node = new NodeProcess(id, command, (envelope) => network.send(envelope))
    network.addNode(id, (envelope) => node.deliver(envelope))
    return node
  })
  const problems: string[] = []
  const partitions: string[] = []
  const timeoutMs = Math.max(1000, 10 * latencyMs)
  const clients = Array.from(
    { length: options.concurrency },
    (_, index) => new Client(`c${index + 1}`, ids[index % ids.length]!, network, timeoutMs),
  )
  const rng = Rng.of(seed, 'workload')
  const workload = WORKLOADS[options.workload](rng, clients.length)
  const load = new Load(clients, workload, { rng, rate: options.rate })
  try {
    if (await initialize(ids, network, problems)) {
      // Nodes reply to init before there is a leader, so a short run could end before the first election.
      if (!(await load.waitForFirstReply(INIT_TIMEOUT_MS))) problems.push('the cluster completed no request')
      const stopNemesis = startNemesis(options, ids, network, partitions)
      await load.run(options.durationMs, minCompleted)
      if (load.tally.answered < minCompleted)
        problems.push(`only ${load.tally.answered} of ${minCompleted} operations completed`)
      stopNemesis()
      network.heal()
      if (partitions.length > 0) await new Promise((resolve) => setTimeout(resolve, RECOVERY_MS))
      await workload.readAll(clients)
    }
  } finally {
    const codes = await Promise.all(nodes.map((node) => node.close()))
    codes.forEach((code, index) => {
      if (code !== 0) problems.push(`${ids[index]} exited with ${code ?? 'a signal'}`)
    })
  }
  for (const { id, strayLines } of nodes) {
    if (strayLines.length > 0) problems.push(`${id} wrote a line that is not a message: ${strayLines[0]}`)
  }
  const wrong = clients.reduce((sum, client) => sum + client.wrongReplies, 0)
  if (wrong > 0) problems.push(`${wrong} requests got more than one reply, or replies had no request`)
  const { tally } = load
  const operations = tally.answered + [...tally.errors.values()].reduce((sum, count) => sum + count, 0)
  return {
    ...workload.check(),
    problems,
    operations,
    okShare: operations === 0 ? 0 : tally.answered / operations,
    tally,
    partitions,
    messages: network.sent,
    history: workload.toText(),
    logs: new Map(nodes.map((node) => [node.id, node.log])),
  }
}

/** Sends init to every node. Returns false if any did not reply. */
async function initialize(ids: readonly string[], network: Network, problems: string[]): Promise<boolean> {
  const replies = await Promise.all(
    ids.map((id, index) => {
      const client = new Client(`c-init-${index}`, id, network, INIT_TIMEOUT_MS)
      return client.request({ type: 'init', node_id: id, node_ids: ids })
    }),
  )
  replies.forEach((reply, index) => {
    if (reply?.type !== 'init_ok')
      problems.push(`${ids[index]} replied to init with ${JSON.stringify(reply)}`)
  })
  return problems.length === 0
}

/** Starts and heals partitions until the returned function is called. */
function startNemesis(
  { partitionMs, seed }: WorkbenchOptions,
  ids: readonly string[],
  network: Network,
  partitions: string[],
): () => void {
  if (partitionMs === undefined) return () => {}
  const rng = Rng.of(seed, 'nemesis')
  let isCut = false
  const timer = setInterval(() => {
    isCut = !isCut
    if (isCut) {
      const { name, deaf } = randomPartition(ids, rng)
      partitions.push(name)
      network.partition(deaf)
    } else network.heal()
  }, partitionMs)
  return () => clearInterval(timer)
}
