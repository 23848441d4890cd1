import { SHARED_BYTES } from '../../../src/wire/encoding/vector-writer.ts'
import type { BalsaClient } from '../../../src/client/client.ts'
import { Rng } from '../engine/rng.ts'
import { Process } from '../engine/process.ts'
import type { WorldView } from '../world-view.ts'
import { Arrivals } from './arrivals.ts'
import { createClient } from './library.ts'
import {
  sendRequest,
  isFast,
  type ClientRequest,
  type Condition,
  type KeyCondition,
  type Outcome,
} from './operation.ts'
import type { Settings } from '../settings.ts'

/** The share of puts with a large value, in runs that have them. */
const LARGE_SHARE = 0.05

/** How far an operation may overrun its deadline, since the library's timers are coarse. */
export const DEADLINE_SLACK_MS = 250

/** The fraction of eligible writes that are sent as fast writes. */
const FAST_SHARE = 0.6

/** A client of the cluster: the real library, shared by a few workers that each send one request at a time. */
export class SimulatedClient {
  readonly name: string
  readonly process: Process
  /** The number of entries that its scans have received. */
  scannedEntries = 0
  readonly #world: WorldView
  readonly #client: BalsaClient
  /** The last value and revision seen for each key, used to build conditions that are likely to hold. */
  readonly #known = new Map<string, { value: string; revision: number }>()
  /** Keys that are put once and deleted once, oldest first. */
  readonly #transientKeys: string[] = []
  readonly #arrivals: Arrivals | undefined
  #suspended = false
  #pausedMs = 0
  #pausedAt = 0
  #working = 0
  #stopped = false

  constructor(world: WorldView, name: string) {
    const { plan } = world
    const rng = Rng.of(plan.seed, `client ${name}`)
    this.name = name
    this.#world = world
    this.process = new Process(name, world.events)
    const known = rng.chance(0.7)
      ? world.ids
      : rng.shuffled(world.ids).slice(0, 1 + rng.below(world.ids.length))
    const failFast = plan.swarm !== undefined && Rng.of(plan.seed, `fail fast ${name}`).chance(0.3)
    this.#client = createClient(this.process, world, known, rng, undefined, { failFast })
    if (plan.arrivals !== undefined) {
      const gaps = Rng.of(plan.seed, `arrivals ${name}`)
      this.#arrivals = new Arrivals(this.process.clock, plan.arrivals, gaps)
    }
  }

  start(): void {
    for (let i = 0; i < this.#world.plan.workers; i++) void this.#work(`${this.name}.${i}`)
  }

  /** Stops sending requests. Those in progress run to completion. */
  end(): void {
    this.#stopped = true
  }

  /** True if no operation is in progress. */
  get idle(): boolean {
    return this.#working === 0
  }

  rest(): void {
    this.#suspended = true
  }

  resumeWorkload(): void {
    this.#suspended = false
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
    this.resumeWorkload()
  }

  /** Runs one operation outside the workload. */
  probe(request: ClientRequest): Promise<Outcome> {
    return sendRequest(this.#client, request)
  }

  async #work(name: string): Promise<void> {
    const { plan, events } = this.#world
    const rng = Rng.of(plan.seed, `worker ${name}`)
    let generation = 0
    for (let number = 1; ; number++) {
      await (this.#arrivals?.next() ?? this.#sleep(rng.exponential(plan.thinkMs)))
      while (this.#suspended && !this.#stopped) await this.#sleep(100)
      if (this.#stopped) return
      const request = this.#choose(rng, `${name}-${number}`)
      const startedAt = events.now
      const expectProgress = this.#startDeadline(`${name}: ${request.type}`)
      const before = this.#world.ledger.now
      this.#world.sending(request)
      this.#working++
      const outcome = await sendRequest(this.#client, request, () => {
        this.scannedEntries++
        expectProgress()
      })
      this.#working--
      const endedAt = events.now
      this.#world.ended(
        { process: `${name}/${generation}`, request, outcome, startedAt, ended: endedAt },
        before,
      )
      expectProgress()
      if (outcome.type === 'unknown') generation++
      if (outcome.type === 'ok') this.#learn(request, outcome.response)
    }
  }

  /** Returns a function to call after each page of a scan, and when an operation ends. Pauses do not count. */
  #startDeadline(what: string): () => void {
    const world = this.#world
    const activeMs = (): number => world.events.now - this.#pausedMs
    const limitMs = world.plan.timeoutMs + DEADLINE_SLACK_MS
    let page = { since: activeMs(), requestedAt: world.events.now, isFirst: true }
    return () => {
      const elapsedMs = activeMs() - page.since
      const mayWait = !page.isFirst && world.rateLimitedUntil >= page.requestedAt
      if (elapsedMs > limitMs && !world.excuse('a scan waits for a rate limit', mayWait))
        world.broken(
          'ending operations',
          `${what} took ${Math.round(elapsedMs)} ms, with a limit of ${limitMs} ms`,
        )
      page = { since: activeMs(), requestedAt: world.events.now, isFirst: false }
    }
  }

  #sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.process.clock.after(milliseconds, resolve))
  }

  #choose(rng: Rng, value: string): ClientRequest {
    const request = this.#chooseAny(rng, value)
    if (request.type === 'transaction')
      return {
        ...request,
        also: furtherConditions(this.#world.plan, rng, (key) => this.#condition(rng, key)),
      }
    if (request.type === 'put' && this.#world.plan.hasLargeValues && rng.chance(LARGE_SHARE))
      return { ...request, value: value.padEnd(SHARED_BYTES + rng.below(1024), ` ${value}`) }
    const mayBeFast = request.type === 'put' || request.type === 'putMany' || request.type === 'delete'
    return mayBeFast && rng.chance(FAST_SHARE) ? { ...request, fast: true } : request
  }

  #chooseAny(rng: Rng, value: string): ClientRequest {
    const key = this.#key(rng)
    const roll = rng.below(100)
    if (roll < 20) return transientKeyRequest(this.#transientKeys, rng, value)
    if (roll < 34) return { type: 'put', key, value }
    if (roll < 39) {
      const other = this.#key(rng)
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
    if (roll < 53 && this.#world.plan.hasGuardedPuts)
      return { type: 'transaction', key, expected: this.#condition(rng, key), value }
    if (roll < 60) return { type: 'cas', key, expected: this.#condition(rng, key), value }
    if (roll < 64) {
      // All of a worker's keys, or some of them.
      const prefix = `passing ${this.name}.${rng.below(3)}-${rng.below(9) || ''}`
      return { type: 'transaction', key, expected: this.#condition(rng, key), value, prefix }
    }
    const { revision } = this.#world.ledger.now
    if (roll >= 96 && revision > 0) return { type: 'compact', revision: earlier(rng, revision, 40) }
    const other = rng.chance(0.5) ? this.#key(rng) : (this.#transientKeys[0] ?? key)
    const keys = rng.chance(0.8) ? [key] : [...new Set([key, other])]
    const underLease = this.#world.plan.leaseReads && roll % 4 > 0
    if (roll >= 80 && roll < 84)
      return {
        type: 'scan',
        prefix: rng.pick(['k', 'passing ', '']),
        pageSize: 1 + rng.below(20),
        underLease,
      }
    if (roll >= 84 && roll < 92 && revision > 0)
      return { type: 'get', keys, stale: roll >= 90, revision: earlier(rng, revision, 60) }
    return { type: 'get', keys, stale: roll >= 92, underLease }
  }

  #key(rng: Rng): string {
    return `k${rng.below(this.#world.plan.keys)}`
  }

  #condition(rng: Rng, key: string): Condition {
    const known = this.#known.get(key)
    const roll = rng.below(10)
    if (known === undefined || roll < 2) return { absent: true }
    return roll < 6 ? { value: known.value } : { modRevision: known.revision }
  }

  #learn(request: ClientRequest, response: Extract<Outcome, { type: 'ok' }>['response']): void {
    const learn = (key: string, value: string | undefined, revision: number | undefined): void => {
      if (value === undefined || revision === undefined) this.#known.delete(key)
      else this.#known.set(key, { value, revision })
    }
    const revision = isFast(request) ? undefined : response.revision
    switch (request.type) {
      case 'put':
        return learn(request.key, request.value, revision)
      case 'transaction':
      case 'cas':
        if (response.succeeded) learn(request.key, request.value, revision)
        else learn(request.key, response.current?.value, response.current?.modRevision)
        return
      case 'delete':
        return learn(request.key, undefined, undefined)
      case 'putMany':
        for (const [key, value] of request.puts) learn(key, value, revision)
        return
      case 'compact':
      case 'scan':
        return
      case 'get':
        if (request.revision !== undefined) return
        request.keys.forEach((key, i) =>
          learn(key, response.entries?.[i]?.value, response.entries?.[i]?.modRevision),
        )
    }
  }
}

/**
 * Puts a new key, or permanently deletes an earlier one, so that there is always something to clean up.
 *
 * @param transientKeys this client's keys that it has not deleted yet, oldest first
 */
export function transientKeyRequest(transientKeys: string[], rng: Rng, value: string): ClientRequest {
  if (transientKeys.length > 0 && rng.chance(0.5)) return { type: 'delete', key: transientKeys.shift()! }
  const key = `passing ${value}`
  transientKeys.push(key)
  return { type: 'put', key, value }
}

/** In some runs, half of the transactions have up to three more conditions, some of them on the same key. */
export function furtherConditions(
  { hasSeveralConditions, keys }: Settings,
  rng: Rng,
  conditionOn: (key: string) => Condition,
): KeyCondition[] | undefined {
  if (!hasSeveralConditions || rng.chance(0.5)) return undefined
  const chosen = Array.from({ length: rng.pick([1, 1, 2, 3]) }, () => `k${rng.below(keys)}`)
  return chosen.map((key) => ({ key, expected: conditionOn(key) }))
}

/** One of the last `count` revisions. */
function earlier(rng: Rng, revision: number, count: number): number {
  return Math.max(1, revision - rng.below(count))
}
