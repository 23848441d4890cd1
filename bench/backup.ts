import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFile, mkdtemp, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BalsaClient } from '../src/index.ts'
import { closedLoop, type LoadResult } from './load.ts'
import { startLocalCluster } from './local-cluster.ts'

const CLI = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))

/** The size of the restored cluster, deliberately different from that of the original. */
const RESTORED_NODES = 5

/** Keys per request and concurrent requests while the store is filled and compared. */
const BATCH = 1000
const IN_FLIGHT = 8

const LOAD_SECONDS = 10

export interface BackupOptions {
  readonly nodes: number
  readonly keys: number
  readonly valueBytes: number
}

/**
 * Fills a cluster, backs it up under a load of puts, verifies the file, restores it into a cluster of a different
 * size, starts that cluster, and compares every key. Throws if any differs.
 */
export async function measureBackup(
  options: BackupOptions,
  log: (text: string) => void,
): Promise<Record<string, string>> {
  const directory = await mkdtemp(join(tmpdir(), 'balsa-bench-backup-'))
  const file = join(directory, 'backup')
  const restored = join(directory, 'restored')
  const results: Record<string, string> = {}
  const record = (name: string, value: string): void => {
    results[name] = value
    log(`${name}: ${value}`)
  }
  try {
    {
      await using cluster = await startLocalCluster(options.nodes)
      await using client = new BalsaClient({ endpoints: [...cluster.endpoints], timeoutMs: 60_000 })
      await inBatches(options.keys, async (keys) => {
        await client.putMany(keys.map((key) => [key, valueOf(key, options.valueBytes)]))
      })
      log(`loaded ${options.keys} keys`)
      record('puts alone', formatLatency(await load(client, options.valueBytes)))
      const [during, backupStats] = await Promise.all([
        load(client, options.valueBytes),
        balsa(['backup', file, '--endpoints', cluster.endpoints.join(',')]),
      ])
      record('puts in the same time', formatLatency(during))
      record('backup', formatStats(backupStats, options.keys))
    }
    record('file', `${Math.round((await stat(file)).size / 1e6)} MB`)
    record('verify', formatStats(await balsa(['backup', 'verify', file]), options.keys))
    const flags = ['--dir', restored, '--nodes', `${RESTORED_NODES}`]
    record(
      `restore, ${RESTORED_NODES} nodes`,
      formatStats(await balsa(['restore', file, ...flags]), options.keys),
    )
    const startedAt = performance.now()
    await using cluster = await startLocalCluster(RESTORED_NODES, { dir: restored })
    record('start of the restored cluster', `${((performance.now() - startedAt) / 1000).toFixed(1)} s`)
    await using client = new BalsaClient({ endpoints: [...cluster.endpoints], timeoutMs: 60_000 })
    await inBatches(options.keys, async (keys) => {
      const entries = await client.getMany(keys)
      keys.forEach((key, i) => {
        if (entries[i]?.text() !== valueOf(key, options.valueBytes))
          throw new Error(`${key} has a different value after the restore`)
      })
    })
    record('keys compared', `${options.keys}, all equal`)
    return results
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Processes the keys `key/0`, `key/1`, and so on, several batches at a time. */
export async function inBatches(count: number, work: (keys: string[]) => Promise<void>): Promise<void> {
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

/** Derives a unique value from the key, so that it can be verified without being stored. */
function valueOf(key: string, bytes: number): string {
  const hash = createHash('sha256').update(key).digest('hex')
  return hash.repeat(Math.ceil(bytes / hash.length)).slice(0, bytes)
}

function load(client: BalsaClient, valueBytes: number): Promise<LoadResult> {
  const value = Buffer.alloc(valueBytes, 'v')
  let next = 0
  return closedLoop({
    op: 'put',
    inFlight: 64,
    warmUpMs: 0,
    measureMs: LOAD_SECONDS * 1000,
    run: () => client.put(`load/${next++ % 10_000}`, value),
  })
}

interface CommandStats {
  readonly seconds: number
  /** The process's peak resident set size in MB, as of the last poll; 0 if unavailable. */
  readonly peakMb: number
}

/** Runs a `balsa` command in a child process and measures it. */
export async function balsa(args: readonly string[]): Promise<CommandStats> {
  const startedAt = performance.now()
  const child = spawn(process.env.BALSA_NODE ?? process.execPath, [CLI, ...args], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  let peakMb = 0
  const pollTimer = setInterval(() => {
    void peakResidentMb(child.pid!).then((mb) => (peakMb = Math.max(peakMb, mb)))
  }, 100)
  const code = await new Promise<number | null>((resolve) => child.once('exit', resolve))
  clearInterval(pollTimer)
  if (code !== 0) throw new Error(`balsa ${args.join(' ')} exited with code ${code}`)
  return { seconds: (performance.now() - startedAt) / 1000, peakMb }
}

async function peakResidentMb(pid: number): Promise<number> {
  try {
    const match = /VmHWM:\s+(\d+) kB/.exec(await readFile(`/proc/${pid}/status`, 'utf8'))
    return match === null ? 0 : Math.round(Number(match[1]) / 1000)
  } catch {
    return 0
  }
}

function formatStats({ seconds, peakMb }: CommandStats, keys: number): string {
  const rate = Math.round(keys / seconds).toLocaleString('en')
  return `${seconds.toFixed(1)} s, ${rate} keys/s${peakMb === 0 ? '' : `, peak memory ${peakMb} MB`}`
}

function formatLatency({ opsPerSecond, p50, p99, errors }: LoadResult): string {
  return `${opsPerSecond}/s, p50 ${p50} ms, p99 ${p99} ms, ${errors} errors`
}
