import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../../src/index.ts'
import { startLiveNode, type LiveNode } from '../../support/live-cluster.ts'
import { type EtcdCall, byGrpc } from './support/etcd-client.ts'
import { type Response, Watching } from './support/watching.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')

describe("etcd's watches", () => {
  let one: LiveNode
  let ask: EtcdCall & Disposable

  before(async () => {
    one = await startLiveNode()
    ask = byGrpc(one.clientAddress)
    for (const key of ['a', 'b', 'a']) await ask('KV.Put', { key: b(key), value: b(key) })
    await ask('KV.DeleteRange', { key: b('a') })
  })
  after(async () => {
    ask[Symbol.dispose]()
    await one[Symbol.asyncDispose]()
  })

  it('deliver past and then live events, each with its watch ID', async () => {
    using watching = new Watching(one.clientAddress)
    const first = await watching.create({ key: b('a'), range_end: b('z'), start_revision: '2' })
    assert.deepEqual([first.created, first.watch_id ?? '0', first.header.revision], [true, '0', '5'])
    assert.deepEqual(await watching.events(4), ['+a@2', '+b@3', '+a@4', '-a@5'])
    const second = await watching.create({ key: b('x'), watch_id: '7' })
    assert.equal(second.watch_id, '7')
    await ask('KV.Put', { key: b('x') })
    const both = [await watching.next(), await watching.next()]
    assert.deepEqual(both.map((response) => response.watch_id ?? '0').sort(), ['0', '7'])
  })

  it('apply filters, and include previous values', async () => {
    using watching = new Watching(one.clientAddress)
    await watching.create({ key: b('a'), start_revision: '2', filters: ['NOPUT'], prev_kv: true })
    const { events = [] } = await watching.next()
    assert.deepEqual([events.length, events[0]!.type, events[0]!.prev_kv?.value], [1, 'DELETE', b('a')])
  })

  it('report progress on request, once everything has been sent', async () => {
    using watching = new Watching(one.clientAddress)
    await watching.create({ key: b('q'), start_revision: '2' })
    await ask('KV.Put', { key: b('p') })
    const { header } = (await ask('KV.Put', { key: b('p') })) as Response
    watching.send({ progress_request: {} })
    const progress = await watching.next()
    assert.deepEqual([progress.watch_id, progress.events], ['-1', undefined])
    assert.ok(Number(progress.header.revision) >= Number(header.revision))
  })

  it('report no progress for a watch that starts in the future', async () => {
    using watching = new Watching(one.clientAddress)
    const { header } = (await ask('KV.Range', { key: b('q') })) as Response
    const next = Number(header.revision) + 1
    await watching.create({ key: b('q'), start_revision: `${next}` })
    watching.send({ progress_request: {} })
    const progress = await watching.next()
    assert.deepEqual([progress.watch_id, progress.header.revision], ['-1', header.revision])
    await watching.create({ key: b('q'), start_revision: '1000000' })
    // A client would resume at the response's revision, and receive changes from before its watch.
    watching.send({ progress_request: {} })
    const { created, header: later } = await watching.create({ key: b('q') })
    // Otherwise every response from the node would report the same future revision forever.
    assert.deepEqual([created, later.revision], [true, header.revision])
  })

  it('are refused for an empty range, and the stream continues', async () => {
    using watching = new Watching(one.clientAddress)
    for (const end of ['b', 'a']) {
      const refused = await watching.create({ key: b('b'), range_end: b(end) })
      assert.deepEqual([refused.watch_id, refused.created, refused.canceled], ['-1', true, true])
      assert.equal(refused.cancel_reason, 'mvcc: watcher range is empty')
    }
    assert.equal((await watching.create({ key: b('b') })).canceled, undefined)
  })

  it('end when canceled, reject a duplicate ID, and continue after both', async () => {
    using watching = new Watching(one.clientAddress)
    await watching.create({ key: b('c'), watch_id: '3' })
    const refused = await watching.create({ key: b('c'), watch_id: '3' })
    assert.deepEqual([refused.watch_id, refused.created, refused.canceled], ['-1', true, true])
    watching.send({ cancel_request: { watch_id: '3' } })
    const cancelled = await watching.next()
    assert.deepEqual([cancelled.watch_id, cancelled.canceled], ['3', true])
    assert.equal((await watching.create({ key: b('c'), watch_id: '3' })).canceled, undefined)
  })

  it('keep a client-chosen ID, even a negative one', async () => {
    for (const id of ['-5', '9223372036854775807']) {
      using watching = new Watching(one.clientAddress)
      assert.equal((await watching.create({ key: b('chosen'), watch_id: id })).watch_id, id)
      await ask('KV.Put', { key: b('chosen') })
      assert.equal((await watching.next()).watch_id, id)
    }
  })

  it('deliver a large deletion under one revision, in one response', async () => {
    const count = 30_000
    const client = new BalsaClient({ endpoints: [one.clientAddress], timeoutMs: 60_000 })
    for (let i = 0; i < count; i += 10_000)
      await client.putMany(Array.from({ length: 10_000 }, (_, j) => [`many/${i + j}`, '']))
    await client.close()
    using watching = new Watching(one.clientAddress)
    const range = { key: b('many/'), range_end: b('many0') }
    await watching.create(range)
    const answer = (await ask('KV.DeleteRange', range)) as Response & { readonly deleted: string }
    assert.equal(answer.deleted, `${count}`)
    const { header, events = [] } = await watching.next()
    assert.deepEqual([events.length, header.revision], [count, answer.header.revision])
    assert.ok(events.every(({ type, kv }) => type === 'DELETE' && kv.mod_revision === header.revision))
  })

  it('report where they can resume after a compaction', async () => {
    await ask('KV.Put', { key: b('kept') })
    const { header } = (await ask('KV.DeleteRange', { key: b('kept') })) as Response
    await ask('KV.Compact', { revision: header.revision })
    using watching = new Watching(one.clientAddress)
    await watching.create({ key: b('kept'), start_revision: '1' })
    const { canceled, compact_revision: from } = await watching.next()
    assert.deepEqual([canceled, from], [true, header.revision])
    await watching.create({ key: b('kept'), start_revision: from })
    assert.deepEqual(await watching.events(1), [`-kept@${from}`])
  })
})
