import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Delivery } from '../../../campaigns/coordination/deliveries.ts'
import { Registers } from '../../../campaigns/coordination/registers.ts'
import type { Tenure } from '../../../campaigns/coordination/tenures.ts'
import { evaluate, type RunRecord } from '../../../campaigns/coordination/verdict.ts'

const LOCK = 'register 1'

function tenure(from: number, until: number, token?: number, holder = `p${from}`): Tenure {
  return { resource: token === undefined ? 'job 1' : LOCK, holder, token, from, until }
}

const change = (revision: number): Delivery => ({ revision, changes: [`${revision}: a = 1`] })

const VALID: RunRecord = {
  watches: [{ name: 'a watch', found: [change(1), change(2)], expected: [change(1), change(2)] }],
  tenures: [tenure(0, 10, 1), tenure(10, 20, 2), tenure(3, 5), tenure(5, 9)],
  stalls: new Map(),
  quiet: [{ from: 0, until: 100_000 }],
  end: 30,
  refusals: [],
  lostWrites: [],
  observations: [],
  jobs: { put: ['1'], done: new Set(['1']), left: 0 },
  differences: [],
  failures: [],
}

/** The names of the guarantees that are violated when some of the observations are replaced. */
function broken(part: Partial<RunRecord>): string[] {
  const checks = evaluate({ ...VALID, ...part })
  return checks.filter(({ problems }) => problems.length > 0).map(({ name }) => name)
}

const WATCH = ['each watch delivers every change once, in order']
const ONE_HOLDER = ['locks and the election have one holder at a time, with increasing tokens']
const TOKENS = ['tokens protect registers']
const FAILOVER = ['locks and the election recover when a holder dies']

describe('the verdict of the coordination campaign', () => {
  it('accepts a correct run', () => assert.deepEqual(broken({}), []))

  it('finds missing, duplicate, reordered, split and incorrect changes', () => {
    const expected = [change(1), { revision: 2, changes: ['2: a = 1', '2: b = 1'] }]
    const [one, two] = expected as [Delivery, Delivery]
    const half = { revision: 2, changes: ['2: a = 1'] }
    const wrong = [[], [one], [two], [one, one, two], [two, one], [one, two, two], [one, half]]
    for (const found of [...wrong, [one, half, { revision: 2, changes: ['2: b = 1'] }]])
      assert.deepEqual(broken({ watches: [{ name: 'w', found, expected }] }), WATCH)
  })

  it('finds two concurrent holders, and tokens that do not increase', () => {
    assert.deepEqual(broken({ tenures: [tenure(0, 10, 1), tenure(9, 20, 2)] }), ONE_HOLDER)
    assert.deepEqual(broken({ tenures: [tenure(0, 30, 1), tenure(2, 3, 2), tenure(9, 20, 3)] }), ONE_HOLDER)
    assert.deepEqual(broken({ tenures: [tenure(0, 10, 2), tenure(10, 20, 2)] }), ONE_HOLDER)
    assert.deepEqual(broken({ tenures: [tenure(0, 10), tenure(9, 20)] }), [
      'each job has one worker at a time',
    ])
  })

  it('expects nothing from a process after it was paused', () => {
    const tenures = [tenure(0, 500, 1, 'paused'), tenure(300, 600, 2)]
    const stalls = (from: number, until: number) => new Map([['paused', [{ from, until }]]])
    assert.deepEqual(broken({ tenures, stalls: stalls(200, 490) }), [])
    assert.deepEqual(broken({ tenures, stalls: stalls(400, 490) }), ONE_HOLDER)
    assert.deepEqual(broken({ tenures, stalls: stalls(-400, -50) }), [])
    assert.deepEqual(broken({ tenures, stalls: stalls(-400, -200) }), ONE_HOLDER)
  })

  it('finds a lease that expired early', () => {
    const tenures = [{ ...tenure(0, 500, 1, 'robbed'), taken: true }]
    const stalls = new Map([['robbed', [{ from: 200, until: 490 }]]])
    assert.deepEqual(broken({ tenures }), ['leases stay alive while they are renewed'])
    assert.deepEqual(broken({ tenures, stalls }), [])
  })

  it('finds a lock that is never acquired', () => {
    const late = { tenures: [tenure(0, 10, 1), tenure(6000, 6001, 2)], end: 6001 }
    assert.deepEqual(broken(late), FAILOVER)
    assert.deepEqual(broken({ end: 6000 }), FAILOVER)
    const slow = { from: 20, until: 1000, token: 2 }
    assert.deepEqual(broken({ ...late, observations: [slow] }), [], 'everything is slow')
    const quiet = [{ from: 0, until: 3000 }]
    assert.deepEqual(broken({ ...late, quiet: [...quiet, { from: 3000, until: 7000 }] }), [])
  })

  it('finds writes that were overwritten, and holders that were refused', () => {
    const registers = new Registers()
    for (const token of [5, 6]) assert.equal(registers.access(LOCK, token, undefined, 0), 0)
    assert.equal(registers.access(LOCK, 5, 1, 15), undefined)
    assert.equal(registers.access(LOCK, 6, 1, 16), 1)
    assert.deepEqual(registers.lostWrites(), [])
    const { refusals } = registers
    assert.deepEqual(broken({ refusals }), [])
    assert.deepEqual(broken({ refusals, tenures: [tenure(0, 20, 5)] }), TOKENS)
    assert.deepEqual(broken({ refusals, tenures: [tenure(0, 10, 5)] }), [])
    registers.access(LOCK, 6, 1, 17)
    assert.deepEqual(broken({ lostWrites: registers.lostWrites() }), TOKENS)
  })

  it('finds stale reports of the leader', () => {
    const led = [tenure(0, 10, 1), tenure(10, 20, 2)].map((each) => ({ ...each, resource: 'election' }))
    const at = (...observed: [number, number][]) =>
      broken({ tenures: led, observations: observed.map(([from, token]) => ({ from, until: from, token })) })
    assert.deepEqual(at([5, 1], [9, 2], [11, 2]), [])
    assert.deepEqual(at([11, 1]), ['leaderOf is up to date'])
    assert.deepEqual(at([5, 2], [9, 1]), ['leaderOf is up to date'])
  })

  it('finds lost jobs', () => {
    const jobs = { put: ['1', '2'], done: new Set(['1', '2']), left: 0 }
    assert.deepEqual(broken({ jobs }), [])
    assert.deepEqual(broken({ jobs: { ...jobs, done: new Set(['1']) } }), ['each job is done'])
    assert.deepEqual(broken({ jobs: { ...jobs, left: 1 } }), ['each job is done'])
  })
})
