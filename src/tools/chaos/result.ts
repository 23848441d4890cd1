import type { CheckResult, KvInput, KvOutput } from '../check/index.ts'
import type { FaultSpan } from './injector.ts'
import type { Gap, Second } from './meter.ts'
import type { Problem } from './verdict.ts'
import type { RoleSpan } from './watcher.ts'

/** The outcome of one of a scenario's expectations. */
export interface ExpectationResult {
  readonly text: string
  readonly atMs: number
  /** How long it took to be met, or to time out. */
  readonly tookMs: number
  /** What was observed instead. Undefined if the expectation was met. */
  readonly wrong: string | undefined
}

/** The settings and the result of a run. Times are milliseconds since its start. */
export interface ChaosResult {
  readonly verdict: 'ok' | 'violation'
  readonly problems: readonly Problem[]
  readonly name: string
  readonly seed: number
  readonly nodes: readonly string[]
  readonly durationMs: number
  /** The time at which the last fault was removed. */
  readonly healedMs: number
  readonly operations: {
    readonly ok: number
    /** Definitely failed. */
    readonly failed: number
    readonly unknown: number
    /** Number of failed and unknown operations, by error code. */
    readonly errors: Readonly<Record<string, number>>
  }
  readonly unique: { readonly acknowledged: number; readonly unknown: number; readonly failed: number }
  readonly checked: {
    readonly verdict: string
    readonly operations: number
    readonly keys: number
    readonly steps: number
  }
  /** Number of terms with a known leader, from the nodes' status or their logs. */
  readonly terms: number
  /** Number of terms whose leader appears in a log. 0 if the nodes only log warnings. */
  readonly loggedTerms: number
  /** The hash of the final state of all nodes. Null if they did not agree. */
  readonly stateHash: string | null
  readonly faults: readonly FaultSpan[]
  readonly roles: readonly RoleSpan[]
  readonly seconds: readonly Second[]
  /** Periods in which no operation succeeded. */
  readonly gaps: readonly Gap[]
  readonly expectations: readonly ExpectationResult[]
  /** Number of steps that could not be executed, for example because no suitable node was left. */
  readonly skipped: number
}

/** The result of a run with its full records, for saving to files. */
export interface ChaosRecords {
  readonly result: ChaosResult
  /** The history of all operations as JSON lines, in the format of `balsa check`. */
  readonly historyText: string
  readonly check: CheckResult<unknown, KvInput, KvOutput> | undefined
}
