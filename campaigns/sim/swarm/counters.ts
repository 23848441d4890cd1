import { BalsaError } from '../../../src/errors.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

const KEY = `${UNTRACKED_PREFIX}counter`

/** Increments one key from several loops while the faults last. Each call must count once, and get a value of its own. */
export class SimulatedCounters {
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #returned = new Set<string>()
  /** Each value of the counter in the log, with the revision that created the key. The operator may delete it. */
  readonly #values: { readonly value: number; readonly createRevision: number }[] = []
  /** The calls that may have taken effect: all but those that have failed for certain. */
  #possible = 0
  #running = 0

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'counters')
  }

  /** True once its last request has ended. */
  get isDone(): boolean {
    return this.#running === 0
  }

  start(): void {
    const process = new Process('counter', this.#world.events)
    const client = createClient(process, this.#world, this.#world.ids, this.#rng)
    const loop = async (): Promise<void> => {
      for (this.#running++; this.#world.isInjectingFaults; await process.sleep(this.#rng.exponential(600))) {
        const before = this.#values.length
        this.#possible++
        try {
          this.#acknowledged(
            this.#rng.chance(0.7)
              ? await client.increment(KEY)
              : (await client.transaction({ then: [{ increment: KEY }] })).results[0].value,
            before,
          )
        } catch (error) {
          if (!(error instanceof BalsaError)) throw error
          if (!error.outcomeUnknown) this.#possible--
          this.#checkTotal()
        }
      }
      this.#running--
    }
    for (let i = 0; i < 2; i++) loop().catch((error: unknown) => this.#world.threw(error))
  }

  changed({ key, now }: LedgerChange): void {
    if (key !== KEY || now.value === undefined) return
    this.#values.push({ value: Number(now.value), createRevision: now.createRevision })
    this.#checkTotal()
  }

  #acknowledged(value: number, before: number): void {
    this.#world.countRequest('increments')
    const own = this.#values
      .slice(before)
      .find((each) => each.value === value && !this.#returned.has(`${each.createRevision} ${value}`))
    if (own !== undefined) this.#returned.add(`${own.createRevision} ${value}`)
    else this.#world.broken('counters', `an increment returned ${value}, which it did not write`)
  }

  #checkTotal(): void {
    if (this.#values.length > this.#possible)
      this.#world.broken('counters', `${this.#possible} increments were applied ${this.#values.length} times`)
  }
}
