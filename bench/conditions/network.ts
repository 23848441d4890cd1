import { EventEmitter, once } from 'node:events'
import { pathToFileURL } from 'node:url'
import type * as Library from '../../src/index.ts'
import { DialedConnection } from '../../src/rpc/dialed-connection.ts'
import { type Cluster, keyName } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { CLI } from '../command.ts'
import { WATCH_CLIENTS } from '../watch-clients.ts'
import { checkLeader, get, put, type Subject, type Trial, warmUp, withSubjects } from './subjects.ts'
import { atRate, medianOf, oneAtATime, percentilesOf, timed } from './timing.ts'
import { DAY_MS } from '../../src/common/units.ts'

type Sites = readonly [a: NodeProcess, b: NodeProcess, c: NodeProcess]

const SAMPLES = 21
const EVENT_TIMEOUT_MS = 10_000
const LOSS_RATE = 0.01

function overNetwork(trial: Trial, measure: (subject: Subject) => Promise<void>): Promise<void> {
  return withSubjects(trial.contestants, { hasNetwork: true }, async (subjects) => {
    await Promise.all(subjects.map((subject) => warmUp(subject, trial)))
    // One at a time, or their calls would wait for each other in this process, which also relays their messages.
    for (const subject of subjects) await measure(subject)
  })
}

export function measureRegions(trial: Trial): Promise<void> {
  const { scaled, report } = trial
  return overNetwork(trial, async (subject) => {
    const { cluster } = subject
    const [a, b, c] = cluster.nodes as Sites
    cluster.network.setLink(a, b, { roundTripMs: 30 })
    cluster.network.setLink(a, c, { roundTripMs: 60 })
    cluster.network.setLink(b, c, { roundTripMs: 80 })
    const count = scaled(SAMPLES)
    const rows: Record<string, (node: NodeProcess) => Promise<number[]>> = {
      'One put': (node) => oneAtATime(count, (i) => timed(() => put(cluster, node, i))),
      'One get': (node) => oneAtATime(count, () => timed(() => get(cluster, node))),
      'One of 100 gets per second': (node) => atRate(100, scaled(200), () => get(cluster, node)),
      'From a put at A to its watch event': (node) => timeEvents(cluster, node, count),
    }
    for (const [row, sample] of Object.entries(rows))
      for (const [i, node] of cluster.nodes.entries())
        report(subject, `${row} at ${'ABC'[i]}`, medianOf(await sample(node)))
    if (cluster.name === 'balsa') await measureLibrary(subject, trial)
    await checkLeader(subject)
  })
}

async function timeEvents(cluster: Cluster, watcher: NodeProcess, count: number): Promise<number[]> {
  const watch = new EventEmitter()
  const next = (): Promise<unknown> =>
    once(watch, 'response', { signal: AbortSignal.timeout(EVENT_TIMEOUT_MS) })
  // After this read, no event of an earlier put is still on its way to the watcher.
  await get(cluster, watcher)
  const connection = new DialedConnection(watcher.address, {})
  try {
    WATCH_CLIENTS.etcd(connection, {
      opened: () => watch.emit('response'),
      event: () => watch.emit('response'),
      failed: (reason) => watch.listenerCount('error') > 0 && watch.emit('error', new Error(reason)),
    })(0, keyName(0), false)
    await next()
    return await oneAtATime(count, async () => {
      const [eventMs] = await Promise.all([timed(next), put(cluster, cluster.nodes[0]!)])
      return eventMs
    })
  } finally {
    connection.close()
  }
}

/** Uses the build's own library, which decides the number of round trips. */
async function measureLibrary(subject: Subject, { scaled, report }: Trial): Promise<void> {
  const library = new URL('../index.js', pathToFileURL(subject.build.cli ?? CLI))
  const { BalsaClient } = (await import(library.href)) as typeof Library
  const client = new BalsaClient({ endpoints: subject.cluster.endpoints })
  try {
    // Like the puts, these calls are measured after a warm-up.
    await Promise.all(
      Array.from({ length: scaled(10) }, async (_, caller) => {
        for (let i = 0; i < scaled(30); i++)
          await client.runOnce(`warm-up-${caller}-${i}`, () => {}, { rememberMs: DAY_MS })
      }),
    )
    const locks = await oneAtATime(scaled(SAMPLES), async (i) => {
      const startedAt = performance.now()
      const lock = await client.lock(`lock-${i}`)
      const lockMs = performance.now() - startedAt
      await lock.release()
      return lockMs
    })
    report(subject, 'Taking a free lock at A', medianOf(locks))
    const runs = await oneAtATime(scaled(SAMPLES), (i) =>
      timed(() => client.runOnce(`job-${i}`, () => {}, { rememberMs: DAY_MS })),
    )
    report(subject, '`runOnce` of an empty task at A', medianOf(runs))
  } finally {
    await client.close()
  }
}

export function measureLoss(trial: Trial): Promise<void> {
  const { scaled, report } = trial
  return overNetwork(trial, async (subject) => {
    const { cluster } = subject
    const { network } = cluster
    const [leader, follower, other] = cluster.nodes as Sites
    for (const node of cluster.nodes) network.setLinksOf(node, { roundTripMs: 10 })
    await using _ofLeader = await network.dropPacketsOf(leader, LOSS_RATE)
    await using _betweenFollowers = await network.dropPacketsOf(follower, LOSS_RATE, [other])
    const rows = Object.entries<(number: number) => Promise<object>>({
      'A put at the leader': (i) => put(cluster, leader, i),
      'A put at a follower': (i) => put(cluster, follower, i),
      'A get at the leader': () => get(cluster, leader),
      'A get at a follower': () => get(cluster, follower),
    })
    const times = await Promise.all(rows.map(([, call]) => atRate(20, scaled(400), call)))
    await checkLeader(subject)
    for (const [i, [row]] of rows.entries()) {
      const [median, p90, p99] = percentilesOf(times[i]!, [50, 90, 99])
      for (const [name, ms] of Object.entries({ median, p90, p99 })) report(subject, `${row}: ${name}`, ms!)
    }
  })
}
