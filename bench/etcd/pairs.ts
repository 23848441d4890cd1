import { randomBytes, randomInt } from 'node:crypto'
import { BalsaClient } from '../../src/index.ts'
import { closedLoop } from '../load.ts'
import { waitUntilIdle, usageOf } from '../processes.ts'
import type { BalsaCluster } from '../clusters/balsa.ts'
import { unaryLoad, type UnaryResult } from './h2load.ts'
import { RANGE_KEYS } from '../workload.ts'
import { keyName, type Cluster } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { requireNone } from '../failed-run.ts'

/** One system's results at one concurrency level, including its leader's resource usage. */
export interface Run {
  readonly pair: number
  readonly system: string
  /** unary: h2load; library: the client library's closed loop. */
  readonly load: 'unary' | 'library'
  readonly op: string
  readonly inFlight: number
  readonly opsPerSecond: number
  readonly p50: number
  readonly p95: number
  readonly p99: number
  readonly errors: number
  /** The leader's user and system CPU time, in microseconds per acknowledged operation. */
  readonly leaderCpuUs: number | undefined
  /** The leader's resident set size at the end, in bytes. */
  readonly leaderRssBytes: number | undefined
  /** The same, excluding the executable and mapped files. */
  readonly leaderOwnBytes: number | undefined
}

export interface RunOptions {
  readonly keys: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
  readonly dir: string
  /** The number of h2load processes. Each uses one key. */
  readonly processes: number
  /** Connections per h2load process. Defaults to 1. */
  readonly connections?: number
  /** The node that h2load calls. Defaults to the leader. */
  readonly member?: NodeProcess
}

export type Op = 'put' | 'get' | 'range'

type Measurement = Omit<UnaryResult, 'p999' | 'dataBytes'>

/**
 * Runs h2load against one node.
 * @throws Error if the responses are inconsistent
 */
export async function unaryRun(
  system: Cluster,
  op: Op,
  inFlight: number,
  pair: number,
  options: RunOptions,
): Promise<Run> {
  const method = system.kv[op]
  const messages = Array.from({ length: Math.min(options.processes, inFlight) }, () =>
    method.requestSerialize(requestOf(system, op, options)),
  )
  const { address } = options.member ?? (await system.leader())
  const load = {
    address,
    path: method.path,
    messages,
    inFlight,
    connections: options.connections,
    dir: options.dir,
  }
  if (options.warmUp > 0) await unaryLoad({ ...load, seconds: options.warmUp })
  return observeRun(system, { pair, op, inFlight, load: 'unary' }, async () => {
    const result = await unaryLoad({ ...load, seconds: options.seconds })
    // A gRPC error has HTTP status 200 and no body.
    const values = { put: 0, get: 1, range: RANGE_KEYS }[op]
    if (result.dataBytes < result.acknowledged * values * options.valueBytes) {
      throw new Error(`${system.name} returned incomplete responses to ${op} requests`)
    }
    return result
  })
}

function requestOf(system: Cluster, op: Op, { keys, valueBytes }: RunOptions): object {
  if (op === 'range') {
    const { from, to } = randomRange(keys)
    return system.rangeOf(from, to, RANGE_KEYS)
  }
  const key = keyName(randomInt(keys))
  return op === 'put' ? { key, value: randomBytes(valueBytes) } : { key }
}

/**
 * Picks a range of all keys whose numbers share their leading digits: at least 1,111 keys, and not many more. etcd
 * counts every key in the range for each response, regardless of the limit, so an open-ended range would slow it down
 * as keys are added.
 */
function randomRange(keys: number): { from: Buffer; to: Buffer } {
  const digits = Math.max(1, Math.floor(Math.log10(keys)) - 3)
  const first = 10 ** (digits - 1)
  const number = first + randomInt(9 * first)
  const to = keyName(number)
  to[to.length - 1]!++
  return { from: keyName(number), to }
}

/**
 * Runs a closed loop through the client library, with uniformly chosen keys.
 * @throws Error if the responses are inconsistent
 */
export async function libraryRun(
  system: BalsaCluster,
  op: Op,
  inFlight: number,
  pair: number,
  options: RunOptions,
): Promise<Run> {
  await using client = new BalsaClient({ endpoints: [...system.endpoints] })
  const keys = Array.from({ length: options.keys }, (_, i) => keyName(i))
  const values = Array.from({ length: 256 }, () => randomBytes(options.valueBytes))
  const pickRandom = <T>(items: readonly T[]): T => items[Math.floor(Math.random() * items.length)]!
  const range = async (): Promise<void> => {
    for await (const entry of client.scan(randomRange(options.keys), { limit: RANGE_KEYS })) void entry
  }
  const runs = {
    put: () => client.put(pickRandom(keys), pickRandom(values)),
    get: () => client.get(pickRandom(keys)),
    range,
  }
  const run: () => Promise<unknown> = runs[op]
  if (options.warmUp > 0) {
    await closedLoop({ op, inFlight, warmUpMs: 0, measureMs: options.warmUp * 1000, run })
  }
  // Must be awaited here, because the client is closed when this function returns.
  return await observeRun(system, { pair, op, inFlight, load: 'library' }, () =>
    closedLoop({ op, inFlight, warmUpMs: 0, measureMs: options.seconds * 1000, run }),
  )
}

async function observeRun(
  system: Cluster,
  params: Pick<Run, 'pair' | 'inFlight' | 'load'> & { op: Op },
  measure: () => Promise<Measurement>,
): Promise<Run> {
  const leader = await system.leader()
  const revision = await settledRevision(system)
  const before = usageOf(leader.pid)
  const { opsPerSecond, p50, p95, p99, errors, acknowledged } = await measure()
  const after = usageOf(leader.pid)
  const growth = (await system.revision()) - revision
  requireNone(errors, `calls to ${system.name} failed`)
  if (acknowledged === 0) throw new Error(`${system.name} acknowledged nothing`)
  // Puts that were in flight at the end may have been applied without being counted.
  const maxGrowth = params.op === 'put' ? acknowledged + params.inFlight : 0
  if (growth < (params.op === 'put' ? acknowledged : 0) || growth > maxGrowth) {
    throw new Error(
      `${system.name}: ${acknowledged} ${params.op}s acknowledged, but the revision grew by ${growth}`,
    )
  }
  const cpu = before && after ? ((after.cpuMs - before.cpuMs) * 1000) / acknowledged : undefined
  return {
    ...params,
    system: system.name,
    ...{ opsPerSecond, p50, p95, p99, errors },
    leaderCpuUs: cpu,
    leaderRssBytes: after?.rssBytes,
    leaderOwnBytes: after && after.rssBytes - after.fileBytes,
  }
}

/** Returns the revision once it stops changing. Puts from the warm-up may still be applied after it ends. */
async function settledRevision(system: Cluster): Promise<number> {
  for (let before = await system.revision(); ;) {
    await new Promise((resolve) => setTimeout(resolve, 200))
    const now = await system.revision()
    if (now === before) return now
    before = now
  }
}

/** Waits for background work to finish, so that it does not affect the next system's run. */
export async function settle(systems: readonly Cluster[]): Promise<void> {
  await waitUntilIdle(
    systems.flatMap((system) => system.nodes.map(({ pid }) => pid)),
    10_000,
  )
}
