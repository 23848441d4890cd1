import type { DataSet } from './data.ts'

/** One heavy client. */
export interface Scenario {
  readonly name: string
  /** Describes it at full scale. */
  readonly title: string
  readonly data?: DataSet
  /** True if the next scenario needs a new cluster. */
  readonly isLastOnCluster?: boolean
  /** True if writes and linearizable reads have to wait for it. Only stale reads must then be fast. */
  readonly holdsLog?: boolean
  readonly needsLibrary?: boolean
  /** Resolves to the outcome, for the table. The process exits afterwards, which closes all connections. */
  readonly run: (target: Target) => Promise<string>
}

/** The input to a heavy client. */
export interface Target {
  readonly address: string
  readonly scale: number
  /** How long a flood lasts. */
  readonly seconds: number
  /** A revision at or before the first change of the scenario's data. */
  readonly firstRevision: number
  /** Only the floods of writes log in. */
  readonly login?: { readonly user: string; readonly password: string }
}
