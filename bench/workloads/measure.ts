import { setTimeout as sleep } from 'node:timers/promises'
import { startBalsa } from '../clusters/balsa.ts'
import type { Cluster } from '../clusters/cluster.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { BASELINE, type Contestant } from '../etcd/contestants.ts'
import { rotated } from '../etcd/duel.ts'
import { PeakMemory, threadTimesOf, usageOf } from '../processes.ts'
import { formatNumber } from '../statistics.ts'
import { type Driver, type Settings, startDriver } from './driver.ts'
import type { Result, Sample } from './table.ts'

/** The history of large values can exceed etcd's default quota. */
const ETCD_FLAGS = ['--quota-backend-bytes', '8000000000', '--log-level', 'error']

/** A cluster is idle once its nodes together use at most `cpuMs` in an interval. */
const IDLE = { intervalMs: 250, cpuMs: 40, maxIntervals: 60 }

export interface Plan extends Settings {
  readonly rounds: number
  readonly tls: boolean
}

interface Subject {
  readonly label: string
  readonly cluster: Cluster
  readonly driver: Driver
  readonly peak: PeakMemory
  readonly samples: Sample[]
}

/**
 * Returns the results of etcd, followed by those of each build.
 * @throws Error if a call fails or a watch misses an event
 */
export async function compare(
  builds: readonly Contestant[],
  workloads: readonly string[],
  plan: Plan,
): Promise<Result[]> {
  const { tls } = plan
  const subjects: Subject[] = []
  try {
    for (const { label, ...build } of [{ label: BASELINE }, ...builds]) {
      log(`starting ${label}`)
      const cluster = await (label === BASELINE
        ? startEtcd({ tls, flags: ETCD_FLAGS })
        : startBalsa({ ...build, tls }))
      const peak = new PeakMemory(() => cluster.nodes.map(({ pid }) => pid))
      subjects.push({ label, cluster, peak, driver: startDriver(plan, cluster), samples: [] })
    }
    return await measureAll(subjects, workloads, plan)
  } finally {
    for (const { cluster, driver, peak } of subjects) {
      peak[Symbol.dispose]()
      await driver[Symbol.asyncDispose]()
      await cluster[Symbol.asyncDispose]()
    }
  }
}

async function measureAll(
  subjects: readonly Subject[],
  workloads: readonly string[],
  { keys, rounds }: Plan,
): Promise<Result[]> {
  for (const subject of subjects) {
    await settle(subject)
    log(`filling ${subject.label} with ${keys} keys`)
    await subject.driver.send('fill')
  }
  for (const [i, workload] of workloads.entries()) {
    log(`${i + 1} of ${workloads.length}: ${workload}`)
    await Promise.all(subjects.map(({ driver }) => driver.send('clean')))
    await Promise.all(subjects.map(settle))
    for (let round = 0; round < rounds; round++) {
      for (const subject of rotated(subjects, i + round)) {
        const sample = await measureRound(subject, workload).catch((cause: Error) => {
          throw new Error(`${subject.label}: ${workload}: ${cause.message}`, { cause })
        })
        subject.samples.push(sample)
        log(`  round ${round + 1}, ${subject.label}: ${formatNumber(sample.rate)} calls/s`)
      }
    }
  }
  return subjects.map((subject) => ({
    label: subject.label,
    samples: subject.samples,
    peakMb: subject.peak.peak().anonymousMb,
    finalMb: memoryMbOf(subject),
  }))
}

async function measureRound(subject: Subject, workload: string): Promise<Sample> {
  const { driver } = subject
  await driver.send(`prepare ${workload}`)
  const cpuBeforeMs = cpuMsOf(subject)
  const threadsBeforeUs = mainThreadsUsOf(subject)
  const { calls, rate, p99Ms } = await driver.send<{ calls: number; rate: number; p99Ms: number }>('run')
  await driver.send('finish')
  await settle(subject)
  const cpuUs = ((cpuMsOf(subject) - cpuBeforeMs) * 1000) / calls
  const threadUs = Math.max(...mainThreadsUsOf(subject).map((us, i) => us - threadsBeforeUs[i]!)) / calls
  return { workload, rate, p99Ms, cpuUs, threadUs }
}

/** Waits for background work, so that it counts as this cluster's and does not slow the next one. */
async function settle(subject: Subject): Promise<void> {
  for (let i = 0; i < IDLE.maxIntervals; i++) {
    const before = cpuMsOf(subject)
    await sleep(IDLE.intervalMs)
    if (cpuMsOf(subject) - before <= IDLE.cpuMs) return
  }
  log(`warning: ${subject.label} is still busy, which may slow the next round`)
}

function cpuMsOf({ cluster }: Subject): number {
  return cluster.nodes.reduce((sum, { pid }) => sum + (usageOf(pid)?.cpuMs ?? 0), 0)
}

function mainThreadsUsOf({ cluster }: Subject): number[] {
  return cluster.nodes.map(({ pid }) => threadTimesOf(pid).mainUs)
}

function memoryMbOf({ cluster }: Subject): number {
  using memory = new PeakMemory(() => cluster.nodes.map(({ pid }) => pid))
  return memory.peak().anonymousMb
}

function log(text: string): void {
  console.error(`[${Math.round(process.uptime())} s] ${text}`)
}
