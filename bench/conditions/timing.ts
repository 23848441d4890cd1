import { setTimeout as sleep } from 'node:timers/promises'
import { percentileOf, spreadOf } from '../statistics.ts'

/** A random pause keeps calls from locking onto the heartbeats, or onto another system's calls. */
const MAX_PAUSE_MS = 10

/** Returns a call's duration in milliseconds. */
export async function timed(call: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now()
  await call()
  return performance.now() - startedAt
}

/** Takes samples one after another. */
export async function oneAtATime(
  count: number,
  sample: (number: number) => Promise<number>,
): Promise<number[]> {
  const samples: number[] = []
  for (let i = 0; i < count; i++) {
    await sleep(Math.random() * MAX_PAUSE_MS)
    samples.push(await sample(i))
  }
  return samples
}

/** Times calls that arrive at random, as from independent clients, whether or not earlier ones have finished. */
export async function atRate(
  perSecond: number,
  count: number,
  call: (number: number) => Promise<unknown>,
): Promise<number[]> {
  const durationMs = (count / perSecond) * 1000
  return Promise.all(
    Array.from({ length: count }, async (_, i) => {
      await sleep(Math.random() * durationMs)
      return timed(() => call(i))
    }),
  )
}

export function medianOf(samples: readonly number[]): number {
  return spreadOf(samples).median
}

export function percentilesOf(samples: readonly number[], percents: readonly number[]): number[] {
  const sorted = Float64Array.from(samples).sort()
  return percents.map((percent) => percentileOf(sorted, percent))
}
