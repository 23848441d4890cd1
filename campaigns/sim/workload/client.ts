import type { BalsaClient } from '../../../src/client/client.ts'
import { Dice } from '../engine/dice.ts'
import { Process } from '../engine/process.ts'
import type { World } from '../world.ts'
import { Arrivals } from './arrivals.ts'
import { libraryIn } from './library.ts'
import { ask, isFast, type Asked, type Condition, type Outcome } from './operation.ts'

/** An operation as observed by a client. Times are in milliseconds of virtual time. */
export interface Recorded {
  /** The logical process that sent it. A worker becomes a new process after an operation with an unknown outcome. */
  readonly process: string
  readonly asked: Asked
  readonly outcome: Outcome
  readonly began: number
  readonly ended: number
}

/** How far an operation may overrun its deadline, since the library's timers are coarse. */
const DEADLINE_SLACK_MS = 250

/** The fraction of eligible writes that are sent as fast writes. */
const FAST_SHARE = 0.6

/** An upper bound on the number of pages in a scan. */
const SCAN_PAGES = 500

/** A client of the cluster: the real library, shared by a few workers that each send one request at a time. */
export class SimulatedClient {
  readonly name: string
  readonly process: Process
  readonly #world: World
  readonly #client: BalsaClient
  /** The last value and revision seen for each key, used to build conditions that are likely to hold. */
  readonly #known = new Map<string, { value: string; revision: number }>()
  /** Keys that are put once and deleted once, oldest first. */
  readonly #passing: string[] = []
  readonly #arrivals: Arrivals | undefined
  #resting = false
  #pausedMs = 0
  #pausedAt = 0
  #working = 0
  #over = false

  constructor(world: World, name: string) {
    const { plan } = world
    const dice = Dice.of(plan.seed, `client ${name}`)
    this.name = name
    this.#world = world
    this.process = new Process(name, world.events)
    const known = dice.chance(0.7)
      ? world.ids
      : dice.shuffled(world.ids).slice(0, 1 + dice.below(world.ids.length))
    this.#client = libraryIn(this.process, world, known, dice)
    if (plan.arrivals !== undefined) {
      const gaps = Dice.of(plan.seed, `arrivals ${name}`)
      this.#arrivals = new Arrivals(this.process.clock, plan.arrivals, gaps)
    }
  }

  begin(): void {
    for (let i = 0; i < this.#world.plan.workers; i++) void this.#work(`${this.name}.${i}`)
  }

  /** Stops sending requests. Those in progress run to completion. */
  end(): void {
    this.#over = true
  }

  /** True if no operation is in progress. */
  get idle(): boolean {
    return this.#working === 0
  }

  rest(): void {
    this.#resting = true
  }

  goOn(): void {
    this.#resting = false
  }

  pause(): void {
    if (this.process.paused) return
    this.process.pause()
    this.#pausedAt = this.#world.events.now
  }

  resume(): void {
    if (!this.process.paused) return
    this.#pausedMs += this.#world.events.now - this.#pausedAt
    this.process.resume()
  }

  heal(): void {
    this.resume()
    this.goOn()
  }

  /** Runs one operation outside the workload. */
  probe(asked: Asked): Promise<Outcome> {
    return ask(this.#client, asked)
  }

  async #work(name: string): Promise<void> {
    const { plan, events } = this.#world
    const dice = Dice.of(plan.seed, `worker ${name}`)
    let life = 0
    for (let number = 1; ; number++) {
      await (this.#arrivals?.next() ?? this.#sleep(dice.exponential(plan.thinkMs)))
      while (this.#resting && !this.#over) await this.#sleep(100)
      if (this.#over) return
      const asked = this.#choose(dice, `${name}-${number}`)
      const began = events.now
      const pausedBefore = this.#pausedMs
      const before = this.#world.ledger.now
      this.#working++
      const outcome = await ask(this.#client, asked)
      this.#working--
      const ended = events.now
      const took = ended - began - (this.#pausedMs - pausedBefore)
      this.#world.ended({ process: `${name}/${life}`, asked, outcome, began, ended }, before)
      // Each page of a scan gets the full operation timeout.
      const mostMs = (plan.timeoutMs + DEADLINE_SLACK_MS) * (asked.type === 'scan' ? SCAN_PAGES : 1)
      if (took > mostMs) {
        this.#world.broken('operations end', `${name}: ${asked.type} took ${Math.round(took)} ms`)
      }
      if (outcome.type === 'unknown') life++
      if (outcome.type === 'ok') this.#learn(asked, outcome.answer)
    }
  }

  #sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.process.clock.after(milliseconds, resolve))
  }

  #choose(dice: Dice, value: string): Asked {
    const asked = this.#chooseAny(dice, value)
    const mayBeFast = asked.type === 'put' || asked.type === 'putMany' || asked.type === 'delete'
    return mayBeFast && dice.chance(FAST_SHARE) ? { ...asked, fast: true } : asked
  }

  #chooseAny(dice: Dice, value: string): Asked {
    const key = this.#key(dice)
    const roll = dice.below(100)
    if (roll < 20) return pass(this.#passing, dice, value)
    if (roll < 34) return { type: 'put', key, value }
    if (roll < 39) {
      const other = this.#key(dice)
      if (other === key) return { type: 'putMany', puts: [[key, value]] }
      return {
        type: 'putMany',
        puts: [
          [key, value],
          [other, `${value}b`],
        ],
      }
    }
    if (roll < 45) return { type: 'delete', key }
    if (roll < 60) return { type: 'cas', key, expected: this.#condition(dice, key), value }
    if (roll < 64) {
      // All of a worker's keys, or some of them.
      const prefix = `passing ${this.name}.${dice.below(3)}-${dice.below(9) || ''}`
      return { type: 'transaction', key, expected: this.#condition(dice, key), value, prefix }
    }
    const { revision } = this.#world.ledger.now
    if (roll >= 96 && revision > 0) return { type: 'compact', revision: earlier(dice, revision, 40) }
    const other = dice.chance(0.5) ? this.#key(dice) : (this.#passing[0] ?? key)
    const keys = dice.chance(0.8) ? [key] : [...new Set([key, other])]
    const underLease = this.#world.plan.leaseReads && roll % 4 > 0
    if (roll >= 80 && roll < 84)
      return {
        type: 'scan',
        prefix: dice.pick(['k', 'passing ', '']),
        pageSize: 1 + dice.below(20),
        underLease,
      }
    if (roll >= 84 && roll < 92 && revision > 0)
      return { type: 'get', keys, stale: roll >= 90, revision: earlier(dice, revision, 60) }
    return { type: 'get', keys, stale: roll >= 92, underLease }
  }

  #key(dice: Dice): string {
    return `k${dice.below(this.#world.plan.keys)}`
  }

  #condition(dice: Dice, key: string): Condition {
    const known = this.#known.get(key)
    const roll = dice.below(10)
    if (known === undefined || roll < 2) return { absent: true }
    return roll < 6 ? { value: known.value } : { modRevision: known.revision }
  }

  #learn(asked: Asked, answer: Extract<Outcome, { type: 'ok' }>['answer']): void {
    const learn = (key: string, value: string | undefined, revision: number | undefined): void => {
      if (value === undefined || revision === undefined) this.#known.delete(key)
      else this.#known.set(key, { value, revision })
    }
    const revision = isFast(asked) ? undefined : answer.revision
    switch (asked.type) {
      case 'put':
        return learn(asked.key, asked.value, revision)
      case 'transaction':
      case 'cas':
        if (answer.succeeded) learn(asked.key, asked.value, revision)
        else learn(asked.key, answer.current?.value, answer.current?.modRevision)
        return
      case 'delete':
        return learn(asked.key, undefined, undefined)
      case 'putMany':
        for (const [key, value] of asked.puts) learn(key, value, revision)
        return
      case 'compact':
      case 'scan':
        return
      case 'get':
        if (asked.revision !== undefined) return
        asked.keys.forEach((key, i) =>
          learn(key, answer.entries?.[i]?.value, answer.entries?.[i]?.modRevision),
        )
    }
  }
}

/**
 * Puts a new key, or permanently deletes an earlier one, so that there is always something to clean up.
 *
 * @param transientKeys this client's keys that it has not deleted yet, oldest first
 */
export function pass(passing: string[], dice: Dice, value: string): Asked {
  if (passing.length > 0 && dice.chance(0.5)) return { type: 'delete', key: passing.shift()! }
  const key = `passing ${value}`
  passing.push(key)
  return { type: 'put', key, value }
}

/** One of the last `count` revisions. */
function earlier(dice: Dice, revision: number, count: number): number {
  return Math.max(1, revision - dice.below(count))
}
