import type { BalsaClient } from '../../../src/client/client.ts'
import type { Change } from '../../../src/client/results.ts'
import type { Watch } from '../../../src/client/watch.ts'
import { CompactedError } from '../../../src/errors.ts'
import { Dice } from '../engine/dice.ts'
import type { Process } from '../engine/process.ts'
import type { World } from '../world.ts'
import { describeChange, describeExpected, ExpectedChanges, type Watched } from './expected-changes.ts'
import { libraryIn } from './library.ts'

/** A watch abandons a node that is unresponsive for this many milliseconds. */
const SILENCE_MS = 5000

const AT_A_TIME = 2

/** The mean lifetime of a watch while faults are active, in milliseconds. */
const WATCH_MS = 10_000

interface Asked {
  readonly watched: Watched
  /** The start revision. If undefined, the watch starts now. */
  readonly from: number | undefined
  readonly previous: boolean
}

/**
 * Keeps two watches open at a time, on one range after another, starting now or at an older revision, and checks
 * everything they deliver. Often both watch the same range.
 */
export class SimulatedWatcher {
  readonly #world: World
  readonly #process: Process
  readonly #name: string
  readonly #dice: Dice
  readonly #client: BalsaClient
  readonly #current = new Set<WatchCheck>()

  constructor(world: World, process: Process) {
    this.#world = world
    this.#process = process
    this.#name = `${process.name} watching`
    this.#dice = Dice.of(world.plan.seed, `watchers ${process.name}`)
    this.#client = libraryIn(process, world, world.ids, this.#dice, () => {
      for (const check of this.#current) check.moved()
    })
  }

  /** True if the watches have delivered all changes so far. */
  get isUpToDate(): boolean {
    const checks = [...this.#current]
    return checks.length === AT_A_TIME && checks.every(({ isUpToDate }) => isUpToDate)
  }

  begin(): void {
    for (let i = 0; i < AT_A_TIME; i++) void this.#work()
  }

  async #work(): Promise<void> {
    const { ledger } = this.#world
    for (let from: number | undefined; ;) {
      if (from === undefined && this.#dice.chance(0.5))
        from = Math.max(1, ledger.revision - this.#dice.below(60))
      from = await this.#watchFrom(from)
    }
  }

  /** Watches for a while. If that fails because of a compaction, returns the revision to resume from. */
  async #watchFrom(from: number | undefined): Promise<number | undefined> {
    const dice = this.#dice
    const [other] = this.#current
    const { watched, previous } = other !== undefined && dice.chance(0.5) ? other.asked : this.#draw()
    const thinkMs = dice.pick([0, 0, 20])
    this.#world.trace.note(this.#name, () => `${JSON.stringify(watched)} from ${from ?? 'now'}`)
    const watch = this.#client.watch(watched, { fromRevision: from, previous, timeoutMs: SILENCE_MS })
    const check = new WatchCheck(this.#world, this.#name, watch, { watched, from, previous })
    this.#current.add(check)
    const leave = (): void => {
      if (this.#world.isTroubled) watch.close()
    }
    const timer = this.#process.clock.after(dice.exponential(WATCH_MS), leave)
    try {
      for await (const change of watch) {
        check.delivered(change)
        if (thinkMs > 0 && this.#world.isTroubled) await this.#sleep(dice.exponential(thinkMs))
      }
      return undefined
    } catch (error) {
      return check.failed(error)
    } finally {
      timer.cancel()
      this.#current.delete(check)
    }
  }

  #draw(): Omit<Asked, 'from'> {
    const dice = this.#dice
    const key = `k${dice.below(this.#world.plan.keys)}`
    const watched = dice.pick<Watched>([{ prefix: '' }, { prefix: 'k' }, { prefix: 'passing ' }, { key }])
    return { watched, previous: dice.chance(0.5) }
  }

  #sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.#process.clock.after(milliseconds, resolve))
  }
}

/** Checks a watch against the ledger, which has all changes. Each delivered change must be the next expected one. */
class WatchCheck {
  readonly #world: World
  readonly #name: string
  readonly #watch: Watch
  readonly asked: Asked
  /** The highest revision seen in any response when the watch was opened. */
  readonly #seenBefore: number
  #hasBegun = false
  /** Undefined until the watch's start revision is known. */
  #expected: ExpectedChanges | undefined

  constructor(world: World, name: string, watch: Watch, asked: Asked) {
    this.#world = world
    this.#name = name
    this.#watch = watch
    this.asked = asked
    this.#seenBefore = world.ledger.now.revision
    void watch.begun.then(() => {
      this.#hasBegun = true
      this.moved()
    })
  }

  get isUpToDate(): boolean {
    return this.#expected !== undefined && this.#expected.next === undefined
  }

  /** Called when the watch starts or receives a message. Its revision must not advance past an undelivered change. */
  moved(): void {
    const { revision, isOver } = this.#watch
    if (!this.#hasBegun || (isOver && revision === 0)) return
    this.#expected ??= this.#begun(revision)
    const { next } = this.#expected
    if (next !== undefined && next.now.revision <= revision)
      this.#broken(
        `the watch is at revision ${revision}, but has not delivered ${describeExpected(next, this.asked.previous)}`,
      )
  }

  /** Called once the watch's start revision is known. */
  #begun(revision: number): ExpectedChanges {
    const { ledger } = this.#world
    const { watched, from } = this.asked
    this.#count(from === undefined ? 'begun now' : 'begun in the past')
    const [least, most] = from === undefined ? [this.#seenBefore, ledger.revision] : [from - 1, from - 1]
    if (revision < least || revision > most)
      this.#broken(`it started after revision ${revision}, expected ${least} to ${most}`)
    return new ExpectedChanges(ledger, watched, revision + 1)
  }

  delivered(change: Change): void {
    const got = describeChange(change)
    this.#world.trace.note(this.#name, () => `receives ${got}`)
    const { next } = this.#expected!
    const wanted = next === undefined ? 'nothing' : describeExpected(next, this.asked.previous)
    if (got !== wanted) this.#broken(`got ${got}, expected ${wanted}`)
    this.#expected!.pass()
    this.#count('changes delivered')
  }

  /** Only a compaction may end a watch. Returns the revision from which a new one can resume. */
  failed(error: unknown): number | undefined {
    if (!(error instanceof CompactedError)) {
      this.#broken(`failed: ${String(error)}`)
      return undefined
    }
    this.#count('compacted')
    const { compacted } = this.#world.ledger.now
    if (this.#watch.revision >= compacted) this.#broken(`${error.message}: history is compacted only to ${compacted}`)
    return error.oldestRevision
  }

  #count(what: string): void {
    const { watches } = this.#world
    watches.set(what, (watches.get(what) ?? 0) + 1)
  }

  #broken(what: string): void {
    this.#world.broken('watches', `${this.#name} ${JSON.stringify(this.asked)}: ${what}`)
  }
}
