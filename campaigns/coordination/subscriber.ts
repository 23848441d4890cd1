import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient, Range, Watch } from '../../src/index.ts'
import type { Dice } from '../sim/engine/dice.ts'
import { type Delivery, deliveryOf, type Wanted } from './deliveries.ts'
import { FOLDERS, SMALL_KEYS, WATCHED } from './writers.ts'

/** How to consume: immediately, slowly, after a long sleep, or through a series of resumed watches. */
const MANNERS = Object.freeze(['steady', 'slow', 'asleep', 'resuming'] as const)

const SLOW_MS = 30
const ASLEEP_MS = 25_000
/** How long a watch runs before the next one resumes from it. */
const RESUME_MS = [200, 6000] as const

/** Watches a random range and records the deliveries. */
export class Subscriber {
  readonly deliveries: Delivery[] = []
  readonly #client: BalsaClient
  readonly #dice: Dice
  readonly #range: Range
  readonly #manner: (typeof MANNERS)[number]
  readonly #previous: boolean
  readonly #hurry = new AbortController()
  readonly #done: Promise<void>
  #isOver = false
  #watch!: Watch
  /** The first expected revision, or undefined until it is known. */
  #first: number | undefined

  /** @param first the first expected revision, or undefined to start from now */
  constructor(client: BalsaClient, dice: Dice, first: number | undefined) {
    this.#client = client
    this.#dice = dice
    this.#range = drawRange(dice)
    this.#manner = dice.pick(MANNERS)
    this.#previous = dice.chance(0.4)
    this.#first = first
    this.#done = this.#follow()
  }

  get name(): string {
    const previous = this.#previous ? ', with previous values' : ''
    return `a ${this.#manner} watch of ${JSON.stringify(this.#range)} from ${this.#first}${previous}`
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
  async end(last: number): Promise<Wanted> {
    this.#isOver = true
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
      if (this.#manner === 'resuming')
        void this.#rest(this.#dice.between(...RESUME_MS)).then(() => {
          if (!this.#hurry.signal.aborted) watch.close()
        })
      for await (const changes of watch.byRevision()) {
        this.deliveries.push(deliveryOf(changes))
        if (this.#manner === 'slow') await this.#rest(SLOW_MS)
        if (this.#manner === 'asleep' && this.deliveries.length === 1) await this.#rest(ASLEEP_MS)
      }
      next = watch.revision + 1
    } while (!this.#isOver)
  }

  async #rest(ms: number): Promise<void> {
    const { signal } = this.#hurry
    if (!signal.aborted) await sleep(ms, undefined, { signal }).catch(() => {})
  }
}

function drawRange(dice: Dice): Range {
  const what = dice.below(10)
  if (what < 2) return { prefix: WATCHED }
  if (what < 5) return { prefix: `${WATCHED}${dice.pick(FOLDERS)}/` }
  if (what < 8) return { key: dice.pick(SMALL_KEYS) }
  const [from, to] = dice.shuffled(SMALL_KEYS).slice(0, 2).sort() as [string, string]
  return { from, to }
}

function isIn(range: Range, key: string): boolean {
  if ('key' in range) return key === range.key
  if ('prefix' in range) return key.startsWith(range.prefix as string)
  return key >= (range.from as string) && key < (range.to as string)
}
