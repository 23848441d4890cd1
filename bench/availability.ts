import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BalsaClient } from '../src/index.ts'
import { startBalsa } from './etcd/balsa-cluster.ts'
import { fill } from './etcd/system.ts'
import { longestGap, type Acknowledgment } from './longest-gap.ts'
import { workloadOf } from './workload.ts'
import type { KeyDistribution } from './keys.ts'

export interface AvailabilityOptions {
  readonly keys: number
  readonly keysDistribution: KeyDistribution
  readonly valueBytes: readonly number[]
  readonly inFlight: readonly number[]
  /** The duration of each of the three phases: before the kill, with the node down, and after its restart. */
  readonly seconds: number
}

/** One second of the closed loop. */
export interface TimelineRow {
  /** Starts at 1. */
  readonly second: number
  readonly acknowledged: number
  readonly errors: number
  /** The event during this second, if any: `leader killed` or `node started again`. */
  readonly event?: string
}

/** Throughput over time, and the longest gap between acknowledgments. */
export interface Availability {
  readonly inFlight: number
  readonly seconds: readonly TimelineRow[]
  /** The downtime in milliseconds, measured with a put every 10 ms through the same client. */
  readonly withoutServiceMs: number
}

/** Per-second counts of acknowledgments and errors. */
export class Timeline {
  readonly #acknowledged: number[]
  readonly #errors: number[]
  readonly #events = new Map<number, string>()

  constructor(seconds: number) {
    this.#acknowledged = new Array<number>(seconds).fill(0)
    this.#errors = new Array<number>(seconds).fill(0)
  }

  /** @param ms the time since the start; anything after the last second is ignored */
  count(ms: number, acknowledged: boolean): void {
    const second = Math.floor(ms / 1000)
    const counts = acknowledged ? this.#acknowledged : this.#errors
    if (second < counts.length) counts[second]!++
  }

  /** @param ms the time since the start */
  addEvent(ms: number, event: string): void {
    this.#events.set(Math.floor(ms / 1000), event)
  }

  /** Returns one row per second. */
  rows(): TimelineRow[] {
    return this.#acknowledged.map((acknowledged, i) => {
      const event = this.#events.get(i)
      return {
        second: i + 1,
        acknowledged,
        errors: this.#errors[i]!,
        ...(event === undefined ? {} : { event }),
      }
    })
  }
}

/**
 * Runs a closed loop of puts through one client while the leader is killed with kill -9 and restarted. A concurrent
 * put every 10 ms measures the downtime.
 */
export async function measureAvailability(
  options: AvailabilityOptions,
  log: (text: string) => void,
): Promise<Availability> {
  const dir = await mkdtemp(join(tmpdir(), 'balsa-availability-'))
  try {
    await using cluster = await startBalsa(join(dir, 'cluster'))
    const valueBytes = options.valueBytes[0]!
    const inFlight = options.inFlight[0]!
    await fill(cluster, options.keys, valueBytes)
    await using client = new BalsaClient({ endpoints: [...cluster.endpoints] })
    const workload = { keys: options.keys, valueBytes, distribution: options.keysDistribution, percent: 100 }
    const { run } = workloadOf('put', client, workload)
    const timeline = new Timeline(3 * options.seconds)
    const startedAt = performance.now()
    const elapsed = (): number => performance.now() - startedAt
    const durationMs = 3 * options.seconds * 1000
    const worker = async (): Promise<void> => {
      while (elapsed() < durationMs) {
        const acknowledged = await run().then(
          () => true,
          () => false,
        )
        timeline.count(elapsed(), acknowledged)
      }
    }
    const acknowledgments: Acknowledgment[] = []
    const probe = async (): Promise<void> => {
      const from = performance.now()
      await client.put('probe', 'probe')
      acknowledgments.push({ began: from, ended: performance.now() })
    }
    const timer = setInterval(() => void probe().catch(() => undefined), 10)
    try {
      const load = Promise.all(Array.from({ length: inFlight }, worker))
      await pause(options.seconds * 1000)
      const leader = await cluster.leader()
      const killedAt = performance.now()
      timeline.addEvent(elapsed(), 'leader killed')
      log(`killing the leader, ${leader.id}`)
      await cluster.kill(leader)
      await pause(options.seconds * 2000 - elapsed())
      timeline.addEvent(elapsed(), 'node started again')
      log(`restarting ${leader.id}`)
      cluster.start(leader)
      await load
      const withoutServiceMs = Math.round(longestGap(acknowledgments, killedAt))
      return { inFlight, seconds: timeline.rows(), withoutServiceMs }
    } finally {
      clearInterval(timer)
    }
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.max(0, ms)))
}
