/** A line of `npm run campaign -- overload --json`, from which docs/performance.md gets a table. */
export interface Summary {
  readonly name: string
  readonly title: string
  /** Undefined if the scenario failed, other than by being slow. */
  readonly figures?: Figures | undefined
  /** Whether the memory limit was enforced. */
  readonly cgroup: boolean
  readonly problems: readonly string[]
}

/** Latencies are the worst of the well-behaved clients. */
interface Figures {
  readonly p99Ms: number
  readonly staleP99Ms: number
  readonly peakMiB: number
  readonly heavy: { readonly outcome: string; readonly seconds: number }
}
