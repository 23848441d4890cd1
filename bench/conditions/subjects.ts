import { randomBytes } from 'node:crypto'
import { type Build, startBalsa } from '../clusters/balsa.ts'
import { type Cluster, type ClusterOptions, eventually, keyName } from '../clusters/cluster.ts'
import { startEtcd } from '../clusters/etcd.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { BASELINE, type Contestant } from '../etcd/contestants.ts'

export const VALUE_BYTES = 1000

const KEYS = 10
const WARM_UP_ROUNDS = 300

/** The settings of one part. */
export interface Trial {
  /** Builds of Balsa, and etcd if one has its label. */
  readonly contestants: readonly Contestant[]
  /** Applies `--scale` to a count. The result is at least 1. */
  readonly scaled: (count: number) => number
  readonly report: (subject: Subject, row: string, value: number) => void
  readonly log: (text: string) => void
}

/** A contestant's three nodes. The first one is the leader. */
export interface Subject {
  readonly label: string
  readonly build: Build
  readonly cluster: Cluster
}

/** Runs a task with a new cluster for each contestant. All are called through the etcd API. */
export async function withSubjects(
  contestants: readonly Contestant[],
  options: ClusterOptions,
  task: (subjects: readonly Subject[]) => Promise<unknown>,
): Promise<void> {
  const subjects: Subject[] = []
  try {
    // One at a time, so that each finds the ports of the others taken.
    for (const { label, ...build } of contestants) {
      const cluster = await (label === BASELINE
        ? startEtcd(options)
        : startBalsa({ ...options, ...build, api: 'etcd' }))
      subjects.push({ label, build, cluster })
      const first = cluster.nodes[0]!
      await eventually(async () => {
        if ((await cluster.leader()) !== first) await cluster.transferTo(first)
        return put(cluster, first)
      })
    }
    await task(subjects)
  } finally {
    await Promise.all(subjects.map(({ cluster }) => cluster[Symbol.asyncDispose]()))
  }
}

/** Overwrites one of a few keys. */
export function put({ kv }: Cluster, { client }: NodeProcess, number = 0): Promise<object> {
  return client.call(kv.put, { key: keyName(number % KEYS), value: randomBytes(VALUE_BYTES) })
}

export function get({ kv }: Cluster, { client }: NodeProcess): Promise<object> {
  return client.call(kv.get, { key: keyName(0) })
}

export async function warmUp({ cluster }: Subject, { scaled }: Trial): Promise<void> {
  for (let i = 0; i < scaled(WARM_UP_ROUNDS); i++)
    await Promise.all(cluster.nodes.flatMap((node) => [put(cluster, node, i), get(cluster, node)]))
}

/** @throws Error if the first node no longer leads, so that figures by role would be wrong */
export async function checkLeader({ label, cluster }: Subject): Promise<void> {
  if ((await cluster.leader()) !== cluster.nodes[0])
    throw new Error(`the leader of ${label} changed during the measurement: run it again on an idle machine`)
}
