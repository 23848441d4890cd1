import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { formatTimeLeft } from '../../../src/cli/input/values.ts'
import { PermissionDeniedError, UnavailableError } from '../../../src/common/errors.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'
import { entry, fakeWorld } from '../support/fake-context.ts'

const HOUR_MS = 3_600_000

const entriesIn = (text: string) =>
  (JSON.parse(text) as { entries: { key: string; lease?: string; ttlMs?: number; leftMs?: number }[] })
    .entries

describe('leases on the command line', () => {
  let cluster: LiveCluster
  let id: string
  const run = (...args: string[]) =>
    balsa('--endpoints', cluster.addresses.join(), '--timeout', '1m', ...args)

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'lease')
    await cluster.client.put('day', '1', { ttlMs: 24 * HOUR_MS })
    id = (await cluster.client.lease({ ttlMs: HOUR_MS })).id
    await cluster.client.put('a/held', '2', { leaseId: id })
    await cluster.client.put('a/plain', '3')
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('are shown by get, with the time left', async () => {
    for (const keys of [
      ['a/held', 'a/plain'],
      ['--prefix', 'a/'],
    ]) {
      const [held, plain] = entriesIn((await run('get', '--json', ...keys)).text)
      assert.deepEqual([held!.lease, held!.ttlMs, 'lease' in plain!], [id, HOUR_MS, false])
      assert.ok(held!.leftMs! > 0 && held!.leftMs! <= HOUR_MS)
      assert.match(
        (await run('get', '--long', ...keys)).text,
        /^a\/held\t2\trevision \d+, version 1, lease \d+, \w+ of 1h left, created .*\na\/plain\t3\trevision \d+, version 1, created .*\n$/,
      )
    }
  })

  it('are shown for a range that spans several batches', async () => {
    await using lease = await cluster.client.lease({ ttlMs: HOUR_MS })
    const keys = Array.from({ length: 1001 }, (_, i) => `many/${1000 + i}`)
    await cluster.client.putMany(
      keys.map((key) => [key, '']),
      { leaseId: lease.id },
    )
    const entries = entriesIn((await run('get', '--json', '--prefix', 'many/')).text)
    assert.deepEqual(
      entries.map(({ key, ttlMs }) => [key, ttlMs]),
      keys.map((key) => [key, HOUR_MS]),
    )
  })

  it('do not make a read depend on the leader', async () => {
    const read = () =>
      Promise.resolve({ revision: 1, entries: [Object.assign(entry('k', 'v'), { lease: '7' })] })
    const leases = () => Promise.reject(new UnavailableError('no leader'))
    for (const consistency of ['stale', 'linearizable']) {
      const world = fakeWorld({ methods: { read, leases } })
      assert.equal(await world.run('get', 'k', '--json', '--consistency', consistency), 0)
      assert.match(world.stdout.text, /"lease":"7","ttlMs":null,"leftMs":null/)
      assert.equal(
        world.calls.some(([method]) => method === 'leases'),
        consistency !== 'stale',
      )
    }
  })

  it('are listed in order of expiry, and shown with their keys', async () => {
    assert.match((await run('lease', 'ls')).text, /^\d+\t\w+ of 1h left\n\d+\t\w+ of 1d left\n$/)
    const { text } = await run('lease', 'show', `0x${BigInt(id).toString(16)}`)
    assert.match(text, new RegExp(`^lease ${id}, \\w+ of 1h left, 1 key\na/held\n$`))
    assert.match(
      (await run('lease', 'show', id, '--json')).text,
      /"keys":\[{"key":"a\/held","encoding":"utf8"}]/,
    )
  })

  it('are revoked with their keys', async () => {
    const lease = await cluster.client.lease({ ttlMs: HOUR_MS })
    const { revision } = await cluster.client.put('gone', 'soon', { leaseId: lease.id })
    assert.equal((await run('lease', 'revoke', lease.id)).text, `revoked (revision ${revision + 1})\n`)
    assert.equal(await cluster.client.get('gone'), undefined)
    assert.match(
      (await run('get', 'gone', '--long', '--revision', `${revision}`)).text,
      /lease \d+, expired, created /,
    )
    for (const verb of ['show', 'revoke']) assert.equal((await run('lease', verb, lease.id)).exitCode, 1)
  })

  it('list the keys that a revocation deletes', async () => {
    const revoke = async (count: number, ...flags: string[]) => {
      const { id } = await cluster.client.lease({ ttlMs: HOUR_MS })
      const pairs = Array.from({ length: count }, (_, i) => [`k${10 + i}`, ''] as const)
      await cluster.client.putMany(pairs, { leaseId: id })
      return run('lease', 'revoke', id, ...flags)
    }
    assert.equal((await revoke(2)).errors, 'balsa: deleted 2 keys: k10, k11\n')
    assert.match((await revoke(22)).errors, /k29 and 2 more\n$/)
    assert.match((await revoke(1, '--json')).text, /"keys":\[{"key":"k10","encoding":"utf8"}]/)
  })

  it('can be revoked by a user who cannot read their keys', async () => {
    const leases = () => Promise.reject(new PermissionDeniedError('no'))
    const revokeLease = () => Promise.resolve({ revoked: true, revision: 2 })
    assert.equal(await fakeWorld({ methods: { leases, revokeLease } }).run('lease', 'revoke', '133'), 0)
  })

  it('are not mistaken for the lease of a lock key', async () => {
    const lock = { id: `${0x133}`, ttlMs: 1, leftMs: 1, keys: [Buffer.from('nightly/133')] }
    const world = fakeWorld({
      methods: { leases: (options) => Promise.resolve(options?.ids?.[0] === lock.id ? [lock] : []) },
    })
    assert.equal(await world.run('lease', 'revoke', '133'), 2)
    assert.match(world.stderr.text, /use 0x133 for the lease of the lock key nightly\/133, or 0x85/)
    for (const word of ['1f3', 'nightly/1f3', '133'])
      assert.match((await run('lease', 'revoke', word)).errors, /use 0x1[f3]3/)
  })

  it('require a valid ID', async () => {
    for (const word of ['', '0', '1.5', 'abc', `${2n ** 63n}`])
      assert.equal((await run('lease', 'revoke', word)).exitCode, 2)
    await assert.rejects(cluster.client.leases({ ids: ['x'] }), { code: 'INVALID_ARGUMENT' })
    assert.deepEqual(await cluster.client.leases({ ids: [] }), [])
  })

  it('have their time rounded down to two units', () => {
    assert.equal(formatTimeLeft({ leftMs: 999, ttlMs: 1500 }), '999ms of 1.5s left')
    assert.equal(formatTimeLeft({ leftMs: HOUR_MS - 1, ttlMs: 49.5 * HOUR_MS }), '59m59s of 2d1h left')
  })
})
