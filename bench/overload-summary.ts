/** A line of `npm run campaign -- overload --json`, from which docs/performance.md gets a table. */
export interface Summary {
  readonly name: string
  readonly title: string
  /** The worst of the well-behaved clients. Undefined if the scenario did not finish. */
  readonly p99Ms?: number | undefined
  readonly peakMiB: number
  /** Whether the memory limit was enforced. */
  readonly cgroup: boolean
  readonly problems: readonly string[]
}
