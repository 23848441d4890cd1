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
      for (const [subject, samples] of times) {
        const [median, p90] = percentilesOf(samples, [50, 90])
        for (const [name, ms] of Object.entries({ median, p90 })) report(subject, `${row}: ${name}`, ms!)
      }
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
        await checkLeader(subject)
        for (const [i, role] of ['the leader', 'a follower'].entries()) {
          const perPut = (name: keyof Totals): number => (after[i]![name] - before[i]![name]) / puts
          report(subject, `Written by ${role} (KB)`, perPut('kilobytes'))
          report(subject, `Syncs of ${role}`, perPut('syncs'))
        }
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
