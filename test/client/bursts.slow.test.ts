import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'
import type { BalsaClient } from '../../src/index.ts'
import { toAccessChange } from '../../src/wire/access/access-control.ts'
import { startCluster } from '../support/calm-cluster.ts'
import { Outcome } from '../support/manual-clock.ts'
import { type Scenario, SCENARIOS } from '../support/round-trips.ts'
import { DAY_MS } from '../../src/common/units.ts'

/** Makes concurrent calls on separate keys under a rate limit, and returns their errors. */
function burst({ prepare, call }: Scenario, count: number, requestsPerSecond: number): string[] {
  const calm = startCluster(1)
  const root = calm.client('app')
  const clients = Array.from({ length: count }, (_, i) => root.namespace(`${UNTRACKED_PREFIX}${i}/`))
  if (prepare) calm.waitFor(Promise.all(clients.map(prepare)))
  const rateLimit = { subject: '*', requestsPerSecond, bytesPerSecond: 0, mode: 'enforce' } as const
  calm.world.changeAccessControl(toAccessChange({ action: 'setRateLimit', rateLimit }))
  calm.advance(500)
  const outcomes = clients.map((client) => new Outcome(call(client)))
  // No call needs as many as 15 requests.
  for (
    let sent = 0;
    sent < 15 * count && !outcomes.every(({ settled }) => settled);
    sent += requestsPerSecond
  )
    calm.advance(1000)
  return outcomes.flatMap(({ settled, error }) => (settled ? (error?.message ?? []) : 'still waiting'))
}

const WITHOUT_TIMEOUT = Object.keys(SCENARIOS).filter((name) =>
  /^(lock|runOnce|elect|lead |mirror)/.test(name),
)
const WITH_TIMEOUT = [
  'update',
  'updateMany',
  'deleteInBatches',
  'touch',
  'jobs',
  'forgetJob',
  'leaderOf',
  'watchLeader',
  'changes',
  'get at a time',
  'get with times',
]

describe('a burst under a rate limit', () => {
  for (const name of WITHOUT_TIMEOUT)
    it(`succeeds, even if each step takes longer than a timeout or a TTL: ${name}`, () =>
      outsidePromises(() => assert.deepEqual(burst(SCENARIOS[name]!, 30, 3), [])))

  for (const name of WITH_TIMEOUT)
    it(`succeeds if as many single requests would: ${name}`, () =>
      outsidePromises(() => assert.deepEqual(burst(SCENARIOS[name]!, 40, 10), [])))

  for (const name of ['runOnce', 'lock with a task'])
    it(`succeeds if all calls wait for the same lock: ${name}`, () =>
      outsidePromises(() => {
        let shared: BalsaClient | undefined
        assert.deepEqual(burst({ call: (client) => SCENARIOS[name]!.call((shared ??= client)) }, 30, 5), [])
      }))

  it('runs 200 jobs at 50 requests per second', () =>
    outsidePromises(() => assert.deepEqual(burst(SCENARIOS['runOnce']!, 200, 50), [])))

  it('keeps to a timeout that the caller has set', () =>
    outsidePromises(() => {
      const errors = burst(
        { call: (client) => client.runOnce('a', () => {}, { rememberMs: DAY_MS, timeoutMs: 1000 }) },
        20,
        5,
      )
      assert.ok(errors.length > 10)
      for (const message of errors) assert.match(message, /timed out after 1000 ms/)
    }))
})
