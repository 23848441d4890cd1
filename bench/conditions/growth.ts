import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { type Cluster, fill, keyName } from '../clusters/cluster.ts'
import { ETCD_KV } from '../clusters/node.ts'
import { grpcFrame } from '../etcd/h2load.ts'
import { directoryBytes } from '../large/data.ts'
import { PeakMemory } from '../processes.ts'
import { type Subject, type Trial, VALUE_BYTES, withSubjects } from './subjects.ts'

const KEYS = 2000
const WRITES_PER_THIRD = 1_000_000
const WRITES_PER_COMPACTION = 20_000

/** h2load repeats one request, so each process writes one key. */
const PROCESSES = 8
const IN_FLIGHT_PER_PROCESS = 64
const COMPACTION_TIMEOUT_MS = 60_000

export async function measureGrowth(trial: Trial): Promise<void> {
  for (const contestant of trial.contestants)
    await withSubjects([contestant], {}, ([subject]) => grow(subject!, trial))
}

async function grow(subject: Subject, { scaled, report, log }: Trial): Promise<void> {
  const { cluster, label } = subject
  await fill(cluster, KEYS, VALUE_BYTES)
  const first = await cluster.revision()
  const peaks: Record<'anonymousMb' | 'withMappedMb' | 'diskMb', number>[] = []
  let [revision, round] = [first, 0]
  for (const third of [1, 2, 3]) {
    using memory = new PeakMemory(() => cluster.nodes.map(({ pid }) => pid))
    const last = first + third * scaled(WRITES_PER_THIRD)
    let diskBytes = 0
    while (revision < last) {
      const previous = revision
      await overwrite(cluster, round++, Math.min(WRITES_PER_COMPACTION, last - revision))
      // h2load cannot tell a gRPC error from a success, so the revision counts the writes.
      revision = await cluster.revision()
      if (revision === previous) throw new Error(`${label} refuses writes after ${revision - first}`)
      for (const { dataDir } of cluster.nodes) diskBytes = Math.max(diskBytes, await directoryBytes(dataDir))
      // Like Kubernetes, keep the history of the last interval.
      await (
        await cluster.leader()
      ).client.call(ETCD_KV.Compact!, { revision: previous, physical: true }, COMPACTION_TIMEOUT_MS)
      if (round % 5 === 0) log(`${label}: ${revision - first} of ${3 * scaled(WRITES_PER_THIRD)} writes`)
    }
    peaks.push({ ...memory.peak(), diskMb: Math.round(diskBytes / 1e6) })
  }
  const rows = [
    ['Memory', 'anonymousMb'],
    ['Memory with mapped files', 'withMappedMb'],
    ['Data directory', 'diskMb'],
  ] as const
  for (const [row, name] of rows)
    for (const [i, third] of ['first', 'second', 'last'].entries())
      report(subject, `${row}, ${third} third of the writes`, peaks[i]![name])
}

async function overwrite(cluster: Cluster, round: number, writes: number): Promise<void> {
  const { address, dataDir } = await cluster.leader()
  const { put } = cluster.kv
  const runs = Array.from({ length: Math.min(PROCESSES, writes) }, async (_, i) => {
    const request = { key: keyName((round * PROCESSES + i) % KEYS), value: randomBytes(VALUE_BYTES) }
    const body = `${dataDir}-${i}.body`
    await writeFile(body, grpcFrame(put.requestSerialize(request)))
    await promisify(execFile)('h2load', [
      ...['--requests', `${Math.ceil((writes - i) / PROCESSES)}`, '--data', body],
      ...['--max-concurrent-streams', `${IN_FLIGHT_PER_PROCESS}`],
      ...['--header', 'content-type: application/grpc', '--header', 'te: trailers'],
      `http://${address}${put.path}`,
    ])
  })
  await Promise.all(runs)
}
