import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type BalsaCluster, startBalsa } from './clusters/balsa.ts'
import { runBalsa } from './command.ts'
import { usageOf } from './processes.ts'

/** The steady load: `BURST` small puts every 100 ms, for `SECONDS` seconds. */
const BURST = 200
const SECONDS = 10

/** Keys per request and concurrent requests while the store is filled. */
const BATCH = 1000
const IN_FLIGHT = 8

/**
 * Fills a cluster, archives it to a directory, changes a tenth of the keys, and times each command that reads the
 * archive. Values compress to about half their size.
 */
export async function measureArchive(
  { nodes, keys, valueBytes }: { readonly nodes: number; readonly keys: number; readonly valueBytes: number },
  log: (text: string) => void,
): Promise<Record<string, string>> {
  const directory = await mkdtemp(join(tmpdir(), 'balsa-bench-archive-'))
  const archiveDir = join(directory, 'archive')
  const results: Record<string, string> = {}
  const record = (name: string, value: string): void => {
    results[name] = value
    log(`${name}: ${value}`)
  }
  try {
    {
      await using cluster = await startBalsa({ nodes })
      const put = async (batch: string[]): Promise<void> => {
        await cluster.client.putMany(
          batch.map((key) => [key, randomBytes(Math.ceil(valueBytes / 2)).toString('hex')]),
        )
      }
      await inBatches(keys, put)
      log(`loaded ${keys} keys`)
      await measureSteadyLoad(cluster) // warm-up
      const without = await measureSteadyLoad(cluster)
      record('Steady load without an archive: CPU (% of a core)', without.percent.toFixed(1))
      const startedAt = performance.now()
      await cluster.run(['archive', 'start', archiveDir])
      await cluster.waitForArchive()
      record('first base', `${((performance.now() - startedAt) / 1000).toFixed(1)} s`)
      const { percent, lagMs } = await measureSteadyLoad(cluster)
      record('Steady load with an archive: CPU (% of a core)', percent.toFixed(1))
      record("Steady load: the archive's longest lag (s)", (lagMs / 1000).toFixed(1))
      await inBatches(Math.ceil(keys / 10), put)
      await cluster.waitForArchive()
      await cluster.stopAll('SIGTERM')
    }
    let bytes = 0
    for (const name of await readdir(archiveDir, { recursive: true }))
      bytes += (await stat(join(archiveDir, name))).size
    record('size', `${Math.round(bytes / 1e6)} MB`)
    for (const [name, args] of Object.entries({
      restore: ['restore', archiveDir, '--dir', join(directory, 'restored'), '--nodes', `${nodes}`],
      log: ['archive', 'log', 'key/1', '--from', archiveDir],
      get: ['archive', 'get', 'key/1', '--from', archiveDir],
      verify: ['archive', 'verify', archiveDir],
    })) {
      const { seconds, anonymousMb, withMappedMb } = await runBalsa(args)
      record(
        name,
        `${seconds.toFixed(1)} s, peak memory ${anonymousMb} MB, or ${withMappedMb} MB with mapped files`,
      )
    }
    record('load average', loadavg()[1]!.toFixed(1))
    return results
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Measures the leader's CPU time and the archive's maximum lag. */
async function measureSteadyLoad(cluster: BalsaCluster): Promise<{ percent: number; lagMs: number }> {
  const { client } = cluster
  const { pid } = await cluster.leader()
  const cpuMs = (): number => usageOf(pid)?.cpuMs ?? NaN
  const [before, startedAt] = [cpuMs(), performance.now()]
  let lagMs = 0
  for (let burst = 1; burst <= 10 * SECONDS; burst++) {
    await Promise.all(Array.from({ length: BURST }, (_, i) => client.put(`steady/${i}`, randomBytes(100))))
    if (burst % 5 === 0)
      lagMs = Math.max(lagMs, ...(await client.status()).nodes.map(({ archive }) => archive?.behindMs ?? 0))
    await sleep(Math.max(0, startedAt + 100 * burst - performance.now()))
  }
  const percent = (100 * (cpuMs() - before)) / (performance.now() - startedAt)
  return { percent, lagMs }
}

/** Processes the keys `key/0`, `key/1`, and so on, several batches at a time. */
async function inBatches(count: number, work: (keys: string[]) => Promise<void>): Promise<void> {
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < count) {
      const from = next
      next += BATCH
      await work(Array.from({ length: Math.min(BATCH, count - from) }, (_, i) => `key/${from + i}`))
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker))
}
