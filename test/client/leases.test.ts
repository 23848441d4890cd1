import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaError, OutcomeUnknownError } from '../../src/common/errors.ts'
import type { LeaseQuery } from '../../src/wire/keys/leases.ts'
import { SkewedClock } from '../support/manual-clock.ts'
import { type FakeNode, Outcome, result, warmCluster } from './support.ts'

const TTL = 9000

/** Makes a node grant leases and renew those not in `ended`. Returns the renewals received, with their times. */
function serveLeases(node: FakeNode, ended = new Set<bigint>()): { at: number; leases: readonly bigint[] }[] {
  const renewals: { at: number; leases: readonly bigint[] }[] = []
  let last = 2n ** 60n
  node.handler = (request) => {
    const { body } = request
    if (body.type === 'read' && body.leases !== undefined) {
      const { leases, renew } = body.leases satisfies LeaseQuery
      assert.ok(renew)
      renewals.push({ at: node.clock.now(), leases })
      const found = leases.map((id) => ({ ttlMs: ended.has(id) ? 0 : TTL, leftMs: TTL, keys: [] }))
      return { type: 'read', revision: 1, entries: [], rest: { more: false, count: 0, leases: found } }
    }
    const answer = node.serve(request)
    const operation = node.commands.at(-1)?.operation
    if (answer.type !== 'result' || operation?.type !== 'grantLease') return answer
    return result({ ...answer.result, lease: ++last })
  }
  return renewals
}

async function leaseFor(warm: Awaited<ReturnType<typeof warmCluster>>, ttlMs = TTL) {
  const lease = new Outcome(warm.client.lease({ ttlMs }))
  await warm.clock.advance(10)
  assert.ok(lease.value, lease.error?.message)
  return lease.value
}

/** The leases that a node was asked to revoke. */
function revokedAt(node: FakeNode): string[] {
  return node.commands.flatMap(({ operation }) =>
    operation.type === 'revokeLease' ? [`${operation.lease}`] : [],
  )
}

function codeOf(signal: AbortSignal): string | undefined {
  return signal.aborted ? (signal.reason as BalsaError).code : undefined
}

describe('a lease', () => {
  it('is renewed after a third of its TTL, in one request with all others that are due', async () => {
    const warm = await warmCluster()
    const renewals = serveLeases(warm.n1)
    const [one, other] = [await leaseFor(warm), await leaseFor(warm)]
    assert.deepEqual([one.id, one.ttlMs], [`${2n ** 60n + 1n}`, TTL])
    await warm.clock.advance(4 * TTL)
    assert.ok(renewals.length >= 11 && renewals.length <= 13, `${renewals.length} renewals`)
    for (const { leases } of renewals) assert.deepEqual(leases.map(String), [one.id, other.id])
    assert.equal(one.signal.aborted || other.signal.aborted, false)
  })

  it('counts as lost before its TTL elapses, measured from when the last renewal was sent', async () => {
    const warm = await warmCluster()
    const renewals = serveLeases(warm.n1)
    const lease = await leaseFor(warm)
    await warm.clock.advance(TTL)
    const sentAt = renewals.at(-1)!.at - 1
    for (const node of warm.cluster.members) node.silent = true
    await warm.clock.advance(sentAt + 0.85 * TTL - warm.clock.now())
    assert.equal(codeOf(lease.signal), undefined)
    await warm.clock.advance(0.1 * TTL)
    assert.equal(codeOf(lease.signal), 'TIMEOUT')
  })

  it('survives a leader change shorter than its TTL', async () => {
    const warm = await warmCluster()
    serveLeases(warm.n1)
    const renewals = serveLeases(warm.n2)
    const lease = await leaseFor(warm)
    warm.n1.kill()
    warm.cluster.elect(undefined, 2)
    await warm.clock.advance(0.5 * TTL)
    warm.cluster.elect(warm.n2, 3)
    await warm.clock.advance(3 * TTL)
    assert.equal(codeOf(lease.signal), undefined)
    assert.ok(renewals.length > 5)
  })

  it('ends when the nodes report it expired, when it is revoked, and when the client is closed', async () => {
    const warm = await warmCluster()
    const ended = new Set<bigint>()
    const renewals = serveLeases(warm.n1, ended)
    const [one, other, last] = [await leaseFor(warm), await leaseFor(warm), await leaseFor(warm)]
    ended.add(BigInt(one.id))
    await warm.clock.advance(TTL / 2)
    assert.deepEqual([codeOf(one.signal), codeOf(other.signal)], ['ABORTED', undefined])
    const revoked = [new Outcome(other.revoke()), new Outcome(other[Symbol.asyncDispose]())]
    assert.equal(codeOf(other.signal), 'ABORTED')
    await warm.clock.advance(10)
    assert.ok(revoked.every(({ settled, error }) => settled && error === undefined))
    assert.deepEqual(revokedAt(warm.n1), [other.id])
    void warm.client.close()
    assert.equal(codeOf(last.signal), 'ABORTED')
    const { length } = renewals
    await warm.clock.advance(2 * TTL)
    assert.equal(renewals.length, length)
  })

  it('is revoked when the client is closed, once, before the session ends', async () => {
    const warm = await warmCluster()
    serveLeases(warm.n1)
    const [one, other] = [await leaseFor(warm), await leaseFor(warm)]
    const released = new Outcome(one.revoke())
    const closed = new Outcome(warm.client.close())
    const late = new Outcome(other.revoke())
    await warm.clock.advance(10)
    assert.deepEqual(revokedAt(warm.n1), [one.id, other.id])
    assert.ok([released, closed, late].every(({ settled, error }) => settled && error === undefined))
    assert.equal(warm.cluster.store.sessions.size, 0)
    assert.equal(warm.clock.timerCount, 0)
  })

  it('is revoked on the next leader, if one appears within half a second', async () => {
    const warm = await warmCluster()
    for (const node of warm.cluster.members) serveLeases(node)
    const lease = await leaseFor(warm)
    warm.n1.kill()
    warm.cluster.elect(undefined, 2)
    const closed = new Outcome(warm.client.close())
    await warm.clock.advance(100)
    warm.cluster.elect(warm.n2, 3)
    await warm.clock.advance(350)
    assert.deepEqual(revokedAt(warm.n2), [lease.id])
    assert.ok(closed.settled)
  })

  it('delays closing the client by at most half a second', async () => {
    const warm = await warmCluster()
    serveLeases(warm.n1)
    await leaseFor(warm)
    for (const node of warm.cluster.members) node.silent = true
    const closed = new Outcome(warm.client.close())
    await warm.clock.advance(499)
    assert.equal(closed.settled, false)
    await warm.clock.advance(2)
    assert.ok(closed.settled)
    assert.equal(warm.clock.timerCount, 0)
  })

  it('is revoked when the cluster is back, even if the revoke call failed', async () => {
    const warm = await warmCluster()
    serveLeases(warm.n1)
    const lease = await leaseFor(warm)
    for (const node of warm.cluster.members) node.silent = true
    const revoked = new Outcome(lease.revoke())
    await warm.clock.advance(5010)
    assert.ok(revoked.error instanceof OutcomeUnknownError)
    for (const node of warm.cluster.members) {
      node.frames.length = 0
      node.silent = false
    }
    await warm.clock.advance(5 * TTL)
    // Another node may forward it to the leader.
    assert.deepEqual(warm.cluster.members.flatMap(revokedAt), [lease.id])
  })

  it('can be attached to every kind of put', async () => {
    const { client, clock, n1 } = await warmCluster()
    void client.put('a', 'x', { leaseId: '7' })
    void client.put('a', 'x', { ttlMs: 30_000 })
    void client.putMany([['a', 'x']], { leaseId: '8' })
    void client.cas('a', { absent: true }, 'x', { leaseId: '9' })
    void client.transaction({ then: [{ put: 'a', value: 'x', leaseId: '10' }] }).catch(() => undefined)
    await clock.advance(10)
    const leases = n1.commands.map(({ operation }) => {
      if (operation.type === 'putMany') return operation.puts[0]!.lease
      if (operation.type === 'transaction') return (operation.then[0] as { lease: bigint }).lease
      return operation.type === 'put'
        ? (operation.lease ?? operation.ttlMs)
        : operation.type === 'cas' && operation.lease
    })
    assert.deepEqual(leases, [7n, 30_000, 8n, 9n, 10n])
  })
})

describe('a lock', () => {
  it('is released immediately even if the cluster is unreachable, and leaves the queue when it is back', async () => {
    const warm = await warmCluster()
    serveLeases(warm.n1)
    const giveUp = new AbortController()
    const lock = new Outcome(warm.client.lock('name', { signal: giveUp.signal }))
    for (const node of warm.cluster.members) node.silent = true
    await warm.clock.advance(1000)
    assert.equal(lock.settled, false)
    giveUp.abort()
    await warm.clock.advance(1)
    assert.ok(lock.error instanceof BalsaError)
    for (const node of warm.cluster.members) node.silent = false
    warm.n1.breakStreams()
    await warm.clock.advance(500)
    assert.equal(revokedAt(warm.n1).length, 1)
  })
})

describe('a lease whose wall clock jumps', () => {
  async function holdLease(ttlMs: number) {
    const clock = new SkewedClock()
    const warm = await warmCluster(5000, clock)
    const ended = new Set<bigint>()
    const renewals = serveLeases(warm.n1, ended)
    return { ...warm, clock, ended, renewals, lease: await leaseFor(warm, ttlMs) }
  }

  for (const ttlMs of [TTL, 3_600_000]) {
    it(`ends within a second if its ${ttlMs} ms have expired`, async () => {
      const { clock, ended, lease } = await holdLease(ttlMs)
      ended.add(BigInt(lease.id))
      clock.skewMs += ttlMs
      await clock.advance(1000)
      assert.equal(codeOf(lease.signal), 'ABORTED')
    })

    it(`ends within three seconds if nobody responds after its ${ttlMs} ms`, async () => {
      const { clock, cluster, lease } = await holdLease(ttlMs)
      for (const node of cluster.members) node.silent = true
      clock.skewMs += ttlMs
      await clock.advance(3000)
      assert.equal((lease.signal.reason as BalsaError).diagnosis, 'PROCESS_PAUSED')
    })
  }

  it('has only the rest of its TTL after a shorter suspension', async () => {
    const { clock, cluster, lease } = await holdLease(60_000)
    for (const node of cluster.members) node.silent = true
    clock.skewMs += 40_000
    await clock.advance(13_000)
    assert.equal(codeOf(lease.signal), undefined)
    await clock.advance(2000)
    assert.equal(codeOf(lease.signal), 'TIMEOUT')
  })

  it('survives steps in both directions, with one renewal for each step forward', async () => {
    const { clock, lease, renewals } = await holdLease(3_600_000)
    for (const days of [1, 1, 365, -1000]) {
      clock.skewMs += days * 86_400_000
      await clock.advance(5000)
    }
    assert.deepEqual([codeOf(lease.signal), renewals.length], [undefined, 3])
  })

  it('survives a step if the event loop is blocked before the response is read', async () => {
    const { clock, lease } = await holdLease(60_000)
    clock.skewMs += 3_600_000
    clock.pass(500)
    clock.pass(5000)
    await clock.advance(5000)
    assert.equal(codeOf(lease.signal), undefined)
  })
})
