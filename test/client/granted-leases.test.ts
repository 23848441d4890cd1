import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'

const PREFIX = `${UNTRACKED_PREFIX}cart/`

describe('a granted lease', () => {
  it('outlives its client, lasts while another renews it, and then takes all its keys', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3)
      calm.advance(5000)
      const [first, second] = [calm.client('first'), calm.client('second')]
      const { id } = calm.waitFor(first.lease({ ttlMs: 3000, autoRenew: false }))
      calm.waitFor(first.putMany({ [`${PREFIX}a`]: '', [`${PREFIX}b`]: '' }, { leaseId: id }))
      calm.waitFor(first.close())
      const renew = () => calm.waitFor(second.leases({ ids: [id], renew: true })).length
      for (let i = 0; i < 3; i++) {
        calm.advance(2000)
        assert.equal(renew(), 1)
      }
      const listed = calm.waitFor(second.leases({ keys: true }))
      assert.deepEqual(
        listed.map((lease) => [lease.id, lease.keys?.length]),
        [[id, 2]],
      )
      calm.advance(4000)
      assert.equal(calm.waitFor(second.count({ prefix: PREFIX })), 0)
      assert.equal(renew(), 0)
      const revoked = calm.waitFor(second.lease({ ttlMs: 60_000, autoRenew: false }))
      calm.waitFor(revoked.revoke())
      assert.deepEqual([revoked.signal.aborted, calm.waitFor(second.leases())], [true, []])
    }))
})
