import { randomBytes, randomInt } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { runBalsa } from '../command.ts'
import { closedLoop } from '../load.ts'
import { PeakMemory, usageOf, waitUntilIdle } from '../processes.ts'
import { type BalsaCluster, waitForArchive } from './balsa.ts'
import { type Cluster, followerOf, termOf } from './cluster.ts'
import { type DataSet, directoryBytes, keyOf, PREFIX, TENTH_PREFIX } from './data.ts'

const HOT_KEYS = 1000
const IN_FLIGHT = 64
const PAGE_KEYS = 500
const SETTLE_TIMEOUT_MS = 120_000

/** Results by name. A name ends with its unit. */
export type Figures = Readonly<Record<string, number | undefined>>

export interface Run<C extends Cluster = Cluster> extends DataSet {
  readonly cluster: C
  /** The duration of a rate measurement. */
  readonly seconds: number
  readonly idleSeconds: number
  /** An empty directory for the step's files. */
  readonly scratch: string
  readonly report: (name: string, figures: Figures) => void
}

/** The steps that also apply to etcd. */
export const COMMON_STEPS = { size, idle, restart, replace }

export const BALSA_STEPS = {
  rates,
  backup,
  export: exportKeys,
  'etcd-snapshot': etcdSnapshot,
  archive,
  delete: deleteTenth,
}

/** Reports an operation's own figures, its duration, and what it did to the nodes. */
export async function observe(
  { cluster, report }: Run,
  name: string,
  operation: () => Promise<Figures | void>,
): Promise<void> {
  const term = await termOf(cluster)
  await cluster.longestPauseMs()
  using memory = new PeakMemory(() => pidsOf(cluster))
  const startedAt = performance.now()
  const figures = await operation()
  const seconds = secondsSince(startedAt)
  const { anonymousMb, mappedMb } = memory.peak()
  report(name, {
    seconds,
    ...(figures ?? {}),
    nodeAnonymousMb: anonymousMb,
    nodeMappedMb: mappedMb,
    longestPauseMs: await cluster.longestPauseMs(),
    // A single node elects itself at every start.
    elections: cluster.nodes.length > 1 ? (await termOf(cluster)) - term : undefined,
  })
}

/** Lets background work finish, so that it does not count toward the next step. */
export function settle(cluster: Cluster): Promise<void> {
  return waitUntilIdle(pidsOf(cluster), SETTLE_TIMEOUT_MS)
}

function size(run: Run): Promise<void> {
  return observe(run, 'size', async () => ({ seconds: undefined, diskMb: await diskMb(run.cluster) }))
}

function idle(run: Run): Promise<void> {
  return observe(run, 'idle', async () => {
    const written = (): number => pidsOf(run.cluster).reduce((sum, pid) => sum + writtenBytes(pid), 0)
    const before = written()
    await sleep(run.idleSeconds * 1000)
    return { clusterWritesMbPerDay: ((written() - before) / 1e6 / run.idleSeconds) * 86_400 }
  })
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
    await underLoad(run, () => sleep(2000))
    await observe(run, name, async () => {
      await node.stop(signal)
      const startedAt = performance.now()
      cluster.start(node)
      await node.serving()
      return { seconds: secondsSince(startedAt), cpuSeconds: (usageOf(node.pid)?.cpuMs ?? NaN) / 1000 }
    })
  }
}

async function replace(run: Run): Promise<void> {
  const { cluster } = run
  if (cluster.nodes.length === 1) return
  const node = await followerOf(cluster)
  await observe(run, 'replace a node', async () => {
    await node.stop('SIGKILL')
    await rm(node.dataDir, { recursive: true })
    return underLoad(run, () => cluster.rebuild(node))
  })
}

async function rates(run: Run<BalsaCluster>): Promise<void> {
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
  for (const [op, inFlight, call] of [
    ['hot puts', IN_FLIGHT, () => client.put(hotKey(), value)],
    ['hot gets', IN_FLIGHT, () => client.get(hotKey())],
    [`list, pages of ${PAGE_KEYS}`, 1, nextPage],
  ] as const) {
    await observe(run, op, async () => {
      const measureMs = run.seconds * 1000
      const result = await closedLoop({ op, inFlight, warmUpMs: measureMs / 4, measureMs, run: call })
      return { seconds: undefined, perSecond: result.opsPerSecond, p99Ms: result.p99, errors: result.errors }
    })
    await settle(run.cluster)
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
        await waitForArchive(cluster.client)
      }),
    )
  } finally {
    await cluster.run(['archive', 'stop', '--timeout', '5m'])
  }
  await restore(run, 'restore the archive', dir)
}

/** Deletes keys that are spread over all files, which is the worst case for reclaiming their space. */
async function deleteTenth(run: Run<BalsaCluster>): Promise<void> {
  const { cluster } = run
  let revision = 0
  await observe(run, 'delete a tenth', () =>
    underLoad(run, async () => {
      revision = (await cluster.client.deleteRange({ prefix: TENTH_PREFIX })).revision
    }),
  )
  await observe(run, 'compact, until idle', async () => {
    const before = await diskMb(cluster)
    await cluster.client.compact(revision)
    // Cleanup starts with the next checkpoint.
    await sleep(run.seconds * 1000)
    await settle(cluster)
    return { freedMb: before - (await diskMb(cluster)) }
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

async function restore({ scratch, report }: Run, name: string, source: string): Promise<void> {
  report(name, {
    ...(await runBalsa(['restore', source, '--dir', join(scratch, 'restored'), '--nodes', '1'])),
  })
}

/** Runs an operation while about 1,000 hot keys per second are overwritten. */
async function underLoad(run: Run, operation: () => Promise<Figures | void>): Promise<Figures> {
  const value = randomBytes(run.valueBytes)
  const hotKeys = hotKeysOf(run)
  const stop = new AbortController()
  let slowestPutMs = 0
  const load = async (): Promise<void> => {
    for (let next = 0; !stop.signal.aborted;) {
      const startedAt = performance.now()
      const pairs = Array.from({ length: 10 }, () => ({ key: hotKeys[next++ % hotKeys.length]!, value }))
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

function pidsOf({ nodes }: Cluster): number[] {
  return nodes.map(({ pid }) => pid)
}

/** The size of the largest data directory. */
async function diskMb({ nodes }: Cluster): Promise<number> {
  return Math.max(...(await Promise.all(nodes.map(({ dataDir }) => directoryBytes(dataDir))))) / 1e6
}

/** Counts whole pages, but not the file system's journal. */
function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1])
}

function secondsSince(startedAt: number): number {
  return (performance.now() - startedAt) / 1000
}
