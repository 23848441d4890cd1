import { execFileSync } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { runBalsa } from '../command.ts'
import { closedLoop, type LoadOptions } from '../load.ts'
import { PeakMemory, usageOf, waitUntilIdle } from '../processes.ts'
import { spreadOf } from '../statistics.ts'
import { BalsaCluster } from '../clusters/balsa.ts'
import type { Cluster, ClusterOptions } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { type DataSet, directoryBytes, fill, HALF, keyOf, PREFIX } from './data.ts'
import { MachinePauses } from './machine-pauses.ts'
import { requireNone } from '../failed-run.ts'

/** Long enough for any single request to a very large store. */
export const TIMEOUT_MS = 30 * 60_000

const HOT_KEYS = 1000
const IN_FLIGHT = 64
const PAGE_KEYS = 500
const LISTED_KEYS = 10_000
const SAMPLE_KEYS = 1000
const SMALL_KEYS = 10_000
const ROUND_MS = 1000

/** Cleanup is over if the nodes write next to nothing for this long. It pauses between checkpoints. */
const QUIET_SECONDS = 30

/** Results by name. A name ends with its unit. */
export type Figures = Readonly<Record<string, number | undefined>>

export interface Run<C extends Cluster = Cluster> extends DataSet {
  readonly cluster: C
  /** The memory limit of Balsa's nodes. */
  readonly memoryMib: number
  /** The duration of a rate measurement. */
  readonly seconds: number
  readonly settleSeconds: number
  readonly basePort: number
  /** An empty directory for the step's files. */
  readonly scratch: string
  readonly report: (name: string, figures: Figures) => void
}

/** The steps that also apply to etcd. */
export const COMMON_STEPS = { size, restart, replace }

export const BALSA_STEPS = {
  rates,
  backup,
  export: exportKeys,
  'etcd-snapshot': etcdSnapshot,
  archive,
  list,
  delete: deleteHalf,
}

/** Balsa with a memory limit. Its nodes are not started yet. */
export function createBalsa(name: string, memoryMib: number, place: ClusterOptions): Promise<BalsaCluster> {
  const flags = ['--cluster-name', name, '--memory', `${memoryMib}MiB`]
  return BalsaCluster.create({ ...place, flags, timeoutMs: TIMEOUT_MS })
}

/** Reports an operation's own figures, its duration, and what it did to the nodes. */
export async function observe(
  { cluster, report }: Run,
  name: string,
  operation: () => Promise<Figures | void>,
): Promise<void> {
  await using machinePauses = new MachinePauses()
  const term = await cluster.term()
  await longestPauseMs(cluster)
  using memory = new PeakMemory(() => pidsOf(cluster))
  const cpuMsOf = (pid: number): number => usageOf(pid)?.cpuMs ?? 0
  const cpuMsBefore = new Map(pidsOf(cluster).map((pid) => [pid, cpuMsOf(pid)]))
  const startedAt = performance.now()
  const figures = await operation()
  const seconds = secondsSince(startedAt)
  const { anonymousMb, withMappedMb } = memory.peak()
  report(name, {
    seconds,
    ...(figures ?? {}),
    nodeCpuSeconds:
      Math.max(...pidsOf(cluster).map((pid) => cpuMsOf(pid) - (cpuMsBefore.get(pid) ?? 0))) / 1000,
    nodeAnonymousMb: anonymousMb,
    nodeWithMappedMb: withMappedMb,
    longestPauseMs: await longestPauseMs(cluster),
    machinePauseMs: await machinePauses.longestMs(),
    // A single node elects itself at every start.
    elections: cluster.nodes.length > 1 ? (await cluster.term()) - term : undefined,
  })
}

/** Lets background work finish, so that it does not count toward the next step. */
export function settle({ cluster, settleSeconds }: Run): Promise<void> {
  return waitUntilIdle(pidsOf(cluster), settleSeconds * 1000)
}

function size(run: Run): Promise<void> {
  return observe(run, 'size', async () => ({ seconds: undefined, diskMb: await diskMb(run.cluster) }))
}

/** Restarts a follower, or the only node. The time runs from its start until it serves a linearizable read. */
async function restart(run: Run): Promise<void> {
  const { cluster } = run
  for (const [name, signal] of [
    ['restart after kill -9', 'SIGKILL'],
    ['restart after a clean stop', 'SIGTERM'],
  ] as const) {
    const node = await followerOf(cluster)
    // Leave something in the log to replay.
    await underLoad(run, () => sleep(2000), 10)
    await observe(run, name, async () => {
      await node.stop(signal)
      const startedAt = performance.now()
      cluster.start(node)
      await node.serving(TIMEOUT_MS)
      return { seconds: secondsSince(startedAt), cpuSeconds: (usageOf(node.pid)?.cpuMs ?? NaN) / 1000 }
    })
  }
}

async function replace(run: Run): Promise<void> {
  const { cluster } = run
  if (cluster.nodes.length === 1) return
  // etcd rejects changes of membership for five seconds after a restart, which must not count.
  if (cluster.name === 'etcd') await sleep(5000)
  const node = await followerOf(cluster)
  await observe(run, 'replace a node', async () => {
    await node.stop('SIGKILL')
    await rm(node.dataDir, { recursive: true })
    return underLoad(run, () => cluster.rebuild(node), 10)
  })
}

/** Alternates between this store and a small one, so that the machine's noise affects both alike. */
async function rates(run: Run<BalsaCluster>): Promise<void> {
  const place = { dir: run.scratch, basePort: run.basePort, nodes: run.cluster.nodes.length }
  await using cluster = await (await createBalsa('small', run.memoryMib, place)).startAll()
  const small = { ...run, cluster, keys: SMALL_KEYS }
  await fill(cluster, small, 0, () => {})

  const rateOf = async (workload: Workload): Promise<number> => {
    const { opsPerSecond, errors } = await closedLoop({ ...workload, warmUpMs: 200, measureMs: ROUND_MS })
    requireNone(errors, `calls failed in ${workload.op}`)
    return opsPerSecond
  }
  const baselines = workloadsOf(small)
  for (const [i, workload] of workloadsOf(run).entries()) {
    await observe(run, workload.op, async () => {
      const pairs: { small: number; large: number }[] = []
      while (pairs.length <= (run.seconds * 1000) / ROUND_MS)
        pairs.push({ small: await rateOf(baselines[i]!), large: await rateOf(workload) })
      // The first pair is the warm-up.
      pairs.shift()
      const percent = spreadOf(pairs.map((pair) => (100 * pair.large) / pair.small))
      return {
        seconds: undefined,
        perSecond: spreadOf(pairs.map((pair) => pair.large)).median,
        smallPerSecond: spreadOf(pairs.map((pair) => pair.small)).median,
        percentOfSmall: percent.median,
        minPercent: percent.min,
        maxPercent: percent.max,
      }
    })
  }
}

type Workload = Pick<LoadOptions, 'op' | 'inFlight' | 'run'>

function workloadsOf(run: Run<BalsaCluster>): Workload[] {
  const { client } = run.cluster
  const value = randomBytes(run.valueBytes)
  const hotKeys = hotKeysOf(run)
  const hotKey = (): Buffer => hotKeys[randomInt(hotKeys.length)]!
  let from: Uint8Array = Buffer.from(PREFIX)
  const nextPage = async (): Promise<void> => {
    let count = 0
    for await (const { key } of client.scan({ from, to: `${PREFIX}~` }, { limit: PAGE_KEYS })) {
      from = key
      count++
    }
    if (count < PAGE_KEYS) from = Buffer.from(PREFIX)
  }
  return [
    { op: 'hot puts', inFlight: IN_FLIGHT, run: () => client.put(hotKey(), value) },
    { op: 'hot gets', inFlight: IN_FLIGHT, run: () => client.get(hotKey()) },
    { op: `list, pages of ${PAGE_KEYS}`, inFlight: 1, run: nextPage },
  ]
}

/** Lists keys whose values are not in the page cache, as in a store that exceeds the machine's memory. */
async function list(run: Run<BalsaCluster>): Promise<void> {
  const { cluster } = run
  // The kernel keeps the pages that a running node has mapped.
  await cluster.stopAll('SIGTERM')
  for (const node of cluster.nodes) {
    const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none']
    execFileSync('find', [node.dataDir, '-type', 'f', '-exec', ...evict, ';'])
  }
  for (const node of cluster.nodes) cluster.start(node)
  await Promise.all(cluster.nodes.map((node) => node.serving(TIMEOUT_MS)))
  // Reconnecting must not count.
  await cluster.client.get(keyOf(0))
  const limit = Math.min(run.keys, LISTED_KEYS)
  for (const name of ['list from disk', 'list again']) {
    await observe(run, name, async () => {
      const startedAt = performance.now()
      let missing = limit
      for await (const { value } of cluster.client.scan({ prefix: PREFIX }, { limit }))
        if (value.length === run.valueBytes) missing--
      requireNone(missing, 'values were missing from a list')
      return { keysPerSecond: limit / secondsSince(startedAt) }
    })
  }
}

async function backup(run: Run<BalsaCluster>): Promise<void> {
  const file = join(run.scratch, 'backup')
  await save(run, 'backup', ['backup', file], file)
  await restore(run, 'restore a backup', file)
}

function exportKeys(run: Run<BalsaCluster>): Promise<void> {
  const file = join(run.scratch, 'export')
  return save(run, 'export', ['export', PREFIX, file], file)
}

async function etcdSnapshot(run: Run<BalsaCluster>): Promise<void> {
  const file = join(run.scratch, 'snapshot.db')
  await save(run, 'write an etcd snapshot', ['backup', file, '--format', 'etcd'], file)
  await restore(run, 'restore an etcd snapshot', file)
}

async function archive(run: Run<BalsaCluster>): Promise<void> {
  const { cluster } = run
  const dir = join(run.scratch, 'archive')
  try {
    await observe(run, "the archive's base", () =>
      underLoad(run, async () => {
        await cluster.run(['archive', 'start', dir])
        await cluster.waitForArchive()
      }),
    )
  } finally {
    await cluster.run(['archive', 'stop', '--timeout', '5m'])
  }
  await restore(run, 'restore the archive', dir)
}

/** Deletes keys that are spread over all files, which is the worst case for reclaiming their space. */
async function deleteHalf(run: Run<BalsaCluster>): Promise<void> {
  const { cluster } = run
  let revision = 0
  await observe(run, 'delete half', () =>
    underLoad(run, async () => {
      revision = (await cluster.client.deleteRange(HALF)).revision
    }),
  )
  await observe(run, 'compact and reclaim', async () => {
    const before = await diskMb(cluster)
    const startedAt = performance.now()
    await cluster.client.compact(revision)
    const responseMs = performance.now() - startedAt
    let busyAt = performance.now()
    while (secondsSince(busyAt) < QUIET_SECONDS)
      if ((await bytesWrittenDuring(cluster, 1)) > 1e6) busyAt = performance.now()
    return { seconds: (busyAt - startedAt) / 1000, responseMs, freedMb: before - (await diskMb(cluster)) }
  })
}

function save(run: Run<BalsaCluster>, name: string, args: readonly string[], file: string): Promise<void> {
  return observe(run, name, () =>
    underLoad(run, async () => ({
      ...(await run.cluster.run(args)),
      fileMb: (await stat(file)).size / 1e6,
    })),
  )
}

/** Restores one node and starts it. Throws unless it has as many keys as the store, and the same sample of them. */
async function restore(run: Run<BalsaCluster>, name: string, source: string): Promise<void> {
  const place = { dir: run.scratch, basePort: run.basePort, nodes: 1 }
  await using restored = await createBalsa('restored', run.memoryMib, place)
  const node = restored.nodes[0]!
  const target = ['--node', node.id, '--members', node.id, '--data', node.dataDir]
  run.report(name, { ...(await runBalsa(['restore', source, ...target, '--cluster-name', 'restored'])) })
  await rm(source, { recursive: true })

  using memory = new PeakMemory(() => [node.pid])
  const startedAt = performance.now()
  restored.start(node)
  await node.serving(TIMEOUT_MS)
  const seconds = secondsSince(startedAt)
  // The hot keys have changed since.
  const hotKeys = new Set(hotKeysOf(run).map(String))
  const sample = Array.from({ length: SAMPLE_KEYS }, () => keyOf(randomInt(run.keys))).filter(
    (key) => !hotKeys.has(String(key)),
  )
  const contentOf = async ({ client }: BalsaCluster): Promise<unknown> => ({
    count: await client.count({ prefix: PREFIX }),
    sample: await Promise.all(
      sample.map(async (key) => {
        const { value, modRevision } = (await client.get(key))!
        return { value: Buffer.from(value), modRevision }
      }),
    ),
  })
  if (!isDeepStrictEqual(await contentOf(restored), await contentOf(run.cluster)))
    throw new Error(`${name}: the restored keys differ from the original ones`)
  run.report(`${name}, first start`, { seconds, ...memory.peak(), comparedKeys: sample.length })
}

/** Runs an operation while a batch of hot keys is overwritten every 10 ms. */
export async function underLoad(
  run: Pick<Run, 'cluster' | 'keys' | 'valueBytes'>,
  operation: () => Promise<Figures | void>,
  batchKeys = 1,
): Promise<Figures> {
  const value = randomBytes(run.valueBytes)
  const hotKeys = hotKeysOf(run)
  const stop = new AbortController()
  let slowestPutMs = 0
  const load = async (): Promise<void> => {
    for (let next = 0; !stop.signal.aborted;) {
      const startedAt = performance.now()
      const pairs = Array.from({ length: batchKeys }, () => ({
        key: hotKeys[next++ % hotKeys.length]!,
        value,
      }))
      await run.cluster.putMany(pairs)
      slowestPutMs = Math.max(slowestPutMs, performance.now() - startedAt)
      await sleep(Math.max(0, startedAt + 10 - performance.now()))
    }
  }
  const [figures] = await Promise.all([operation().finally(() => stop.abort()), load()])
  return { ...(figures ?? {}), slowestPutMs }
}

/** Spread over the whole store. */
function hotKeysOf({ keys }: DataSet): Buffer[] {
  return Array.from({ length: HOT_KEYS }, (_, i) => keyOf(Math.floor((i * keys) / HOT_KEYS)))
}

/** Returns a follower, or the only node. */
export async function followerOf(cluster: Cluster): Promise<NodeProcess> {
  const leader = await cluster.leader()
  return cluster.nodes.find((node) => node !== leader) ?? leader
}

/** The longest pause of any node's event loop since the last call. Only Balsa reports it. */
async function longestPauseMs({ name, nodes }: Cluster): Promise<number | undefined> {
  if (name !== 'balsa') return undefined
  const values = nodes.map(async ({ address }) => {
    // A connection that is kept alive may be closed just as it is reused.
    const response = await fetch(`http://${address}/metrics`, { headers: { connection: 'close' } })
    return Number(/^nodejs_eventloop_lag_max_seconds (\S+)$/m.exec(await response.text())?.[1] ?? 0)
  })
  return 1000 * Math.max(...(await Promise.all(values)))
}

function pidsOf({ nodes }: Cluster): number[] {
  return nodes.map(({ pid }) => pid)
}

/** The size of the largest data directory. */
async function diskMb({ nodes }: Cluster): Promise<number> {
  return Math.max(...(await Promise.all(nodes.map(({ dataDir }) => directoryBytes(dataDir))))) / 1e6
}

export async function bytesWrittenDuring(
  cluster: Cluster,
  seconds: number,
  signal?: AbortSignal,
): Promise<number> {
  const written = (): number => pidsOf(cluster).reduce((sum, pid) => sum + writtenBytes(pid), 0)
  const before = written()
  await sleep(seconds * 1000, undefined, { signal })
  return written() - before
}

/** Counts whole pages, but not the file system's journal. */
function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1])
}

function secondsSince(startedAt: number): number {
  return (performance.now() - startedAt) / 1000
}
