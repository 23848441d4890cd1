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
export const CORRECTIONS: Readonly<Record<string, readonly Correction[]>> = {}
