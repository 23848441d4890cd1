import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient, BalsaError, type Change } from '../../src/index.ts'
import { writeRecipes } from '../../test/support/recipes.ts'
import { until } from '../../test/support/until.ts'
import { Rng } from '../sim/engine/rng.ts'
import { FaultyCluster } from './cluster.ts'
import { expectedDeliveries } from './deliveries.ts'
import { putJobs } from './jobs.ts'
import { Mirrors } from './mirrors.ts'
import type { Observation } from './observations.ts'
import { Participants } from './participants.ts'
import { QuietTimes } from './quiet-times.ts'
import { Subscriber } from './subscriber.ts'
import { now } from './tenures.ts'
import { type Check, evaluate, longestWaits, type RunRecord } from './verdict.ts'
import { DIRS, LARGE_KEYS, SMALL_KEYS, WATCHED, write } from './writers.ts'

const WATCHES = 50
const CLIENTS = 5
const WRITERS = 6
/** Each contends for every lock, which makes 20 holders and waiters. */
const PARTICIPANTS = 5

/** Everything must arrive within this time of the last fault. */
const SETTLE_TIMEOUT_MS = 30_000

const POLL_MS = 50
const OBSERVE_MS = 200
const PROGRESS_MS = 5000

export interface CampaignOptions {
  /** An empty directory. */
  readonly dir: string
  /** How long to inject faults. */
  readonly seconds: number
  readonly seed: number
  readonly print: (line: string) => void
}

/** Runs all workloads concurrently on a dedicated cluster, and checks the observations. */
export async function runCampaign({ dir, seconds, seed, print }: CampaignOptions): Promise<Check[]> {
  await writeRecipes(dir)
  await using cluster = await FaultyCluster.start(dir)
  const { endpoints } = cluster
  const clients = Array.from({ length: CLIENTS }, () => new BalsaClient({ endpoints, timeoutMs: 10_000 }))
  const client = clients[0]!
  const failures: string[] = []
  const stop = new AbortController()
  const { signal } = stop

  const writers = Array.from({ length: WRITERS }, (_, i) =>
    write(clients[i % CLIENTS]!, Rng.of(seed, `writer ${i}`), signal),
  )
  await sleep(500)
  const { revision } = await client.read(['any'])
  const subscribers = Array.from({ length: WATCHES }, (_, i) => {
    const rng = Rng.of(seed, `watch ${i}`)
    const first = rng.chance(0.5) ? 1 + rng.below(revision) : undefined
    return new Subscriber(clients[i % CLIENTS]!, rng, first)
  })
  const ranges = [{ prefix: WATCHED }, ...DIRS.map((folder) => ({ prefix: `${WATCHED}${folder}/` }))]
  const mirrors = await Mirrors.open(client, ranges)
  using participants = new Participants(PARTICIPANTS, { seed, endpoints, recipes: dir })
  const jobs = putJobs(client, signal)
  const observations = observe(client, signal)
  const quiet = new QuietTimes()
  const look = setInterval(() => {
    const { leadership } = cluster
    quiet.record(leadership && `${leadership}, ${participants.changes}`)
  }, POLL_MS)

  const startedAt = now()
  const delivered = (): number =>
    subscribers.reduce(
      (sum, { deliveries }) => deliveries.reduce((n, { changes }) => n + changes.length, sum),
      0,
    )
  const ticker = setInterval(() => {
    const grants = participants.tenures.filter(({ token }) => token !== undefined).length
    const trouble = cluster.activeFaults.join(', ') || 'no fault'
    const counts = `${delivered()} changes delivered, ${grants} grants, ${participants.done.size} jobs`
    print(`${Math.round((now() - startedAt) / 1000)} s: ${counts}; ${trouble}`)
    // This fails while the cluster is unavailable. The mirrors are compared at the end anyway.
    mirrors.compare().catch(() => {})
  }, PROGRESS_MS)

  /** Waits for a condition, and records a failure on timeout. */
  async function wait(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    await until(what, holds, { timeoutMs: SETTLE_TIMEOUT_MS }).catch((error: unknown) =>
      failures.push(String(error)),
    )
  }

  try {
    await wait('the participants', () => participants.areBusy)
    const others = participants.injectFaults(Rng.of(seed, 'participants'), signal)
    await cluster.injectFaults(seed, seconds * 1000).catch((error: unknown) => failures.push(String(error)))
    stop.abort()
    await Promise.all([others, ...writers])
    const put = await jobs
    await wait('all jobs', async () => (await client.count({ prefix: 'jobs/' })) === 0)
    const end = now()
    clearInterval(look)
    await participants.stop()
    await wait('all queues to drain', async () => {
      return (await client.count({ prefix: 'locks/' })) + (await client.count({ prefix: 'election/' })) === 0
    })
    clearInterval(ticker)

    const { revision: last } = await client.read(['any'])
    for (const subscriber of subscribers) subscriber.hurry()
    for (const subscriber of subscribers) await until(subscriber.name, () => subscriber.has(last))
    await wait('the mirrors', () => mirrors.haveReached(last))
    await mirrors.compare()
    const history = await historyOf(client, [...SMALL_KEYS, ...LARGE_KEYS])
    const watches = await Promise.all(
      subscribers.map(async (subscriber) => {
        const wanted = await subscriber.end(last)
        const found = subscriber.deliveries.filter((each) => each.revision <= last)
        return { name: subscriber.name, found, expected: expectedDeliveries(history, wanted) }
      }),
    )
    const { tenures, stalls, registers, done, deaths } = participants
    const seen: RunRecord = {
      ...{ watches, tenures, stalls, end, quiet: quiet.spans, observations: await observations },
      ...{ refusals: registers.refusals, lostWrites: registers.lostWrites() },
      jobs: { put, done, left: await client.count({ prefix: 'jobs/' }) },
      differences: mirrors.differences,
      failures: [...failures, ...deaths],
    }
    summarize(seen, print)
    const participantFaults = `${participants.kills} participant kills, ${participants.pauses} participant pauses`
    print(`${cluster.faults} node faults, ${participantFaults}, ${mirrors.comparisons} mirror comparisons`)
    return evaluate(seen)
  } finally {
    clearInterval(look)
    clearInterval(ticker)
    await Promise.all(clients.map((each) => each.close()))
  }
}

/** Polls for the current leader. */
async function observe(client: BalsaClient, signal: AbortSignal): Promise<Observation[]> {
  const observations: Observation[] = []
  while (!signal.aborted) {
    const from = now()
    try {
      const leader = await client.leaderOf('election')
      if (leader !== undefined) observations.push({ from, until: now(), token: leader.createRevision })
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
    }
    await sleep(OBSERVE_MS)
  }
  return observations
}

/** The changes to each key, oldest first. */
async function historyOf(client: BalsaClient, keys: readonly string[]): Promise<Map<string, Change[]>> {
  const histories = keys.map(async (key): Promise<[string, Change[]]> => {
    const changes = await Array.fromAsync(client.history(key))
    return [key, changes.reverse()]
  })
  return new Map(await Promise.all(histories))
}

function summarize(seen: RunRecord, print: (line: string) => void): void {
  const { watches, tenures, stalls, observations, refusals, jobs } = seen
  const changes = watches.flatMap(({ found }) => found.map((each) => each.changes.length))
  const grants = tenures.filter(({ token }) => token !== undefined).length
  const always = [{ from: -Infinity, until: Infinity }]
  const [waited, inQuiet] = [always, seen.quiet].map((during) =>
    Math.max(0, ...longestWaits(seen, during).values()),
  )
  print(`${changes.reduce((sum, count) => sum + count, 0)} changes delivered to ${watches.length} watches`)
  print(
    `${grants} grants, ${refusals.length} stale accesses refused, ${observations.length} leader observations`,
  )
  print(`${jobs.put.length} jobs, begun ${tenures.length - grants} times`)
  print(`longest time without a holder: ${waited} ms; during quiet periods: ${inQuiet} ms`)
  print(`${[...stalls.values()].flat().length} participant stalls`)
}
