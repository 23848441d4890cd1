import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { TestCluster } from '../support/cluster.ts'
import { callUnary } from './support/unary.ts'

const MAX_LEASE_ID = `${2n ** 63n - 1n}`

describe('leases in a cluster of three processes', () => {
  it('survive kill -9 of the leader while renewed, and expire soon after renewals stop', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    const leader = await cluster.leader()
    const follower = cluster.nodes.find((node) => node !== leader)!

    // Nothing may depend on a short lease still being there.
    const granted = await callUnary(follower.clientAddress, 'GrantLease', {
      lease: MAX_LEASE_ID,
      ttlMs: 60_000,
    })
    assert.ok('response' in granted, JSON.stringify(granted))
    // A busy machine must be able to renew it in time.
    const ttlMs = 4000
    const lease = await client.lease({ ttlMs })
    const grantedAt = performance.now()
    await client.put('held', 'x', { leaseId: lease.id })
    await client.put('left', 'x', { leaseId: MAX_LEASE_ID })
    assert.equal((await client.get('left'))?.lease, MAX_LEASE_ID)
    const asked = { leases: [MAX_LEASE_ID], keys: true }
    const told = await callUnary(follower.clientAddress, 'LeaseTimeToLive', asked)
    assert.ok('response' in told, JSON.stringify(told))
    const [{ ttlMs: full, keys }] = told.response.leases as [{ ttlMs: number; keys: Buffer[] }]
    assert.deepEqual([full, keys.map(String)], [60_000, ['left']])
    await client.revokeLease(MAX_LEASE_ID)
    const began = performance.now()
    await client.put('brief', 'x', { ttlMs: 1000 })

    const term = await cluster.term()
    await leader.kill()
    await cluster.leader(term)
    await cluster.until('the end of the lease that nobody keeps alive', async () => {
      return (await client.count({ from: '' })) === 1 || undefined
    })
    const lived = performance.now() - began
    assert.ok(lived >= 1000 && lived < 4000, `${lived} ms`)
    await setTimeout(grantedAt + 1.1 * ttlMs - performance.now())
    assert.ok(await client.get('held'))
    assert.equal(lease.signal.aborted, false)

    await lease.revoke()
    assert.equal(await client.get('held'), undefined)
    const late = client.put('late', 'x', { leaseId: lease.id })
    await assert.rejects(late, { code: 'INVALID_ARGUMENT', outcomeUnknown: false })
  })
})
