import { availableParallelism } from 'node:os'
import { BalsaClient } from '../src/index.ts'
import { Clients } from './clients.ts'
import type { KeyDistribution } from './keys.ts'
import type { LoadResult } from './load.ts'
import type { ClientCertificates } from './clusters/unary.ts'
import type { NodeProcess } from './clusters/node.ts'
import { machineCpuMs, usageOf, type Usage } from './processes.ts'
import { hasPercent, type Op } from './workload.ts'
import { requireNone } from './failed-run.ts'

export interface MeasureOptions {
  readonly ops: readonly Op[]
  readonly inFlight: readonly number[]
  readonly clients: number
  /** See `Task`. */
  readonly grpcJs?: boolean
  readonly keys: number
  readonly keysDistribution: KeyDistribution
  readonly valueBytes: readonly number[]
  readonly percent: number
  /** The number of extra clients that continuously scan all keys. */
  readonly scans: number
  /** The number of times to repeat the whole set of measurements. */
  readonly rounds: number
  /** A measurement is repeated if other processes used more than this percentage of all CPUs. */
  readonly othersAtMost: number
  /** Seconds. */
  readonly warmUp: number
  /** Seconds. */
  readonly seconds: number
}

/** One process's resource usage during a measurement. */
export interface ProcessCost {
  readonly process: string
  readonly role: 'leader' | 'follower' | 'client'
  /** User and system CPU time, in microseconds per acknowledged operation across all clients. */
  readonly cpuUsPerOp: number
  /** The resident set size at the end, in bytes. */
  readonly rssBytes: number
  /** The file-backed part of the resident set, such as LevelDB's tables. */
  readonly fileBytes: number
}

/** A result row, including resource usage. */
export interface Row extends LoadResult {
  readonly valueBytes: number
  readonly clients: number
  readonly keys: number
  readonly keysDistribution: KeyDistribution
  /** Only for `mixed` and `recent`. */
  readonly percent?: number
  readonly scans: number
  /** The percentage of all CPUs that other processes used during the measurement. */
  readonly othersPercent: number
  readonly processes: readonly ProcessCost[]
}

/** The maximum total size of all values. Fewer keys are written if the values are large. */
const MAX_FILL_BYTES = 256 * 2 ** 20

/** The cluster being measured. */
export interface MeasuredCluster {
  readonly endpoints: readonly string[]
  /** The nodes that run on this machine, whose resource usage is measured. */
  readonly nodes: readonly NodeProcess[]
  readonly tls?: ClientCertificates | undefined
}

/**
 * Measures every combination sequentially on the same cluster.
 *
 * @throws Error if the growth of the store's revision does not match the acknowledged writes
 */
export async function measure(
  options: MeasureOptions,
  { endpoints, nodes, tls }: MeasuredCluster,
  onRow: (row: Row) => void,
): Promise<void> {
  await using client = new BalsaClient({ endpoints: [...endpoints], tls })
  await using clients = new Clients(options.clients)
  await using scanners = new Clients(options.scans)
  for (const valueBytes of options.valueBytes) {
    const keys = Math.max(1, Math.min(options.keys, Math.floor(MAX_FILL_BYTES / Math.max(1, valueBytes))))
    await fill(client, keys, Buffer.alloc(valueBytes, 'x'))
    const combinations = options.inFlight.flatMap((inFlight) => options.ops.map((op) => ({ op, inFlight })))
    for (const { op, inFlight } of Array.from({ length: options.rounds }, () => combinations).flat()) {
      const rowOptions = { ...options, keys, valueBytes, op, inFlight, endpoints, tls }
      let row
      do row = await measureRow(rowOptions, { client, clients, scanners }, nodes)
      while (row.othersPercent > options.othersAtMost)
      onRow(row)
    }
  }
}

type RowOptions = Omit<MeasureOptions, 'valueBytes' | 'inFlight'> & {
  readonly valueBytes: number
  readonly op: Op
  readonly inFlight: number
} & Pick<MeasuredCluster, 'endpoints' | 'tls'>

async function measureRow(
  options: RowOptions,
  { client, clients, scanners }: { client: BalsaClient; clients: Clients; scanners: Clients },
  nodes: readonly NodeProcess[],
): Promise<Row> {
  const { op, inFlight, endpoints, tls, keys, valueBytes, percent, keysDistribution } = options
  const before = await revisionOf(client)
  const costs = new UsageMeter(nodes, clients.pids.slice(0, inFlight))
  let warmUpTimer: NodeJS.Timeout | undefined
  const warmUpMs = options.warmUp * 1000
  const task = { endpoints, tls, op, inFlight, keys, valueBytes, percent, distribution: keysDistribution }
  const times = { warmUpMs, measureMs: options.seconds * 1000 }
  const [{ row, writes, firstError }, scanned] = await Promise.all([
    clients.measure({ ...task, ...times, grpcJs: options.grpcJs }, () => {
      warmUpTimer = setTimeout(() => costs.begin(), warmUpMs)
    }),
    scanners.measure({ ...task, ...times, op: 'scan', inFlight: options.scans }, () => {}),
  ])
  if (scanned.firstError !== undefined) throw new Error(`a scan failed: ${scanned.firstError}`)
  clearTimeout(warmUpTimer)
  requireNone(row.errors, `calls failed in ${op} at ${inFlight}: ${firstError}`)
  const othersPercent = costs.othersPercent()
  const processes = costs.end(row.acknowledged, (await client.status()).leader)
  // Subtract the put that `revisionOf` itself makes.
  const growth = (await revisionOf(client)) - before - 1
  if (growth < writes.acknowledged || growth > writes.begun) {
    throw new Error(
      `${writes.acknowledged} of ${writes.begun} writes were acknowledged, but the revision grew by ${growth}`,
    )
  }
  if (row.acknowledged === 0) throw new Error(`${op} at ${inFlight}: nothing was acknowledged: ${firstError}`)
  return {
    ...row,
    ...{ valueBytes, clients: Math.min(options.clients, inFlight), keys, keysDistribution },
    scans: options.scans,
    ...(hasPercent(op) ? { percent } : {}),
    othersPercent,
    processes,
  }
}

/** Measures the processes' resource usage over an interval. */
class UsageMeter {
  readonly #nodes: readonly NodeProcess[]
  readonly #clients: readonly number[]
  #before = new Map<number, Usage>()
  #machine: { readonly at: number; readonly cpuMs: number } | undefined

  constructor(nodes: readonly NodeProcess[], clients: readonly number[]) {
    this.#nodes = nodes
    this.#clients = clients
  }

  begin(): void {
    // Include this process, which may be running relays.
    for (const pid of [...this.#nodes.map(({ pid }) => pid), ...this.#clients, process.pid]) {
      const usage = usageOf(pid)
      if (usage) this.#before.set(pid, usage)
    }
    const cpuMs = machineCpuMs()
    this.#machine = cpuMs === undefined ? undefined : { at: performance.now(), cpuMs }
  }

  /** Returns the percentage of all CPUs that unrelated processes have used since `begin`, or 0 if unknown. */
  othersPercent(): number {
    const cpuMs = machineCpuMs()
    if (cpuMs === undefined || this.#machine === undefined) return 0
    let others = cpuMs - this.#machine.cpuMs
    for (const [pid, before] of this.#before) others -= (usageOf(pid)?.cpuMs ?? before.cpuMs) - before.cpuMs
    const all = (performance.now() - this.#machine.at) * availableParallelism()
    return Math.max(0, Math.round((others / all) * 100))
  }

  end(operations: number, leader: string | null): ProcessCost[] {
    const nodes = this.#nodes.map(({ id, pid }) => {
      const role = id === leader ? ('leader' as const) : ('follower' as const)
      return { process: id, role, pid }
    })
    const clients = this.#clients.map((pid, i) => ({
      process: `client ${i + 1}`,
      role: 'client' as const,
      pid,
    }))
    const costs: ProcessCost[] = []
    for (const { process, role, pid } of [...nodes, ...clients]) {
      const [before, after] = [this.#before.get(pid), usageOf(pid)]
      if (!before || !after || operations === 0) continue
      const cpuUsPerOp = Math.round(((after.cpuMs - before.cpuMs) * 10_000) / operations) / 10
      const { rssBytes, fileBytes } = after
      costs.push({ process, role, cpuUsPerOp, rssBytes, fileBytes })
    }
    return costs
  }
}

/** Creates every key before any measurement. */
async function fill(client: BalsaClient, keys: number, value: Buffer): Promise<void> {
  // At most one megabyte or a thousand keys per request.
  const batch = Math.max(1, Math.min(1000, Math.floor(2 ** 20 / Math.max(1, value.length))))
  for (let from = 0; from < keys; from += batch) {
    const count = Math.min(batch, keys - from)
    await client.putMany(Array.from({ length: count }, (_, i) => [`key-${from + i}`, value] as const))
  }
}

/** Returns the store's revision by putting a key that no workload uses. */
async function revisionOf(client: BalsaClient): Promise<number> {
  return (await client.put('bench', 'bench')).revision
}
