import { randomBytes, randomInt } from 'node:crypto'
import { waitUntilIdle, usageOf } from '../processes.ts'
import { unaryLoad, type UnaryResult } from './h2load.ts'
import { RANGE_KEYS } from '../workload.ts'
import { keyName, type Cluster } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { requireNone } from '../failed-run.ts'

/** One system's results at one concurrency level. */
export interface Run {
  readonly opsPerSecond: number
  /** The leader's user and system CPU time, in microseconds per acknowledged operation. */
  readonly leaderCpuUs: number | undefined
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

/**
 * Runs h2load against one node.
 * @throws Error if the responses are inconsistent
 */
export async function unaryRun(system: Cluster, op: Op, inFlight: number, options: RunOptions): Promise<Run> {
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
  return observeRun(system, { op, inFlight }, async () => {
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

async function observeRun(
  system: Cluster,
  params: { op: Op; inFlight: number },
  measure: () => Promise<UnaryResult>,
): Promise<Run> {
  const leader = await system.leader()
  const revision = await settledRevision(system)
  const before = usageOf(leader.pid)
  const { opsPerSecond, errors, acknowledged } = await measure()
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
  return { opsPerSecond, leaderCpuUs: cpu }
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
