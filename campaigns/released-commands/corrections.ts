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
  '0.5.0': [
    {
      run: /^(once|job forget) app\/jobs\/.* \[quota,/,
      difference: /^keys: nothing → app\/jobs\/\w+\.balsa-job(=[^|]+| deleted)$/,
      reason: 'jobs keep their details above half of a quota',
    },
    {
      run: /^job ls app\/ --state (failed|running) --json \[quota,/,
      difference:
        /^output: "jobs":\[\] \| "total":0 → "jobs":"0":"id":"app\/jobs\/(failed|running)" .*"total":1$/,
      reason: 'failed and running jobs are found above half of a quota',
    },
    {
      run: /^job ls app\/ \[quota,/,
      difference:
        /^output: .* done - - - - .* → .*jobs\/running running .*jobs\/failed failed .*jobs\/finished done /,
      reason: 'all jobs are listed with their details above half of a quota',
    },
    {
      run: /^job ls .*\[quota,/,
      difference: /^requests: [34] → 8$/,
      reason: 'reading those details takes as many requests as it does without a quota',
    },
    {
      run: /^status --json /,
      difference: /^output: nothing → "nodes":"N":"peerTransport":"builtin"$/,
      reason: 'a status has the transport between nodes',
    },
  ],
  '0.4.0': [
    {
      run: /^import (some|all)\.jsonl \[(plain|quota),/,
      difference: /^requests: (3 → 5|4 → 8)$/,
      reason:
        'to warn about lost TTLs, import makes up to two more reads per batch, unless there is a rate limit',
    },
    {
      run: /^status --json /,
      difference: /^output: nothing → "learners":\[\]( \| "nodes":"N":"memoryUse":[^|]+)+$/,
      reason: 'a status has learners, and more parts of the memory',
    },
  ],
}
