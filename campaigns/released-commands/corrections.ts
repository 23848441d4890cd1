export interface Correction {
  /** Matches the name of a run, such as `job ls app/ [quota, small]`. */
  readonly run: RegExp
  /** Matches the difference as it is printed, such as `requests: 3 → 5`. */
  readonly difference: RegExp
  readonly reason: string
}

/**
 * The intended differences from a release, by its version. The changelog must list each. A complete run of this tree
 * fails if one of them no longer occurs.
 */
export const CORRECTIONS: Readonly<Record<string, readonly Correction[]>> = {
  '0.6.0': [
    {
      run: /^status --json /,
      difference: /^output: nothing → "nodes":"N":"disk":"freeInodes":N$/,
      reason: 'A status has a new field for the free inodes.',
    },
    {
      run: /^status \[/,
      difference: /^output: nothing → Oldest release that can run this cluster: N \(feature level N\)\.$/,
      reason: 'The status for people says how far the cluster can be rolled back.',
    },
  ],
}
