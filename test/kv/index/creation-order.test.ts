import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EtcdQueue } from '../../../src/api/etcd/coordination/queue.ts'
import { BlockingCaller } from '../../../src/api/queue/blocking-caller.ts'
import { guardsOf } from '../../requests/support/router.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import { KeySpace } from '../../../src/kv/key-space.ts'
import { findNeighbors, type QueueQuery } from '../../../src/coordination/lock-queue.ts'
import { type RangeQuery, WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import { encodedRead, type ReadRequest } from '../../../src/wire/keys/reads.ts'
import { rangeResponse } from '../../../src/wire/unary/reads.ts'
import { bytes, put, Replica, succeeded } from '../support.ts'

const QUEUE: RangeQuery = { ...WHOLE_RANGE, from: bytes('q/'), to: bytes('q0') }

function encoded({ machine }: Replica, query: RangeQuery): Buffer {
  const found = machine.readRange(query, 0, 1 << 22).advance(Infinity)
  assert.ok(found !== undefined && !('code' in found))
  return Buffer.from(rangeResponse.encode(found))
}

function join(replica: Replica, number: number) {
  const lease = BigInt((number * 2654435761) % 2 ** 32)
  const key = bytes(`q/${lease.toString(16)}`)
  replica.run({ type: 'grantLease', lease, ttlMs: 1000 })
  return { key, lease, revision: succeeded(replica.run({ type: 'put', key, value: key, lease })).revision }
}

/** Counts the keys that range reads visit. */
async function visitsOf(work: () => Promise<void>): Promise<number> {
  const original = Object.getOwnPropertyDescriptor(KeySpace.prototype, 'revision')!
  let visits = 0
  KeySpace.prototype.revision = function (cell) {
    visits++
    return (original.value as KeySpace['revision']).call(this, cell)
  }
  try {
    await work()
  } finally {
    Object.defineProperty(KeySpace.prototype, 'revision', original)
  }
  return visits
}

describe('a long queue', () => {
  const WAITERS = 400

  it('costs a few keys per waiter of a Balsa lock', async () => {
    const replica = await Replica.create()
    const read = (query: QueueQuery) => {
      const { entries, revision } = rangeResponse.decode(encoded(replica, { ...QUEUE, ...query }))
      return Promise.resolve({ entries: entries.filter((entry) => entry !== undefined), revision })
    }
    const before = async (token: number) =>
      (await findNeighbors(token, read, () => true)).ahead[0]?.createRevision
    const places: ReturnType<typeof join>[] = []
    const visits = await visitsOf(async () => {
      for (let i = 1; i <= WAITERS; i++) {
        places.push(join(replica, i))
        assert.equal(await before(places.at(-1)!.revision), places.at(-2)?.revision)
      }
      for (const { key, revision } of places) {
        assert.equal(await before(revision), undefined)
        replica.run({ type: 'delete', key })
      }
    })
    assert.ok(visits < 25 * WAITERS, `${visits} keys`)
  })

  it('costs a few keys per reader, and shows each the nearest writer', async () => {
    const replica = await Replica.create()
    let sent = 0
    const read = (query: QueueQuery) => {
      const { entries, revision } = rangeResponse.decode(encoded(replica, { ...QUEUE, ...query }))
      sent += entries.length
      return Promise.resolve({ entries: entries.filter((entry) => entry !== undefined), revision })
    }
    const writerBefore = async (token: number) =>
      (await findNeighbors(token, read, () => true, { permits: 1, mode: 'shared' })).ahead[0]?.createRevision
    const set = (i: number, value: string) =>
      succeeded(replica.run({ type: 'put', key: bytes(`q/${(i * 7919) % 1000}`), value: bytes(value) }))
        .revision
    const writers = new Map([
      [50, ''],
      [200, 'twelve bytes'],
    ])
    const tokens: number[] = []
    let nearest: number | undefined
    const visits = await visitsOf(async () => {
      for (let i = 0; i < WAITERS; i++) {
        tokens.push(set(i, writers.get(i) ?? 'balsa:shared'))
        if (writers.has(i)) nearest = tokens[i]
        else assert.equal(await writerBefore(tokens[i]!), nearest)
      }
    })
    assert.ok(sent < 4 * WAITERS && visits < 10 * WAITERS, `${sent} keys sent, ${visits} visited`)
    set(300, 'no reader now')
    assert.equal(await writerBefore(tokens.at(-1)!), tokens[300])
    replica.run({ type: 'delete', key: bytes(`q/${(300 * 7919) % 1000}`) })
    assert.equal(await writerBefore(tokens.at(-1)!), tokens[200])
  })

  it("costs a few keys per handover in etcd's services, with an observer", async () => {
    const replica = await Replica.create()
    const read = ({ range, keys }: ReadRequest) => {
      const entries = keys.map((key) => replica.machine.get(key))
      return Promise.resolve(range === undefined ? { entries } : encodedRead(encoded(replica, range)))
    }
    const queue = new EtcdQueue({ isCurrent: true, store: { read } } as unknown as EtcdNode, bytes('q'))
    const caller = new BlockingCaller({}, guardsOf())
    const places = Array.from({ length: WAITERS }, (_, i) => {
      if (i % 100 === 0) for (let other = 0; other < 100; other++) replica.put('other', '')
      return join(replica, i + 1)
    })
    const visits = await visitsOf(async () => {
      let previous: number | undefined
      for (const place of places) {
        const waiter = { ...place, token: place.revision, seenAt: place.revision, isNew: true }
        assert.equal(await queue.wait(waiter, caller), replica.machine.revision)
        previous = (await queue.head(caller, previous)).entry?.createRevision
        assert.equal(previous, place.revision)
        replica.run({ type: 'delete', key: place.key })
      }
      assert.equal((await queue.head(caller, previous)).entry, undefined)
    })
    assert.ok(visits < 25 * WAITERS, `${visits} keys`)
  })

  it('matches a scan while its keys change', async () => {
    const replica = await Replica.create()
    let seed = 1
    const below = (limit: number): number => (seed = (seed * 48271) % 0x7fffffff) % limit
    for (let step = 0; step < 900; step++) {
      const key = `${['p/', 'q/', 'q/', 'q/a/', 'q0'][below(5)]}${below(150)}`
      replica.run(below(4) === 0 ? { type: 'delete', key: bytes(key) } : put(key, `${step}`))
      if (step % 3 > 0) continue
      const { revision } = replica.machine
      const query = {
        ...QUEUE,
        minCreateRevision: below(2) * below(revision),
        maxCreateRevision: below(revision + 5),
        limit: below(2) * 8,
        reverse: below(2) === 0,
      }
      // The same keys, but not as a prefix.
      assert.deepEqual(encoded(replica, query), encoded(replica, { ...query, from: bytes('q') }))
    }
  })
})
