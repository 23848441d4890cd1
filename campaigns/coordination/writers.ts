import { setTimeout as sleep } from 'node:timers/promises'
import { type BalsaClient, BalsaError } from '../../src/index.ts'
import type { Dice } from '../sim/engine/dice.ts'

/** The prefix of all watched keys. */
export const WATCHED = 'watched/'

/** Most writes go to a few keys in each of these. */
export const FOLDERS = Object.freeze(['a', 'b', 'c', 'd'])
const KEYS_PER_FOLDER = 8
export const SMALL_KEYS = Object.freeze(FOLDERS.flatMap(keysIn))

/**
 * These are occasionally changed atomically. That exceeds one watch message, and soon exceeds what a client buffers
 * for a stalled consumer.
 */
export const LARGE_KEYS = Object.freeze(Array.from({ length: 1000 }, (_, i) => `${WATCHED}bulk/${i}`))
const LARGE_VALUE = 'x'.repeat(1200)
const LARGE_EVERY = 200

const PAUSE_MS = 60

function keysIn(folder: string): string[] {
  return Array.from({ length: KEYS_PER_FOLDER }, (_, i) => `${WATCHED}${folder}/${i}`)
}

/** Changes the watched keys with every kind of write until the signal is aborted. */
export async function write(client: BalsaClient, dice: Dice, signal: AbortSignal): Promise<void> {
  for (let number = 1; !signal.aborted; number++) {
    try {
      await change(client, dice, `${number}`)
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
    }
    await sleep(dice.exponential(PAUSE_MS))
  }
}

async function change(client: BalsaClient, dice: Dice, value: string): Promise<unknown> {
  if (dice.below(LARGE_EVERY) === 0)
    return client.putMany(LARGE_KEYS.map((key) => [key, `${value}${LARGE_VALUE}`]))
  const folder = dice.pick(FOLDERS)
  const key = dice.pick(keysIn(folder))
  const what = dice.below(20)
  if (what < 8) return client.put(key, value)
  if (what < 10) return client.put(key, value, { ttlMs: Math.round(dice.between(100, 2000)) })
  if (what < 13) return client.delete(key)
  if (what < 15) return client.putMany(keysIn(folder).map((each) => [each, value]))
  if (what < 16) return client.deleteRange({ prefix: `${WATCHED}${folder}/` })
  const [one, two, three] = dice.shuffled(SMALL_KEYS) as [string, string, string]
  return client.transaction({
    if: [{ key: one, exists: true }],
    then: [{ delete: one }, { put: two, value }],
    else: [
      { put: one, value },
      { put: three, value },
    ],
  })
}
