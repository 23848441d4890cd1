import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CompactedError, InvalidArgumentError } from '../../src/common/errors.ts'
import type { Watch } from '../../src/client/watches/watch.ts'
import { type WatchEvent, watchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { type FakeCluster, Outcome, warmCluster } from './support.ts'

function put(key: string, revision: number): WatchEvent {
  const numbers = { createRevision: revision, modRevision: revision, version: 1, lease: 0n }
  return { entry: { key: Buffer.from(key), value: Buffer.from('v'), ...numbers }, previous: undefined }
}

/** Sends events on the newest watch stream. */
function sendEvents(cluster: FakeCluster, revision: number, ...events: WatchEvent[]): void {
  cluster.watches.at(-1)!.listener.message(watchResponse.encode({ revision, events, error: undefined }))
}

/** The start revision requested by the newest stream. */
function requestedRevision(cluster: FakeCluster): number {
  return watchRequest.decode(cluster.watches.at(-1)!.sent[0]!).revision
}

/** Collects what a watch delivers, such as `2 a`. */
function gather(watch: Watch): { readonly got: string[]; readonly end: Outcome<void> } {
  const got: string[] = []
  const end = new Outcome(
    (async () => {
      for await (const { revision, key } of watch) got.push(`${revision} ${Buffer.from(key).toString()}`)
    })(),
  )
  return { got, end }
}

describe('a client watch', () => {
  it('starts after the latest revision, and resumes on another node after the last complete revision', async () => {
    const { cluster, clock, client } = await warmCluster()
    const watch = client.watch({ prefix: 'k' })
    const { got, end } = gather(watch)
    const begun = new Outcome(watch.begun)
    await clock.settle()
    assert.equal(begun.settled, false)
    await clock.advance(20)
    assert.ok(begun.settled)
    const first = requestedRevision(cluster)
    assert.ok(first > 1, 'the latest is known by now')
    assert.equal(watch.connected, false)
    sendEvents(cluster, first, put('k1', first))
    sendEvents(cluster, first, put('k2', first + 1))
    await clock.advance(1)
    assert.equal(watch.connected, true)
    assert.deepEqual(got, [`${first} k1`], 'more of the next revision may follow')
    assert.equal(watch.revision, first)

    cluster.watches.at(-1)!.listener.closed({ code: 14, details: 'gone' })
    assert.equal(watch.connected, false)
    await clock.advance(1000)
    assert.equal(cluster.watches.length, 2)
    assert.notEqual(cluster.watches[1]!.endpoint, cluster.watches[0]!.endpoint)
    assert.equal(requestedRevision(cluster), first + 1)
    sendEvents(cluster, first + 2, put('k2', first + 1), put('k3', first + 1))
    await clock.advance(1)
    assert.deepEqual(got, [`${first} k1`, `${first + 1} k2`, `${first + 1} k3`])
    assert.equal(watch.revision, first + 2)
    watch.close()
    await clock.advance(1)
    assert.ok(end.settled && end.error === undefined)
    assert.equal(cluster.watches[1]!.isOpen, false)
  })

  it('leaves an unresponsive node', async () => {
    const { cluster, clock, client } = await warmCluster()
    const watch = client.watch({ key: 'k' }, { fromRevision: 7, timeoutMs: 5000 })
    await clock.advance(10)
    sendEvents(cluster, 9)
    await clock.advance(4900)
    assert.equal(cluster.watches.length, 1)
    await clock.advance(1000)
    assert.equal(cluster.watches.length, 2)
    assert.equal(cluster.watches[0]!.isOpen, false)
    assert.equal(requestedRevision(cluster), 10)
    watch.close()
  })

  it('shares a stream with other watches of the same keys from now on', async () => {
    const { cluster, clock, client } = await warmCluster()
    const first = gather(client.watch({ prefix: 'k' }))
    await clock.advance(20)
    const next = requestedRevision(cluster)
    sendEvents(cluster, next, put('k1', next))
    const second = client.watch({ prefix: 'k' })
    const later = gather(second)
    await clock.advance(20)
    assert.equal(second.revision, next)
    assert.equal(second.connected, true)
    sendEvents(cluster, next + 1, put('k2', next + 1))
    await clock.advance(1)
    assert.deepEqual(first.got, [`${next} k1`, `${next + 1} k2`])
    assert.deepEqual(later.got, [`${next + 1} k2`])
    assert.equal(cluster.watches.length, 1)
    gather(client.watch({ prefix: 'k' }, { previous: true }))
    await clock.advance(20)
    assert.equal(cluster.watches.length, 2, 'another wish, another stream')
    second.close()
    assert.equal(cluster.watches[0]!.isOpen, true)
  })

  it('gets its own stream if it is too slow for the others', async () => {
    const { cluster, clock, client } = await warmCluster()
    const watches = [client.watch({}), client.watch({})] as const
    const quick = gather(watches[0])
    await clock.advance(20)
    const first = requestedRevision(cluster)
    sendEvents(cluster, first, ...Array.from({ length: 10_001 }, () => put('k', first)))
    await clock.advance(1)
    sendEvents(cluster, first + 1, put('l', first + 1))
    await clock.advance(1)
    assert.equal(quick.got.at(-1), `${first + 1} l`)
    assert.equal(cluster.watches.length, 1)
    const slow = gather(watches[1])
    await clock.advance(1)
    assert.equal(cluster.watches.length, 2)
    assert.deepEqual([cluster.watches[0]!.isOpen, requestedRevision(cluster)], [true, first + 1])
    sendEvents(cluster, first + 1, put('l', first + 1))
    await clock.advance(1)
    assert.deepEqual(slow.got, quick.got)
    for (const watch of watches) watch.close()
    assert.deepEqual(
      cluster.watches.map(({ isOpen }) => isOpen),
      [false, false],
    )
  })

  it('survives a shared stream that lacks only changes compacted before the watch started', async () => {
    const { cluster, clock, client } = await warmCluster()
    const early = gather(client.watch({ prefix: 'k' }))
    await clock.advance(20)
    // Nothing arrives on the stream while others write.
    for (let i = 0; i < 5; i++) void client.put('x', `${i}`)
    await clock.advance(20)
    const late = gather(client.watch({ prefix: 'k' }))
    await clock.advance(20)
    assert.equal(cluster.watches.length, 1)
    const begins = cluster.store.revision + 1
    const detail = { message: 'gone', notExecuted: true, leader: undefined, oldestRevision: begins }
    const error = { code: 'COMPACTED' as const, ...detail }
    cluster.watches[0]!.listener.message(watchResponse.encode({ revision: 0, events: [], error }))
    await clock.advance(20)
    assert.ok(early.end.error instanceof CompactedError)
    assert.equal(late.end.settled, false)
    assert.equal(requestedRevision(cluster), begins)
    sendEvents(cluster, begins, put('k', begins))
    await clock.advance(1)
    assert.deepEqual(late.got, [`${begins} k`])
  })

  it('delivers what has arrived, and then the error', async () => {
    const { cluster, clock, client } = await warmCluster()
    const { got, end } = gather(client.watch({}, { fromRevision: 2 }))
    await clock.advance(10)
    sendEvents(cluster, 3, put('a', 2), put('b', 3))
    const detail = { message: 'gone', notExecuted: true, leader: undefined, oldestRevision: 9 }
    const error = { code: 'COMPACTED' as const, ...detail }
    cluster.watches[0]!.listener.message(watchResponse.encode({ revision: 0, events: [], error }))
    await clock.advance(1)
    assert.deepEqual(got, ['2 a', '3 b'])
    assert.ok(end.error instanceof CompactedError)
    assert.equal(end.error.oldestRevision, 9)
  })

  it('ends with the loop, with its signal, and with the client', async () => {
    const { cluster, clock, client } = await warmCluster()
    const left = new Outcome(
      (async () => {
        for await (const changes of client.watch({}, { fromRevision: 2 }).byRevision()) return changes.length
        return 0
      })(),
    )
    await clock.advance(10)
    sendEvents(cluster, 2, put('a', 2), put('b', 2))
    await clock.advance(1)
    assert.equal(left.value, 2)
    assert.equal(cluster.watches[0]!.isOpen, false)

    const stop = new AbortController()
    const { end } = gather(client.watch({}, { fromRevision: 2, signal: stop.signal }))
    await clock.advance(10)
    stop.abort()
    await clock.advance(1)
    assert.ok(end.settled && end.error === undefined)

    const last = gather(client.watch({}, { fromRevision: 2 }))
    await clock.advance(10)
    void client.close()
    await clock.advance(600)
    assert.match(String(last.end.error), /the client is closed/)
    assert.throws(() => client.watch({}, { timeoutMs: 100 }), InvalidArgumentError)
  })
})
