import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient, BalsaError, type Change } from '../../src/index.ts'
import { eraseAll } from '../../scripts/lib/erased.mjs'
import { writeRecipes } from '../../test/support/recipes.ts'
import { until } from '../../test/support/until.ts'
import { Dice } from '../sim/engine/dice.ts'
import { FaultyCluster } from './cluster.ts'
import { expectedDeliveries } from './deliveries.ts'
import { putJobs } from './jobs.ts'
import { Mirrors } from './mirrors.ts'
import type { Observation } from './observations.ts'
import { Participants } from './participants.ts'
import { QuietTimes } from './quiet-times.ts'
import { Subscriber } from './subscriber.ts'
import { now } from './tenures.ts'
import { type Check, judge, longestWaits, type Seen } from './verdict.ts'
import { FOLDERS, LARGE_KEYS, SMALL_KEYS, WATCHED, write } from './writers.ts'

const WATCHES = 50
const CLIENTS = 5
const WRITERS = 6
/** Each contends for every lock, which makes 20 holders and waiters. */
const PARTICIPANTS = 5

/** Everything must arrive within this time of the last fault. */
const PATIENCE_MS = 30_000

const LOOK_MS = 50
const OBSERVE_MS = 200
const PROGRESS_MS = 5000

export interface CampaignOptions {
  /** An empty directory. */
  readonly dir: string
  /** How long to inject faults. */
  readonly seconds: number
  readonly seed: number
  readonly say: (line: string) => void
}

/** Runs all workloads concurrently on a dedicated cluster, and checks the observations. */
export async function runCampaign({ dir, seconds, seed, say }: CampaignOptions): Promise<Check[]> {
  await writeRecipes(dir)
  // Otherwise every participant would load the compiler at the same time.
  for (const folder of [import.meta.dirname, dir]) await eraseAll(folder, new AbortController().signal)
  await using cluster = await FaultyCluster.start(dir)
  const { endpoints } = cluster
  const clients = Array.from({ length: CLIENTS }, () => new BalsaClient({ endpoints, timeoutMs: 10_000 }))
  const client = clients[0]!
  const failures: string[] = []
  const stop = new AbortController()
  const { signal } = stop

  const writers = Array.from({ length: WRITERS }, (_, i) =>
    write(clients[i % CLIENTS]!, Dice.of(seed, `writer ${i}`), signal),
  )
  await sleep(500)
  const { revision } = await client.read(['any'])
  const subscribers = Array.from({ length: WATCHES }, (_, i) => {
    const dice = Dice.of(seed, `watch ${i}`)
    const first = dice.chance(0.5) ? 1 + dice.below(revision) : undefined
    return new Subscriber(clients[i % CLIENTS]!, dice, first)
  })
  const ranges = [{ prefix: WATCHED }, ...FOLDERS.map((folder) => ({ prefix: `${WATCHED}${folder}/` }))]
  const mirrors = await Mirrors.open(client, ranges)
  using participants = new Participants(PARTICIPANTS, { seed, endpoints, recipes: dir })
  const jobs = putJobs(client, signal)
  const observations = observe(client, signal)
  const quiet = new QuietTimes()
  const look = setInterval(() => {
    const { reign } = cluster
    quiet.note(reign && `${reign}, ${participants.changes}`)
  }, LOOK_MS)

  const began = now()
  const delivered = (): number =>
    subscribers.reduce(
      (sum, { deliveries }) => deliveries.reduce((n, { changes }) => n + changes.length, sum),
      0,
    )
  const ticker = setInterval(() => {
    const grants = participants.tenures.filter(({ token }) => token !== undefined).length
    const trouble = cluster.troubles.join(', ') || 'no fault'
    const counts = `${delivered()} changes delivered, ${grants} grants, ${participants.done.size} jobs`
    say(`${Math.round((now() - began) / 1000)} s: ${counts}; ${trouble}`)
    // This fails while the cluster is unavailable. The mirrors are compared at the end anyway.
    mirrors.compare().catch(() => {})
  }, PROGRESS_MS)

  /** Waits for a condition, and records a failure on timeout. */
  async function wait(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    await until(what, holds, { patienceMs: PATIENCE_MS }).catch((error: unknown) =>
      failures.push(String(error)),
    )
  }

  try {
    await wait('the participants', () => participants.areBusy)
    const others = participants.disturb(Dice.of(seed, 'participants'), signal)
    await cluster.disturb(seed, seconds * 1000).catch((error: unknown) => failures.push(String(error)))
    stop.abort()
    await Promise.all([others, ...writers])
    const put = await jobs
    await wait('all jobs', async () => (await client.count({ prefix: 'jobs/' })) === 0)
    const end = now()
    clearInterval(look)
    await participants.stop()
    await wait("all queues to drain", async () => {
      return (await client.count({ prefix: 'locks/' })) + (await client.count({ prefix: 'election/' })) === 0
    })
    clearInterval(ticker)

    const { revision: last } = await client.read(['any'])
    for (const subscriber of subscribers) subscriber.hurry()
    for (const subscriber of subscribers) await until(subscriber.name, () => subscriber.has(last))
    await wait('the mirrors', () => mirrors.have(last))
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
    const seen: Seen = {
      ...{ watches, tenures, stalls, end, quiet: quiet.spans, observations: await observations },
      ...{ refusals: registers.refusals, lostWrites: registers.lostWrites() },
      jobs: { put, done, left: await client.count({ prefix: 'jobs/' }) },
      differences: mirrors.differences,
      failures: [...failures, ...deaths],
    }
    summarize(seen, say)
    const ofParticipants = `${participants.kills} participant kills, ${participants.pauses} participant pauses`
    say(`${cluster.faults} node faults, ${ofParticipants}, ${mirrors.comparisons} mirror comparisons`)
    return judge(seen)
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
    const changes: Change[] = []
    for await (const change of client.history(key)) changes.push(change)
    return [key, changes.reverse()]
  })
  return new Map(await Promise.all(histories))
}

function summarize(seen: Seen, say: (line: string) => void): void {
  const { watches, tenures, stalls, observations, refusals, jobs } = seen
  const changes = watches.flatMap(({ found }) => found.map((each) => each.changes.length))
  const grants = tenures.filter(({ token }) => token !== undefined).length
  const always = [{ from: -Infinity, until: Infinity }]
  const [waited, inQuiet] = [always, seen.quiet].map((during) =>
    Math.max(0, ...longestWaits(seen, during).values()),
  )
  say(`${changes.reduce((sum, count) => sum + count, 0)} changes delivered to ${watches.length} watches`)
  say(`${grants} grants, ${refusals.length} stale accesses refused, ${observations.length} leader observations`)
  say(`${jobs.put.length} jobs, begun ${tenures.length - grants} times`)
  say(`longest time without a holder: ${waited} ms; during quiet periods: ${inQuiet} ms`)
  say(`${[...stalls.values()].flat().length} participant stalls`)
}
