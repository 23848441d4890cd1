import { Rng } from './engine/rng.ts'
import { Events } from './engine/events.ts'
import type { Undo, Fault, PlannedFault } from './faults/fault.ts'
import { Trace, type TraceLine } from './trace.ts'
import type { Check, Excuse, Judge } from './checks.ts'

/** A violated rule, with a description. */
export interface Breach {
  readonly rule: string
  readonly what: string
  readonly at: number
}

/** The base of every simulation: virtual time, a trace, scheduled faults, and the first violation. */
export class Stage implements Judge {
  readonly events = new Events()
  readonly trace: Trace
  /** How often each kind of fault was applied. */
  readonly faults = new Map<string, number>()
  readonly checksRun = new Set<Check>()
  readonly excuses = new Set<Excuse>()
  /** What distinguishes this run, such as `settings: a busy CPU`. The summary counts the seeds with each. */
  readonly traits = new Set<string>()
  /** True until fault injection ends. */
  isInjectingFaults = true
  /** The first violation. */
  breach: Breach | undefined
  readonly #activeFaults = new Set<Undo>()

  constructor(write?: (line: TraceLine) => void) {
    this.trace = new Trace(this.events, write)
  }

  /** Records a violation. Only the first one counts, because later ones may be its consequences. */
  broken(rule: string, what: string): void {
    if (this.breach !== undefined) return
    this.trace.note('!', () => `${rule}: ${what}`)
    this.breach = { rule, what, at: this.events.now }
  }

  /** Records that a check has applied in this run. */
  checked(check: Check): void {
    if (this.breach === undefined) this.checksRun.add(check)
  }

  /** Records an exception to a check if it applies, and returns whether it does. */
  excuse(name: Excuse, applies = true): boolean {
    if (!applies || this.breach !== undefined || this.excuses.has(name)) return applies
    this.excuses.add(name)
    this.trace.note('!', () => `excused: ${name}`)
    return true
  }

  /** @param targetOf chooses a fault's target when it is due; returning undefined skips the fault */
  schedule<Target>(
    planned: readonly PlannedFault<Target>[],
    targetOf: (fault: Fault<Target>, rng: Rng) => Target | undefined,
  ): void {
    for (const { fault, at, durationMs, seed } of planned) {
      this.events.schedule(at, () => {
        const rng = new Rng(seed)
        const target = this.isInjectingFaults ? targetOf(fault, rng) : undefined
        if (target === undefined) return
        this.trace.note('!', () => `${fault.name}, for ${Math.round(durationMs)} ms`)
        this.faults.set(fault.name, (this.faults.get(fault.name) ?? 0) + 1)
        const undo = fault.apply(target, rng)
        if (undo !== undefined) this.undoAfter(durationMs, undo)
      })
    }
  }

  /** Ends a fault after this many milliseconds, or when all faults end. */
  undoAfter(durationMs: number, undo: Undo): void {
    this.#activeFaults.add(undo)
    this.events.after(durationMs, () => this.#end(undo))
  }

  /** Ends the active faults and cancels the remaining ones. */
  endFaults(): void {
    this.trace.note('!', () => 'all faults have ended')
    this.isInjectingFaults = false
    for (const undo of this.#activeFaults) this.#end(undo)
  }

  #end(undo: Undo): void {
    if (this.#activeFaults.delete(undo)) undo()
  }

  /** Runs events until `done` returns true. Returns false if the time `end` or a violation comes first. */
  until(end: number, done: () => boolean = () => false): boolean {
    try {
      while (this.breach === undefined && !done()) {
        if (!this.events.next(end)) return done()
      }
    } catch (error) {
      this.threw(error)
    }
    return this.breach === undefined
  }

  /** Reports an unexpected exception. */
  threw(error: unknown): void {
    this.broken('nothing is thrown', error instanceof Error ? (error.stack ?? error.message) : 'not an Error')
  }
}
