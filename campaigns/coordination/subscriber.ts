import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient, Range, Watch } from '../../src/index.ts'
import type { Rng } from '../sim/engine/rng.ts'
import { type Delivery, deliveryOf, type WatchSpec } from './deliveries.ts'
import { DIRS, SMALL_KEYS, WATCHED } from './writers.ts'

/** How to consume: immediately, slowly, after a long sleep, or through a series of resumed watches. */
const MODES = Object.freeze(['steady', 'slow', 'asleep', 'resuming'] as const)

const SLOW_MS = 30
const ASLEEP_MS = 25_000
/** How long a watch runs before the next one resumes from it. */
const RESUME_MS = [200, 6000] as const

/** Watches a random range and records the deliveries. */
export class Subscriber {
  readonly deliveries: Delivery[] = []
  readonly #client: BalsaClient
  readonly #rng: Rng
  readonly #range: Range
  readonly #mode: (typeof MODES)[number]
  readonly #previous: boolean
  readonly #hurry = new AbortController()
  readonly #done: Promise<void>
  #isEnded = false
  #watch!: Watch
  /** The first expected revision, or undefined until it is known. */
  #first: number | undefined

  /** @param first the first expected revision, or undefined to start from now */
  constructor(client: BalsaClient, rng: Rng, first: number | undefined) {
    this.#client = client
    this.#rng = rng
    this.#range = randomRange(rng)
    this.#mode = rng.pick(MODES)
    this.#previous = rng.chance(0.4)
    this.#first = first
    this.#done = this.#follow()
  }

  get name(): string {
    const previous = this.#previous ? ', with previous values' : ''
    return `a ${this.#mode} watch of ${JSON.stringify(this.#range)} from ${this.#first}${previous}`
  }

  /** True if everything up to this revision was delivered. */
  has(revision: number): boolean {
    return this.#watch.revision >= revision
  }

  /** Consumes the remaining events without pausing. */
  hurry(): void {
    this.#hurry.abort()
  }

  /** Ends the watch. Resolves to what it should have delivered. */
  async end(last: number): Promise<WatchSpec> {
    this.#isEnded = true
    this.#watch.close()
    await this.#done
    return { has: (key) => isIn(this.#range, key), previous: this.#previous, first: this.#first!, last }
  }

  async #follow(): Promise<void> {
    let next = this.#first
    do {
      const watch = this.#client.watch(this.#range, { previous: this.#previous, fromRevision: next })
      this.#watch = watch
      await watch.begun
      this.#first ??= watch.revision + 1
      if (this.#mode === 'resuming')
        void this.#pause(this.#rng.between(...RESUME_MS)).then(() => {
          if (!this.#hurry.signal.aborted) watch.close()
        })
      for await (const changes of watch.byRevision()) {
        this.deliveries.push(deliveryOf(changes))
        if (this.#mode === 'slow') await this.#pause(SLOW_MS)
        if (this.#mode === 'asleep' && this.deliveries.length === 1) await this.#pause(ASLEEP_MS)
      }
      next = watch.revision + 1
    } while (!this.#isEnded)
  }

  async #pause(ms: number): Promise<void> {
    const { signal } = this.#hurry
    if (!signal.aborted) await sleep(ms, undefined, { signal }).catch(() => {})
  }
}

function randomRange(rng: Rng): Range {
  const what = rng.below(10)
  if (what < 2) return { prefix: WATCHED }
  if (what < 5) return { prefix: `${WATCHED}${rng.pick(DIRS)}/` }
  if (what < 8) return { key: rng.pick(SMALL_KEYS) }
  const [from, to] = rng.shuffled(SMALL_KEYS).slice(0, 2).sort() as [string, string]
  return { from, to }
}

function isIn(range: Range, key: string): boolean {
  if ('key' in range) return key === range.key
  if ('prefix' in range) return key.startsWith(range.prefix as string)
  return key >= (range.from as string) && key < (range.to as string)
}
