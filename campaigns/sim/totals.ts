import type { RunResult } from './run.ts'
import { type Check, CHECK_NAMES, CHECKS, excusesOf, type Mode } from './checks.ts'

/** The combined results of many runs. */
export class Totals {
  seeds = 0
  /** Histories that went through the linearizability checker. */
  histories = 0
  violations = 0
  events = 0
  checks = 0
  simulatedMs = 0
  /** Summed over all processes. */
  realMs = 0
  leaders = 0
  /** Seeds in which a second leader was elected. */
  leaderChanges = 0
  committed = 0
  readonly nodes = new Map<string, number>()
  readonly faults = new Map<string, number>()
  readonly outcomes = new Map<string, number>()
  readonly transitions = new Map<string, number>()
  readonly watches = new Map<string, number>()
  readonly turns = new Map<string, number>()
  readonly fastWrites = new Map<string, number>()
  readonly requests = new Map<string, number>()
  /** The number of seeds in which each cleaning event occurred, such as `rows deleted`. */
  readonly cleaning = new Map<string, number>()

  /** The cases that the recovery simulation exercised. */
  readonly recovery = new Map<string, number>()

  /** The number of seeds with each pair of features, such as `archive quotas`. A feature also pairs with itself. */
  readonly pairs = new Map<string, number>()
  /** The number of seeds with each trait. */
  readonly traits = new Map<string, number>()
  /** The number of seeds in which each check ran, in which it had any excuse, and with each excuse. */
  readonly checksRun = new Map<string, number>()
  readonly checksExcused = new Map<string, number>()
  readonly excuses = new Map<string, number>()

  add(result: RunResult): void {
    this.seeds++
    const isChecked = result.breach === undefined || result.breach.rule === 'linearizability'
    if (isChecked && result.recovery === undefined) this.histories++
    if (result.breach !== undefined) this.violations++
    this.events += result.events
    this.checks += result.checks
    this.simulatedMs += result.simulatedMs
    this.realMs += result.realMs
    this.leaders += result.leaders
    if (result.leaders > 1) this.leaderChanges++
    this.committed += result.committed
    addAll(this.nodes, { [result.nodes]: 1 })
    addAll(this.faults, result.faults)
    addAll(this.outcomes, result.outcomes)
    addAll(this.transitions, result.transitions)
    addAll(this.watches, result.watches)
    addAll(this.recovery, result.recovery ?? {})
    addAll(this.turns, result.turns)
    addAll(this.fastWrites, result.fastWrites)
    addAll(this.requests, result.requests)
    const { checksRun, excuses, features = [], traits } = result
    for (const one of features) for (const other of features) addAll(this.pairs, { [`${one} ${other}`]: 1 })
    countEach(this.traits, traits)
    countEach(this.cleaning, Object.keys(result.cleaning))
    countEach(this.checksRun, checksRun)
    countEach(this.excuses, excuses)
    countEach(
      this.checksExcused,
      CHECK_NAMES.filter((check) => excuses.some((excuse) => excuse in excusesOf(check))),
    )
  }

  /** Records a run that never finished, which counts as a violation. */
  addLost(): void {
    this.seeds++
    this.violations++
  }

  /** The checks of a simulation that no seed has reached. */
  unusedChecks(mode: Mode): Check[] {
    return CHECK_NAMES.filter((check) => CHECKS[check].mode === mode && !this.checksRun.has(check))
  }

  /** The number of operations, regardless of outcome. */
  get operations(): number {
    return [...this.outcomes.values()].reduce((sum, count) => sum + count, 0)
  }
}

function countEach(counts: Map<string, number>, names: readonly string[]): void {
  for (const name of names) addAll(counts, { [name]: 1 })
}

function addAll(counts: Map<string, number>, more: Readonly<Record<string, number>>): void {
  for (const [name, count] of Object.entries(more)) counts.set(name, (counts.get(name) ?? 0) + count)
}
