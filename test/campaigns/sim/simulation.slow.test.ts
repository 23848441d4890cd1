import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { defaultJobs, runAll } from '../../../campaigns/sim/jobs.ts'
import { ALL_FAULTS, DEFAULT_PLAN } from '../../../campaigns/sim/plan.ts'
import type { RunResult } from '../../../campaigns/sim/run.ts'
import { Totals } from '../../../campaigns/sim/totals.ts'

/** `npm run campaign -- sim --core` has more of them. */
const SEEDS = 32

/** The `SEEDS` seeds starting here cover every kind of fault. */
const FIRST_SEED = 101

/** Client operations per simulated second: enough for these assertions, and it halves the run time. */
const RATE = 8

/** A node's role transitions, alone or in a cluster. */
const TRANSITIONS = [
  'follower → preCandidate',
  'preCandidate → candidate',
  'preCandidate → follower',
  'candidate → leader',
  'candidate → follower',
  'candidate → preCandidate',
  'leader → follower',
]

describe(`${SEEDS} seeds with all faults enabled`, () => {
  const results: RunResult[] = []
  const totals = new Totals()

  before(async () => {
    const plans = Array.from({ length: SEEDS }, (_, i) => FIRST_SEED + i).map((seed) => ({
      ...DEFAULT_PLAN,
      seed,
      rate: RATE,
    }))
    const next = () => plans.shift()
    await runAll(defaultJobs(), next, (result) => {
      results.push(result)
      totals.add(result)
    })
  })

  it('violate no rule', () => {
    const broken = results.filter(({ breach }) => breach !== undefined)
    const report = broken.map(
      ({ seed, breach }) =>
        `${breach!.rule}: ${breach!.what}\n  npm run campaign -- sim --core --replay ${seed} --rate ${RATE}`,
    )
    assert.deepEqual(report, [])
    assert.equal(totals.histories, SEEDS)
  })

  it('each cover 30 simulated seconds and 200 completed operations', () => {
    for (const { seed, simulatedMs, outcomes } of results) {
      assert.ok(simulatedMs >= 30_000, `seed ${seed}`)
      assert.ok((outcomes['ok'] ?? 0) >= 200, `seed ${seed}`)
    }
  })

  it('mix at least three kinds of fault each', () => {
    for (const { seed, faults } of results) assert.ok(Object.keys(faults).length >= 3, `seed ${seed}`)
  })

  it('include a leader change in nine out of ten runs', () => {
    assert.ok(totals.leaderChanges >= 0.9 * SEEDS, `${totals.leaderChanges}`)
  })

  it('cover every kind of fault, cluster size and role transition', () => {
    assert.deepEqual([...totals.faults.keys()].sort(), [...ALL_FAULTS].sort())
    assert.deepEqual([...totals.nodes.keys()].sort(), ['1', '3', '5', '7'])
    for (const transition of TRANSITIONS) assert.ok(totals.transitions.has(transition), transition)
  })

  it('clean up the on-disk state', () => {
    const least = {
      'rows deleted': 0.9,
      'changes moved': 0.6,
      'snapshots of cleaned stores': 0.4,
    }
    for (const [what, part] of Object.entries(least)) {
      const seeds = totals.cleaning.get(what) ?? 0
      assert.ok(seeds >= part * SEEDS, `${what}: ${seeds}`)
    }
  })

  it('watch from current and past revisions, until a compaction overtakes the watch', () => {
    const { watches } = totals
    assert.ok(watches.get('changes delivered')! >= 100 * SEEDS)
    for (const what of ['begun now', 'begun in the past', 'compacted'])
      assert.ok(watches.get(what)! >= SEEDS, what)
  })

  it('read from every kind of node, and forward reads and writes', () => {
    for (const what of [
      'etcd calls',
      'unary calls',
      'reads at followers',
      'reads at learners',
      'read rounds pipelined by leaders',
      'read rounds pipelined by followers',
      'commits announced by append',
      'reads forwarded for lack of an index',
      'writes forwarded by stream',
    ])
      assert.ok(totals.requests.get(what)! >= 10, what)
    assert.ok(totals.fastWrites.get('awaited by a read')! >= 10)
  })

  it('cover every operation outcome', () => {
    for (const outcome of [
      'ok',
      'failed UNAVAILABLE',
      'unknown OUTCOME_UNKNOWN',
      'unknown SESSION_EXPIRED',
    ]) {
      assert.ok(totals.outcomes.has(outcome), outcome)
    }
  })
})
