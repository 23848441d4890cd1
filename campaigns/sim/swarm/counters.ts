import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError, OutOfBoundsError } from '../../../src/common/errors.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'
import { SimulatedUpdates } from './updates.ts'

const HITS = `${UNTRACKED_PREFIX}counter`
const SEATS = `${UNTRACKED_PREFIX}seats`

/** With a sign and two digits, the order of the values differs from that of their bytes. */
const BOUNDS = Object.freeze({ min: -3, max: 12 })
const AMOUNTS = Object.freeze([-9, -5, -2, 1, 2, 6, 10])

type Call = (client: BalsaClient, signal?: AbortSignal) => Promise<void>

/** Makes increments, with and without bounds, and updates from two clients while the faults last, and aborts some. */
export class SimulatedCounters {
  /** The kinds of call that have not succeeded since `probe`, each with its last error. */
  readonly unserved = new Map<string, string>()
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #process: Process
  readonly #hits: CheckedCounter
  readonly #seats: CheckedCounter
  readonly #updates: SimulatedUpdates
  readonly #calls: Readonly<Record<string, Call>>
  #clients: readonly BalsaClient[] = []
  #running = 0

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'counters')
    this.#process = new Process('counter', world.events)
    this.#hits = new CheckedCounter(world, { min: 0, max: Infinity })
    this.#seats = new CheckedCounter(world, BOUNDS)
    this.#updates = new SimulatedUpdates(world, () => this.#process.sleep(this.#rng.exponential(150)))
    this.#calls = {
      increments: (client, signal) =>
        this.#hits.add(1, (by) => this.#increment(client, HITS, by, {}, signal)),
      'bounded increments': (client, signal) =>
        this.#seats.add(this.#rng.pick(AMOUNTS), (by) => this.#increment(client, SEATS, by, BOUNDS, signal)),
      'numeric conditions': (client, signal) =>
        this.#seats.add(this.#rng.pick(AMOUNTS), (by) => addIfRoom(client, by, signal)),
      updates: (client, signal) => this.#updates.update(client, signal),
      'updates of several keys': (client, signal) => this.#updates.updateMany(client, signal),
    }
  }

  /** True once its last request has ended. */
  get isDone(): boolean {
    return this.#running === 0
  }

  start(): void {
    const world = this.#world
    this.#clients = [0, 1].map(() => createClient(this.#process, world, world.ids, this.#rng))
    // The updates of one client take turns, and those of different clients conflict.
    for (const i of [0, 0, 1]) this.#work(this.#clients[i]!).catch((error: unknown) => world.threw(error))
  }

  /** Repeats each kind of call until it succeeds. */
  probe(): void {
    const repeat = async (kind: string): Promise<void> => {
      let failure: string | undefined = 'no response'
      while (failure !== undefined) {
        this.unserved.set(kind, failure)
        await this.#process.sleep(250)
        failure = await this.#attempt(kind, this.#clients[0]!)
      }
      this.unserved.delete(kind)
    }
    for (const kind of Object.keys(this.#calls))
      repeat(kind).catch((error: unknown) => this.#world.threw(error))
  }

  changed(change: LedgerChange): void {
    if (change.key === HITS) this.#hits.changed(change)
    else if (change.key === SEATS) this.#seats.changed(change)
    else this.#updates.changed(change)
  }

  async #work(client: BalsaClient): Promise<void> {
    const rng = this.#rng
    this.#running++
    while (this.#world.isInjectingFaults) {
      const stop = new AbortController()
      if (rng.chance(0.15)) this.#process.clock.after(rng.exponential(rng.pick([5, 200])), () => stop.abort())
      await this.#attempt(rng.pick(Object.keys(this.#calls)), client, stop.signal)
      await this.#process.sleep(rng.exponential(500))
    }
    this.#running--
  }

  /** Resolves to the message of the call's error, if any. */
  async #attempt(kind: string, client: BalsaClient, signal?: AbortSignal): Promise<string | undefined> {
    try {
      await this.#calls[kind]!(client, signal)
      this.#world.countRequest(kind)
      return undefined
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      return error.message
    }
  }

  async #increment(
    client: BalsaClient,
    key: string,
    by: number,
    bounds: Partial<Bounds>,
    signal: AbortSignal | undefined,
  ): Promise<Outcome> {
    try {
      if (this.#rng.chance(0.6)) return { sum: await client.increment(key, by, { ...bounds, signal }) }
      const { results } = await client.transaction({ then: [{ increment: key, by, ...bounds }] }, { signal })
      return { sum: results[0].value }
    } catch (error) {
      if (!(error instanceof OutOfBoundsError)) throw error
      return { refusedAt: Number(error.value) }
    }
  }
}

/** Keeps the same bounds with a condition. */
async function addIfRoom(client: BalsaClient, by: number, signal: AbortSignal | undefined): Promise<Outcome> {
  const { succeeded, results } = await client.transaction(
    {
      if: [
        by > 0
          ? { key: SEATS, is: '<=', value: BOUNDS.max - by }
          : { key: SEATS, is: '>=', value: BOUNDS.min - by },
      ],
      then: [{ increment: SEATS, by }],
      else: [{ get: SEATS }],
    },
    { signal },
  )
  return succeeded ? { sum: results[0].value } : { refusedAt: Number(results[0].entry?.text() ?? 0) }
}

interface Bounds {
  readonly min: number
  readonly max: number
}

type Outcome = { readonly sum: number } | { readonly refusedAt: number }

/** Compares the outcomes of a counter's calls with its values in the log. */
class CheckedCounter {
  readonly #world: WorldView
  readonly #bounds: Bounds
  /** Each value so far. One that no call has returned yet has the amount that led to it. */
  readonly #values: { readonly value: number; by?: number | undefined }[] = [{ value: 0 }]
  /** By amount, the number of calls that may still take effect. */
  readonly #open = new Map<number, number>()

  constructor(world: WorldView, bounds: Bounds) {
    this.#world = world
    this.#bounds = bounds
  }

  async add(by: number, call: (by: number) => Promise<Outcome>): Promise<void> {
    const start = this.#values.length - 1
    this.#open.set(by, (this.#open.get(by) ?? 0) + 1)
    const outcome = await call(by).catch((error: unknown) => {
      if (error instanceof BalsaError && !error.outcomeUnknown) this.#close(by)
      throw error
    })
    if ('sum' in outcome) {
      const own = this.#values.slice(start + 1).find((each) => each.value === outcome.sum && each.by === by)
      if (own !== undefined) own.by = undefined
      else this.#world.broken('counters', `an increment returned ${outcome.sum}, which it did not write`)
      return
    }
    const { refusedAt } = outcome
    this.#world.countRequest('refusals at a bound')
    this.#close(by)
    if (this.#allows(refusedAt + by))
      this.#world.broken('counters', `adding ${by} to ${refusedAt} was refused, although there was room`)
    if (!this.#values.slice(start).some(({ value }) => value === refusedAt))
      this.#world.broken('counters', `a call was refused at ${refusedAt}, which was not the value during it`)
  }

  changed({ before, now }: LedgerChange): void {
    // The operator may delete the key.
    if (now.value === undefined) return void this.#values.push({ value: 0 })
    const value = Number(now.value)
    const by = value - Number(before?.value ?? 0)
    this.#values.push({ value, by })
    this.#close(by)
    if (!this.#allows(value)) this.#world.broken('counters', `a counter left its bounds: it is ${value}`)
  }

  #allows(value: number): boolean {
    return value >= this.#bounds.min && value <= this.#bounds.max
  }

  #close(by: number): void {
    const open = this.#open.get(by) ?? 0
    if (open === 0) this.#world.broken('counters', `${by} was added twice, or by a call that was refused`)
    this.#open.set(by, open - 1)
  }
}
