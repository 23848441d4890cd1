import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ChaosCounts, ChaosOptions } from './support/chaos.ts'
import { runSeed } from './support/seeded-run.ts'

/** `RAFT_SEED=7 npm test -- test/raft/random` runs that seed alone. */
const only = process.env['RAFT_SEED']
const SEEDS = only === undefined ? Array.from({ length: 15 }, (_, i) => i + 1) : [Number(only)]

function addRun(seed: number, options: ChaosOptions, totals: ChaosCounts): void {
  try {
    const counts = runSeed(seed, options)
    for (const key of Object.keys(totals) as (keyof ChaosCounts)[]) totals[key] += counts[key]
  } catch (error) {
    const what = error instanceof Error ? error.stack : String(error)
    throw new Error(`RAFT_SEED=${seed} runs this seed alone (${JSON.stringify(options)}): ${what}`)
  }
}

describe('random runs: invariants hold after every step, and the cluster settles once faults stop', () => {
  for (const options of [
    { size: 3 },
    { size: 4 },
    { size: 5 },
    { size: 3, spares: 3 },
    { size: 3, leases: true },
  ]) {
    const { size, spares, leases } = options as ChaosOptions
    const more =
      spares !== undefined ? `, and ${spares} that join` : leases ? ', whose leaders have leases' : ''
    it(`${size} servers${more}`, (test) => {
      const totals = {
        steps: 0,
        committed: 0,
        acknowledged: 0,
        reads: 0,
        crashes: 0,
        terms: 0,
        fetches: 0,
        snapshots: 0,
        compactions: 0,
        changes: 0,
        transfers: 0,
        leased: 0,
        followerReads: 0,
        pipelined: 0,
        cycles: 0,
      }
      for (const seed of SEEDS) addRun(seed, options, totals)
      test.diagnostic(JSON.stringify(totals))
      // A run in which nothing happens proves nothing.
      for (const [what, count] of Object.entries(totals)) {
        if (what === 'changes' && spares === undefined) continue
        if (what === 'leased' && !leases) continue
        assert.ok(count >= SEEDS.length / 2, `hardly anything happened: ${count} ${what}`)
      }
    })
  }
})
