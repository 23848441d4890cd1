import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { syncsIn, tracingSyncs } from '../clusters/slow-syncs.ts'
import { checkLeader, put, type Trial, warmUp, withSubjects } from './subjects.ts'
import { atRate, oneAtATime, percentilesOf, timed } from './timing.ts'

const SYNC_DELAY_MS = 10
const ROUNDS = 6

/** Lets the writes of a new cluster reach the disk before any are counted. */
const SETTLE_MS = 3000

/** The clusters share a disk, so they take turns. */
export function measureSlowSyncs(trial: Trial): Promise<void> {
  const { contestants, scaled, report } = trial
  const putsAt = (index: number) => (cluster: Cluster) =>
    oneAtATime(15, (i) => timed(() => put(cluster, cluster.nodes[index]!, i)))
  const rows: Record<string, (cluster: Cluster) => Promise<number[]>> = {
    'One put at the leader': putsAt(0),
    'One put at a follower': putsAt(1),
    'A put at the leader, at 200 per second': (cluster) =>
      atRate(200, 100, (i) => put(cluster, cluster.nodes[0]!, i)),
  }
  return withSubjects(contestants, { launcher: tracingSyncs(SYNC_DELAY_MS) }, async (subjects) => {
    await Promise.all(subjects.map((subject) => warmUp(subject, trial)))
    for (const [row, sample] of Object.entries(rows)) {
      const times = new Map(subjects.map((subject) => [subject, [] as number[]]))
      for (let round = 0; round < scaled(ROUNDS); round++)
        for (const [{ cluster }, samples] of times) samples.push(...(await sample(cluster)))
      for (const [subject, samples] of times) report(subject, row, percentilesOf(samples, [50, 90]))
    }
    await Promise.all(subjects.map(checkLeader))
  })
}

export function measureWear({ contestants, scaled, report }: Trial): Promise<void> {
  const puts = scaled(150)
  return withSubjects(contestants, { launcher: tracingSyncs(0) }, (subjects) =>
    Promise.all(
      subjects.map(async (subject) => {
        const { cluster } = subject
        const nodes = cluster.nodes.slice(0, 2)
        await sleep(scaled(SETTLE_MS))
        const before = nodes.map(totalsOf)
        await atRate(5, puts, (i) => put(cluster, nodes[0]!, i))
        const after = nodes.map(totalsOf)
        const perPut = (name: keyof Totals): number[] =>
          after.map((totals, i) => (totals[name] - before[i]![name]) / puts)
        await checkLeader(subject)
        report(subject, 'Written (KB)', perPut('kilobytes'))
        report(subject, 'Syncs', perPut('syncs'))
      }),
    ),
  )
}

interface Totals {
  readonly kilobytes: number
  readonly syncs: number
}

function totalsOf(node: NodeProcess): Totals {
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${node.pid}/io`, 'utf8'))!
  return { kilobytes: Number(bytes) / 1000, syncs: syncsIn(node.log()) }
}
