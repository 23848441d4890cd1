import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { runInNewContext } from 'node:vm'
import { BalsaClient } from '../../src/client/client.ts'
import { InvalidArgumentError } from '../../src/common/errors.ts'
import { FakeCluster, Outcome } from './support.ts'

const MEBIBYTE = 1024 * 1024

describe('arguments', () => {
  const cluster = new FakeCluster()
  const client = cluster.client()
  const many = (count: number, size: number) =>
    Array.from({ length: count }, (_, index) => [`k${index}`, new Uint8Array(size)] as const)

  const wrong: [string, () => Promise<unknown>, RegExp][] = [
    ['an empty key', () => client.put('', 'v'), /key must not be empty/],
    ['a key above 64 KiB', () => client.put('k'.repeat(65_537), 'v'), /65537 bytes, the maximum is 65536/],
    [
      'a key whose UTF-8 is above 64 KiB',
      () => client.put('ü'.repeat(32_769), 'v'),
      /too large: 65538 bytes/,
    ],
    [
      'a key above 4 MiB that is looked for',
      () => client.get('k'.repeat(4 * MEBIBYTE + 1)),
      /the maximum is 4194304/,
    ],
    ['a key that is a number', () => client.get(5 as never), /string or a Uint8Array, not number/],
    [
      'a `force` that is text',
      () => client.changeMembers([{ action: 'remove', id: 'n2' }], { force: 'false' as never }),
      /`force` must be true or false/,
    ],
    ['a key that is null', () => client.delete(null as never), /not null/],
    [
      'a key with half of a surrogate pair',
      () => client.put('k\ud83d', 'v'),
      /^put "k\\ud83d": .* unpaired surrogate/,
    ],
    [
      'a value with half of one',
      () => client.cas('k', { absent: true }, '\ude00'),
      /a value contains an unpaired surrogate/,
    ],
    [
      'an ArrayBuffer',
      () => client.put('k', new ArrayBuffer(1) as never),
      /ArrayBuffer: pass new Uint8Array/,
    ],
    ['a DataView', () => client.get(new DataView(new ArrayBuffer(1)) as never), /a DataView: pass new/],
    [
      'a Uint16Array',
      () => client.put('k', Uint16Array.of(1) as never),
      /a Uint16Array: pass new Uint8Array\(view/,
    ],
    [
      'a value that is an object',
      () => client.put('k', { v: 1 } as never),
      /or \{ json: data \}, not an object/,
    ],
    ['a time that is text', () => client.put('k', 'v', { ttlMs: '5' as never }), /positive integer, not '5'/],
    [
      'an option that there is not',
      () => client.put('k', 'v', { ttl: 5 } as never),
      /unknown option ttl; valid options are/,
    ],
    ['a lease that is a number', () => client.put('k', 'v', { leaseId: 7 } as never), /a lease id, not 7/],
    ['a lease of 64 bits', () => client.put('k', 'v', { leaseId: `${2n ** 63n}` }), /a lease id, not/],
    ['two leases', () => client.put('k', 'v', { leaseId: '7', ttlMs: 5 }), /cannot be combined/],
    ['a lease without time', () => client.lease({ ttlMs: 0 }), /ttlMs must be a positive integer/],
    [
      'an option of reads for a write',
      () => client.delete('k', { revision: 5 } as never),
      /unknown option revision/,
    ],
    [
      'an unknown option of a change of rights',
      () => client.changeAccessControl({ action: 'enable' }, { ttl: 5 } as never),
      /^changeAccessControl: unknown option ttl/,
    ],
    ['options that are none', () => client.get('k', 5 as never), /options must be an object, not number/],
    [
      'a controller as signal',
      () => client.get('k', { signal: new AbortController() as never }),
      /an AbortSignal/,
    ],
    ['a read without keys', () => client.read([]), /^read: at least one key is required/],
    [
      'a value above 1.5 MiB',
      () => client.put('k', new Uint8Array(1.5 * MEBIBYTE + 1)),
      /bytes, the maximum is 1572864/,
    ],
    ['a value that is missing', () => client.put('k', undefined as never), /not undefined/],
    ['a request above 4 MiB', () => client.putMany(many(4, MEBIBYTE)), /bytes, the maximum is 4194304/],
    [
      'keys above 4 MiB',
      () => client.getMany(Array<string>(1024).fill('k'.repeat(4096))),
      /the maximum is 4194304/,
    ],
    [
      'more keys than a request may have',
      () => client.getMany(Array<string>(10_001).fill('k')),
      /10000 keys/,
    ],
    ['more pairs than a request may have', () => client.putMany(many(10_001, 1)), /10000 pairs/],
    [
      'a promise instead of pairs',
      () => client.putMany(Promise.resolve([]) as never),
      /^putMany: expected an array/,
    ],
    ['something else than pairs', () => client.putMany([['k']] as never), /expected \[key, value\] pairs/],
    [
      'the same key twice, however it is written',
      () =>
        client.putMany([
          ['k', '1'],
          [Buffer.from('k'), '2'],
        ]),
      /duplicate key "k"/,
    ],
    ['keys that are no array', () => client.getMany('k' as never), /array/],
    ['no condition', () => client.cas('k', {} as never, 'v'), /exactly one condition/],
    ['an unknown option of a lock', () => client.lock('a', { ttl: 5 } as never), /unknown option ttl/],
    ['an unknown option of an election', () => client.elect('a', { ttl: 5 } as never), /unknown option ttl/],
    ['two conditions', () => client.cas('k', { value: 'v', absent: true } as never, 'w'), /exactly one/],
    ['a condition that is no object', () => client.cas('k', undefined as never, 'v'), /expected a condition/],
    ['absent: false', () => client.cas('k', { absent: false as never }, 'v'), /absent must be true/],
    ['modRevision 0', () => client.cas('k', { modRevision: 0 }, 'v'), /positive integer, not 0/],
    ['modRevision above 2^53 - 1', () => client.cas('k', { modRevision: 2 ** 53 }, 'v'), /positive integer/],
    ['a time-out of 0', () => client.get('k', { timeoutMs: 0 }), /must be a positive number/],
    ['a time-out of NaN', () => client.put('k', 'v', { timeoutMs: NaN }), /not NaN/],
    ['an infinite time-out', () => client.put('k', 'v', { timeoutMs: Infinity }), /at most 2147483647/],
    ['a time-out in words', () => client.status({ timeoutMs: '5s' as never }), /not '5s'/],
    ['another consistency', () => client.get('k', { consistency: 'best' as never }), /not best/],
  ]
  for (const [what, call, message] of wrong) {
    it(`refuses ${what} before anything is sent`, async () => {
      await assert.rejects(call, (error) => {
        assert.ok(error instanceof InvalidArgumentError)
        assert.equal(error.outcomeUnknown, false)
        assert.match(error.message, message)
        return true
      })
      assert.deepEqual(cluster.dials, [])
    })
  }

  it('rejects unknown settings', () => {
    const endpoints = ['a:1']
    assert.throws(() => new BalsaClient(undefined as never), /endpoints must be a non-empty array/)
    assert.throws(() => new BalsaClient({ endpoints, timeout: 5 } as never), /unknown option timeout/)
    assert.throws(
      () => new BalsaClient({ endpoints, limits: { maxKeybytes: 5 } } as never),
      /unknown option maxKeyb/,
    )
  })

  it('accepts bytes from another realm, undefined options, and read options on writes', async () => {
    const cluster = new FakeCluster()
    const bytes = runInNewContext('Uint8Array.of(1, 2)') as Uint8Array
    assert.ok(!(bytes instanceof Uint8Array))
    const put = new Outcome(
      cluster.client().put(bytes, bytes, { signal: undefined, consistency: 'stale' } as object),
    )
    await cluster.clock.advance(50)
    assert.deepEqual(put.value, { revision: 1 })
    const [command] = cluster.n1.commands
    assert.ok(command?.operation.type === 'put')
    assert.deepEqual([...command.operation.key, ...command.operation.value], [1, 2, 1, 2])
  })

  it('enforces its configured limits when the nodes have different ones', async () => {
    const cluster = new FakeCluster()
    const limits = { maxKeyBytes: 2, maxValueBytes: 2 * MEBIBYTE }
    const client = cluster.client({ limits })
    await assert.rejects(client.put('key', 'v'), /3 bytes, the maximum is 2/)
    const put = new Outcome<unknown>(client.put('k', new Uint8Array(2 * MEBIBYTE)))
    await cluster.clock.advance(50)
    assert.ok(put.value, put.error?.message)
    for (const maxKeyBytes of [0, 1.5, NaN, '5' as never]) {
      assert.throws(() => cluster.client({ limits: { maxKeyBytes } }), /maxKeyBytes must be an integer/)
    }
  })

  it('applies the request size limit to every kind of request, even if single values may be larger', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ limits: { maxValueBytes: 8 * MEBIBYTE } })
    const half = new Uint8Array(2 * MEBIBYTE)
    for (const call of [
      client.put('k', new Uint8Array(4 * MEBIBYTE)),
      client.cas('k', { value: half }, half),
      client.putMany([
        ['a', half],
        ['b', half],
      ]),
    ]) {
      await assert.rejects(call, /about 4194[34]\d\d bytes, the maximum is 4194304; split it/)
    }
    assert.deepEqual(cluster.dials, [])
  })

  it("rejects limits above a node's maximum, which would break the connection", () => {
    const cluster = new FakeCluster()
    const most = 13 * MEBIBYTE
    for (const name of ['maxKeyBytes', 'maxValueBytes', 'maxRequestBytes']) {
      cluster.client({ limits: { [name]: most } })
      assert.throws(
        () => cluster.client({ limits: { [name]: most + 1 } }),
        /from 1 to 13631488 \(bytes\), not 13631489/,
      )
    }
  })

  it('accepts input just within the limits', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    const calls = [
      new Outcome<unknown>(client.put('k'.repeat(4096), new Uint8Array(MEBIBYTE))),
      new Outcome<unknown>(client.putMany(many(3, MEBIBYTE))),
      new Outcome<unknown>(client.putMany(many(10_000, 1))),
      new Outcome<unknown>(client.getMany(many(10_000, 1).map(([key]) => key))),
      new Outcome<unknown>(client.put('k', '')),
    ]
    await cluster.clock.advance(50)
    for (const call of calls) assert.ok(call.value, call.error?.message)
  })

  it('rejects invalid endpoints', () => {
    for (const endpoints of [
      [],
      ['host'],
      ['host:0'],
      ['host:65536'],
      ['ftp://host:1'],
      ['a b:1'],
      [':1'],
      [7],
    ]) {
      assert.throws(() => new BalsaClient({ endpoints: endpoints as string[] }), InvalidArgumentError)
    }
    assert.throws(() => new BalsaClient({ endpoints: 'a:1' as never }), /array/)
    assert.throws(() => new BalsaClient({ endpoints: ['a:1'], timeoutMs: -1 }), InvalidArgumentError)
  })

  it('accepts hostnames, IPv4 and IPv6 addresses as endpoints', () => {
    new BalsaClient({ endpoints: ['localhost:7001', '127.0.0.1:1', '[::1]:65535', 'a-b.example:80'] })
  })
})
