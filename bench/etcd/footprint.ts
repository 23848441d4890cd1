import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cluster, fill } from '../clusters/cluster.ts'
import { type DataSet, fill as fillLarge } from '../large/data.ts'
import { bytesWrittenDuring, followerOf, TIMEOUT_MS, underLoad } from '../large/steps.ts'
import { usageOf, waitUntilIdle } from '../processes.ts'
import type { Scoreboard } from './scoreboard.ts'

/** An idle Balsa cluster writes every ten minutes. */
const IDLE_SECONDS = 600

/** By then, a cluster has written everything that belongs to its start. */
const SETTLED_MS = 30_000

const MEMORY_KEYS = 100_000
const REBUILD: DataSet = { keys: 500_000, valueBytes: 2000 }
const RESTART: DataSet = { keys: 4_000_000, valueBytes: 1000 }
const RESTART_PAUSE_MS = 8000

export interface FootprintContext {
  readonly labels: readonly string[]
  /** Starts a new cluster. Disposing of it also removes its data. */
  readonly start: (label: string, nodes: number) => Promise<{ readonly system: Cluster } & AsyncDisposable>
  /** Multiplies the numbers of keys and the waits. */
  readonly scale: number
  readonly valueBytes: number
  readonly scores: Scoreboard
  readonly signal: AbortSignal
  readonly log: (text: string) => void
}

/** The parts of the duel that measure what a cluster costs while it is idle or recovering. Each has its own clusters. */
export const FOOTPRINT_PARTS = Object.freeze({ idle, memory, rebuild, restart })

async function idle({ labels, start, scale, scores, signal, log }: FootprintContext): Promise<void> {
  const seconds = IDLE_SECONDS * scale
  log(`counting the writes of idle clusters for ${seconds} s`)
  const measure = async ([label, ...others]: readonly string[]): Promise<void> => {
    if (label === undefined) return
    await using running = await start(label, 3)
    const count = async (): Promise<void> => {
      await sleep(SETTLED_MS * scale, undefined, { signal })
      const bytes = await bytesWrittenDuring(running.system, seconds, signal)
      scores.add('Written per day by three idle nodes (MB)', label, (bytes / 1e6 / seconds) * 86_400)
    }
    const results = await Promise.allSettled([count(), measure(others)])
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }
  await measure(labels)
}

async function memory(context: FootprintContext): Promise<void> {
  const { labels, start, scale, valueBytes, scores, signal, log } = context
  const keys = Math.ceil(MEMORY_KEYS * scale)
  const row = `Memory per node, ${60 * scale} s after writing ${keys.toLocaleString('en-US')} keys (MB)`
  for (const label of labels) {
    log(`${row}: ${label}`)
    await using running = await start(label, 3)
    await fill(running.system, keys, valueBytes)
    await sleep(60_000 * scale, undefined, { signal })
    const usages = running.system.nodes.flatMap(({ pid }) => usageOf(pid) ?? [])
    scores.add(row, label, ...usages.map(({ rssBytes, fileBytes }) => (rssBytes - fileBytes) / 1e6))
  }
}

async function rebuild(context: FootprintContext): Promise<void> {
  const { labels, start, scores } = context
  const data = scaled(REBUILD, context)
  const row = `Rebuilding a node with ${(data.keys * data.valueBytes) / 1e9} GB, under light load (s)`
  for (const label of labels) {
    await using running = await start(label, 3)
    const cluster = running.system
    await fillAndReport(cluster, data, `${row}: ${label}`, context)
    await waitUntilIdle(
      cluster.nodes.map(({ pid }) => pid),
      SETTLED_MS,
    )
    const node = await followerOf(cluster)
    await node.stop('SIGKILL')
    await rm(node.dataDir, { recursive: true })
    const startedAt = performance.now()
    await underLoad({ ...data, cluster }, () => cluster.rebuild(node), 10)
    scores.add(row, label, (performance.now() - startedAt) / 1000)
  }
}

async function restart(context: FootprintContext): Promise<void> {
  const { labels, start, scale, scores, signal } = context
  const data = scaled(RESTART, context)
  const row = `Restart of one node with ${data.keys.toLocaleString('en-US')} keys of 1 KB after \`kill -9\` (s)`
  for (const label of labels) {
    await using running = await start(label, 1)
    const cluster = running.system
    const node = cluster.nodes[0]!
    await fillAndReport(cluster, data, `${row}: ${label}`, context)
    await sleep(RESTART_PAUSE_MS * scale, undefined, { signal })
    await node.stop('SIGKILL')
    const startedAt = performance.now()
    cluster.start(node)
    await node.serving(TIMEOUT_MS)
    scores.add(row, label, (performance.now() - startedAt) / 1000)
  }
}

function scaled({ keys, valueBytes }: DataSet, { scale }: FootprintContext): DataSet {
  return { keys: Math.ceil(keys * scale), valueBytes }
}

function fillAndReport(
  cluster: Cluster,
  data: DataSet,
  what: string,
  context: FootprintContext,
): Promise<void> {
  context.log(what)
  return fillLarge(cluster, data, 0, (text) => {
    context.signal.throwIfAborted()
    context.log(`  ${text}`)
  })
}
