import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BalsaClient } from '../../src/index.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { FaultyCluster } from '../coordination/cluster.ts'
import { DROPPED_REVISION } from './mutant.ts'

/** The kinds of traffic in checker/main.go. */
export const TRAFFICS = ['kubernetes', 'leases', 'kubernetes-churn'] as const
export type Traffic = (typeof TRAFFICS)[number]

const SETTINGS = {
  // The checker compacts, once it has read a revision.
  BALSA_AUTO_COMPACTION: 'off',
  // With so little log, a node that falls behind gets a snapshot while it has open watches.
  BALSA_CHECKPOINT_INTERVAL_MS: '500',
  BALSA_LOG_KEEP_BYTES: '16KiB',
  BALSA_LOG_TAIL_BYTES: '16KiB',
}

/** Enough traffic for the mutant's watches to continue past the event that it drops. */
const MIN_REVISION = 5 * DROPPED_REVISION
const TRAFFIC_TIMEOUT_MS = 60_000
const PROGRESS_INTERVAL_MS = 5000

interface RoundOptions {
  /** The compiled Go program. */
  readonly checker: string
  /** The `balsa` command of another build. */
  readonly cli: string | undefined
  readonly traffic: Traffic
  readonly faults: { readonly seed: number; readonly durationMs: number } | undefined
}

/** The checker's last line. */
interface Outcome {
  /** Each check's problem, which is empty if it passed. */
  readonly checks: Readonly<Record<string, string>>
  readonly counts: Readonly<Record<string, number>>
}

interface RoundResult extends Pick<Outcome, 'checks'> {
  /** Copies the history, logs and data to a directory that outlives this process, and returns its path. */
  keep(): string
}

/** Runs the checker against a new cluster. */
export async function runRound(options: RoundOptions): Promise<RoundResult> {
  const dir = temporaryDirectory()
  const checks = await check(dir, options).catch((error: unknown) => ({ run: String(error) }))
  return {
    checks,
    keep() {
      const kept = mkdtempSync(join(tmpdir(), 'balsa-robustness-'))
      cpSync(dir, kept, { recursive: true })
      return kept
    },
  }
}

async function check(dir: string, { checker, cli, traffic, faults }: RoundOptions): Promise<Outcome['checks']> {
  await using cluster = await FaultyCluster.start(dir, { cli, env: SETTINGS })
  const args = ['--endpoints', cluster.endpoints.join(), '--traffic', traffic, '--history', join(dir, 'history')]
  const child = spawn(checker, args)
  const closed = once(child, 'close')
  let [output, log] = ['', '']
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  child.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()))
  // It may have exited already.
  child.stdin.on('error', () => {})

  const started = performance.now()
  const progress = setInterval(() => {
    const activity = child.stdin.writableEnded ? 'validating' : cluster.activeFaults.join(', ') || 'no fault'
    console.log(`  ${Math.round((performance.now() - started) / 1000)} s: ${activity}`)
  }, PROGRESS_INTERVAL_MS)
  let recovery = ''
  try {
    await waitForTraffic(cluster.endpoints, () => log)
    if (faults !== undefined)
      await injectFaults(cluster, faults.seed, faults.durationMs).catch((error: unknown) => {
        recovery = String(error)
      })
    child.stdin.end()
    await closed
  } finally {
    clearInterval(progress)
    child.kill('SIGKILL')
    writeFileSync(join(dir, 'checker.log'), log + output)
  }
  if (child.exitCode !== 0) throw new Error(`the checker failed: ${log.slice(-900)}`)
  const { checks, counts } = JSON.parse(output.trimEnd().split('\n').at(-1)!) as Outcome
  const totals = Object.entries({ faults: cluster.faults, ...counts })
  console.log(`  ${totals.map(([name, count]) => `${name}: ${count}`).join(', ')}`)
  return { recovery, ...checks }
}

async function waitForTraffic(endpoints: string[], log: () => string): Promise<void> {
  const client = new BalsaClient({ endpoints })
  const hasTraffic = async (): Promise<boolean> =>
    (await client.status()).nodes.some(({ revision }) => (revision ?? 0) >= MIN_REVISION)
  try {
    await until('the first writes', hasTraffic, { timeoutMs: TRAFFIC_TIMEOUT_MS, evidence: () => `: ${log()}` })
  } finally {
    await client.close()
  }
}

async function injectFaults(cluster: FaultyCluster, seed: number, durationMs: number): Promise<void> {
  await cluster.replace(seed % 2 === 0 ? 'follower' : 'leader')
  await cluster.injectFaults(seed, durationMs, ['kill', 'stop', 'pause', 'cut'])
}
