import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { BalsaClient } from '../../src/index.ts'
import { type BalsaCluster, type Build, startBalsa } from '../clusters/balsa.ts'
import type { Cluster } from '../clusters/cluster.ts'
import { Latency } from '../clusters/latency.ts'
import { CLI, runBalsa } from '../command.ts'

export const PREFIX = 'data/'

const BATCH_KEYS = 100

interface Settings {
  readonly build: Build
  readonly keys: number
  readonly valueBytes: number
  readonly roundTripMs: number
}

/** Three nodes with the data under `PREFIX`. They advertise addresses behind the link. */
export interface Trial extends Settings {
  readonly cluster: BalsaCluster
  readonly values: readonly Buffer[]
  readonly scratch: string
  /** The build's own library. */
  readonly Client: typeof BalsaClient
}

export async function withTrial(settings: Settings, use: (trial: Trial) => Promise<void>): Promise<void> {
  const { build, keys, valueBytes, roundTripMs } = settings
  const libraryUrl = pathToFileURL(join(build.cli ?? CLI, '..', '..', 'index.js'))
  const library = (await import(libraryUrl.href)) as { BalsaClient: typeof BalsaClient }
  await using cluster = await startBalsa({ ...build, delayMs: roundTripMs / 2 })
  const values = Array.from({ length: keys }, () => randomBytes(valueBytes))
  const scratch = dirname(cluster.nodes[0]!.dataDir)
  const trial = { ...settings, cluster, values, scratch, Client: library.BalsaClient }
  await load(trial, PREFIX)
  await use(trial)
}

export function keyOf(prefix: string, index: number): string {
  return prefix + String(index).padStart(9, '0')
}

export async function load(trial: Trial, prefix: string, cluster: Cluster = trial.cluster): Promise<void> {
  const pairs = trial.values.map((value, i) => ({ key: Buffer.from(keyOf(prefix, i)), value }))
  const worker = async (): Promise<void> => {
    while (pairs.length > 0) await cluster.putMany(pairs.splice(0, BATCH_KEYS))
  }
  await Promise.all(Array.from({ length: 16 }, worker))
}

type Pair = Readonly<Record<'key' | 'value', Uint8Array>>

/** Throws unless the entries are the trial's data, each exactly once. */
export async function verify(
  { values }: Trial,
  entries: AsyncIterable<Pair> | Iterable<Pair>,
): Promise<void> {
  const missing = new Set(values.keys())
  for await (const { key, value } of entries) {
    const index = Number(Buffer.from(key).toString().split('/').at(-1))
    assert.ok(missing.delete(index) && values[index]!.equals(value), `key ${index} is wrong or repeated`)
  }
  assert.equal(missing.size, 0, 'keys are missing')
}

/** Runs the build's own command, and returns its seconds. */
export async function run(trial: Trial, args: readonly string[], cluster = trial.cluster): Promise<number> {
  return (await runBalsa([...args, '--endpoints', cluster.endpoints.join()], trial.build.cli)).seconds
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now()
  await work()
  return (performance.now() - startedAt) / 1000
}

/** Puts another cluster's first node behind the link. */
export async function linkTo({ roundTripMs }: Trial, { nodes }: Cluster) {
  const latency = await Latency.create(nodes, roundTripMs / 2)
  const address = roundTripMs > 0 ? latency.clientAddress(nodes[0]!) : nodes[0]!.address
  return { address, [Symbol.asyncDispose]: () => latency.close() }
}
