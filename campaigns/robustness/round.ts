import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { FaultyCluster } from '../coordination/cluster.ts'
import { injectFaults, waitForWrites } from './faults.ts'
import { countResends } from './resend-counter.ts'

/** The kinds of traffic in checker/main.go. */
export const TRAFFICS = ['kubernetes', 'leases', 'kubernetes-churn', 'puts', 'deletes'] as const
export type Traffic = (typeof TRAFFICS)[number]

const SETTINGS = {
  // The checker compacts, once it has read a revision.
  BALSA_AUTO_COMPACTION: 'off',
  // With so little log, a node that falls behind gets a snapshot while it has open watches.
  BALSA_CHECKPOINT_INTERVAL_MS: '500',
  BALSA_LOG_KEEP_BYTES: '16KiB',
  BALSA_LOG_TAIL_BYTES: '16KiB',
}

/** A round under faults that did less than this proves too little. Its faults wait for writes, so load does not matter. */
const MIN_COUNTS = {
  faults: 4,
  responses: 400,
  'failed requests': 1,
  revisions: 100,
  compactions: 3,
  watches: 20,
  events: 300,
  'progress notifications': 1,
}

const PROGRESS_INTERVAL_MS = 5000
const DEADLINE_ROUND_TIMEOUT_MS = 5 * 60_000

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

export interface RoundResult extends Outcome {
  /** Copies the history, logs and data to a directory that outlives this process, and returns its path. */
  keep(): string
}

/** Runs the checker against a new cluster. */
export function runRound(options: RoundOptions): Promise<RoundResult> {
  return runInNewDirectory((dir) => check(dir, options))
}

/** Runs checker/deadlines.go against a new cluster without faults. */
export function runDeadlineRound(checker: string, cli?: string): Promise<RoundResult> {
  return runInNewDirectory(async (dir) => {
    await using cluster = await FaultyCluster.start(dir, { cli })
    const args = ['--endpoints', cluster.endpoints.join(), '--deadlines']
    return JSON.parse(await run(checker, args, { timeoutMs: DEADLINE_ROUND_TIMEOUT_MS })) as Outcome
  })
}

async function runInNewDirectory(round: (dir: string) => Promise<Outcome>): Promise<RoundResult> {
  const dir = temporaryDirectory()
  const outcome = await round(dir).catch((error: unknown) => ({
    checks: { run: String(error) },
    counts: {},
  }))
  return {
    ...outcome,
    keep() {
      const kept = mkdtempSync(join(tmpdir(), 'balsa-robustness-'))
      cpSync(dir, kept, { recursive: true })
      return kept
    },
  }
}

async function check(dir: string, { checker, cli, traffic, faults }: RoundOptions): Promise<Outcome> {
  await using cluster = await FaultyCluster.start(dir, { cli, env: SETTINGS })
  const args = [
    '--endpoints',
    cluster.endpoints.join(),
    '--traffic',
    traffic,
    '--history',
    join(dir, 'history'),
  ]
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
  const counting = new AbortController()
  const resends = countResends(cluster.endpoints, counting.signal)
  let recovery = ''
  try {
    await waitForWrites(cluster, 'at the start')
    if (faults !== undefined)
      await injectFaults(cluster, faults.seed, faults.durationMs).catch((error: unknown) => {
        recovery = String(error)
      })
    child.stdin.end()
    await closed
  } finally {
    counting.abort()
    clearInterval(progress)
    child.kill('SIGKILL')
    writeFileSync(join(dir, 'checker.log'), log + output)
  }
  if (child.exitCode !== 0) throw new Error(`the checker failed: ${log.slice(-900)}`)
  const outcome = JSON.parse(output.trimEnd().split('\n').at(-1)!) as Outcome
  if (faults === undefined) return outcome
  const counts = { faults: cluster.faults, 'resent writes': await resends, ...outcome.counts }
  return { checks: { recovery, ...outcome.checks, coverage: shortfalls(counts).join(', ') }, counts }
}

function shortfalls(counts: Outcome['counts']): string[] {
  return Object.entries(MIN_COUNTS).flatMap(([name, min]) => {
    const count = counts[name] ?? 0
    return count < min ? [`${count} ${name} instead of at least ${min}`] : []
  })
}
