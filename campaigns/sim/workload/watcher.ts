import type { BalsaClient } from '../../../src/client/client.ts'
import type { Change } from '../../../src/client/calls/results.ts'
import type { Watch } from '../../../src/client/watches/watch.ts'
import { CompactedError } from '../../../src/common/errors.ts'
import { Rng } from '../engine/rng.ts'
import type { Process } from '../engine/process.ts'
import type { WorldView } from '../world-view.ts'
import { describeChange, describeExpected, ExpectedChanges, type Watched } from './expected-changes.ts'
import { createClient } from './library.ts'

/** A watch abandons a node that is unresponsive for this many milliseconds. */
const SILENCE_TIMEOUT_MS = 5000

const CONCURRENT_WATCHES = 2

/** The mean lifetime of a watch while faults are active, in milliseconds. */
const WATCH_MS = 10_000

interface WatchSpec {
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
  readonly #world: WorldView
  readonly #process: Process
  readonly #name: string
  readonly #rng: Rng
  readonly #client: BalsaClient
  readonly #current = new Set<WatchCheck>()

  constructor(world: WorldView, process: Process) {
    this.#world = world
    this.#process = process
    this.#name = `${process.name} watching`
    this.#rng = Rng.of(world.plan.seed, `watchers ${process.name}`)
    this.#client = createClient(process, world, world.ids, this.#rng, () => {
      for (const check of this.#current) check.checkProgress()
    })
  }

  /** True if the watches have delivered all changes so far. */
  get isUpToDate(): boolean {
    const checks = [...this.#current]
    return checks.length === CONCURRENT_WATCHES && checks.every(({ isUpToDate }) => isUpToDate)
  }

  start(): void {
    for (let i = 0; i < CONCURRENT_WATCHES; i++) void this.#work()
  }

  async #work(): Promise<void> {
    const { ledger } = this.#world
    for (let from: number | undefined; ;) {
      if (from === undefined && this.#rng.chance(0.5))
        from = Math.max(1, ledger.revision - this.#rng.below(60))
      from = await this.#watchFrom(from)
    }
  }

  /** Watches for a while. If that fails because of a compaction, returns the revision to resume from. */
  async #watchFrom(from: number | undefined): Promise<number | undefined> {
    const rng = this.#rng
    const [other] = this.#current
    const { watched, previous } = other !== undefined && rng.chance(0.5) ? other.spec : this.#randomSpec()
    const thinkMs = rng.pick([0, 0, 20])
    this.#world.trace.note(this.#name, () => `${JSON.stringify(watched)} from ${from ?? 'now'}`)
    const watch = this.#client.watch(watched, { fromRevision: from, previous, timeoutMs: SILENCE_TIMEOUT_MS })
    const check = new WatchCheck(this.#world, this.#name, watch, { watched, from, previous })
    this.#current.add(check)
    const close = (): void => {
      if (this.#world.isInjectingFaults) watch.close()
    }
    const timer = this.#process.clock.after(rng.exponential(WATCH_MS), close)
    try {
      for await (const change of watch) {
        check.delivered(change)
        if (thinkMs > 0 && this.#world.isInjectingFaults) await this.#sleep(rng.exponential(thinkMs))
      }
      return undefined
    } catch (error) {
      return check.failed(error)
    } finally {
      timer.cancel()
      this.#current.delete(check)
    }
  }

  #randomSpec(): Omit<WatchSpec, 'from'> {
    const rng = this.#rng
    const key = `k${rng.below(this.#world.plan.keys)}`
    const watched = rng.pick<Watched>([{ prefix: '' }, { prefix: 'k' }, { prefix: 'passing ' }, { key }])
    return { watched, previous: rng.chance(0.5) }
  }

  #sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.#process.clock.after(milliseconds, resolve))
  }
}

/** Checks a watch against the ledger, which has all changes. Each delivered change must be the next expected one. */
class WatchCheck {
  readonly #world: WorldView
  readonly #name: string
  readonly #watch: Watch
  readonly spec: WatchSpec
  /** The highest revision seen in any response when the watch was opened. */
  readonly #seenBefore: number
  #hasStarted = false
  /** Undefined until the watch's start revision is known. */
  #expected: ExpectedChanges | undefined

  constructor(world: WorldView, name: string, watch: Watch, spec: WatchSpec) {
    this.#world = world
    this.#name = name
    this.#watch = watch
    this.spec = spec
    this.#seenBefore = world.ledger.now.revision
    void watch.begun.then(() => {
      this.#hasStarted = true
      this.checkProgress()
    })
  }

  get isUpToDate(): boolean {
    return this.#expected !== undefined && this.#expected.next === undefined
  }

  /** Called when the watch starts or receives a message. Its revision must not advance past an undelivered change. */
  checkProgress(): void {
    const { revision, isOver } = this.#watch
    if (!this.#hasStarted || (isOver && revision === 0)) return
    this.#expected ??= this.#started(revision)
    const { next } = this.#expected
    if (next !== undefined && next.now.revision <= revision)
      this.#broken(
        `the watch is at revision ${revision}, but has not delivered ${describeExpected(next, this.spec.previous)}`,
      )
  }

  /** Called once the watch's start revision is known. */
  #started(revision: number): ExpectedChanges {
    const { ledger } = this.#world
    const { watched, from } = this.spec
    this.#count(from === undefined ? 'begun now' : 'begun in the past')
    const [min, max] = from === undefined ? [this.#seenBefore, ledger.revision] : [from - 1, from - 1]
    if (revision < min || revision > max)
      this.#broken(`it started after revision ${revision}, expected ${min} to ${max}`)
    return new ExpectedChanges(ledger, watched, revision + 1)
  }

  delivered(change: Change): void {
    const got = describeChange(change)
    this.#world.trace.note(this.#name, () => `receives ${got}`)
    const { next } = this.#expected!
    const wanted = next === undefined ? 'nothing' : describeExpected(next, this.spec.previous)
    if (got !== wanted) this.#broken(`got ${got}, expected ${wanted}`)
    this.#expected!.advance()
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
    if (this.#watch.revision >= compacted)
      this.#broken(`${error.message}: history is compacted only to ${compacted}`)
    return error.oldestRevision
  }

  #count(what: string): void {
    const { watches } = this.#world
    watches.set(what, (watches.get(what) ?? 0) + 1)
  }

  #broken(what: string): void {
    this.#world.broken('watches', `${this.#name} ${JSON.stringify(this.spec)}: ${what}`)
  }
}
