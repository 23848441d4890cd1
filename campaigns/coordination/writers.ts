import { setTimeout as sleep } from 'node:timers/promises'
import { type BalsaClient, BalsaError } from '../../src/index.ts'
import type { Rng } from '../sim/engine/rng.ts'

/** The prefix of all watched keys. */
export const WATCHED = 'watched/'

/** Most writes go to a few keys in each of these. */
export const DIRS = Object.freeze(['a', 'b', 'c', 'd'])
const KEYS_PER_DIR = 8
export const SMALL_KEYS = Object.freeze(DIRS.flatMap(keysIn))

/**
 * These are occasionally changed atomically. That exceeds one watch message, and soon exceeds what a client buffers
 * for a stalled consumer.
 */
export const LARGE_KEYS = Object.freeze(Array.from({ length: 1000 }, (_, i) => `${WATCHED}bulk/${i}`))
const LARGE_VALUE = 'x'.repeat(1200)
const LARGE_EVERY = 200

const PAUSE_MS = 60

function keysIn(dir: string): string[] {
  return Array.from({ length: KEYS_PER_DIR }, (_, i) => `${WATCHED}${dir}/${i}`)
}

/** Changes the watched keys with every kind of write until the signal is aborted. */
export async function write(client: BalsaClient, rng: Rng, signal: AbortSignal): Promise<void> {
  for (let number = 1; !signal.aborted; number++) {
    try {
      await change(client, rng, `${number}`)
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
    }
    await sleep(rng.exponential(PAUSE_MS))
  }
}

async function change(client: BalsaClient, rng: Rng, value: string): Promise<unknown> {
  if (rng.below(LARGE_EVERY) === 0)
    return client.putMany(LARGE_KEYS.map((key) => [key, `${value}${LARGE_VALUE}`]))
  const dir = rng.pick(DIRS)
  const key = rng.pick(keysIn(dir))
  const what = rng.below(20)
  if (what < 8) return client.put(key, value)
  if (what < 10) return client.put(key, value, { ttlMs: Math.round(rng.between(100, 2000)) })
  if (what < 13) return client.delete(key)
  if (what < 15) return client.putMany(keysIn(dir).map((each) => [each, value]))
  if (what < 16) return client.deleteRange({ prefix: `${WATCHED}${dir}/` })
  const [one, two, three] = rng.shuffled(SMALL_KEYS) as [string, string, string]
  return client.transaction({
    if: [{ key: one, exists: true }],
    then: [{ delete: one }, { put: two, value }],
    else: [
      { put: one, value },
      { put: three, value },
    ],
  })
}
