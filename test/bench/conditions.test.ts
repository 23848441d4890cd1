import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { describe, it } from 'node:test'
import { SECTIONS } from '../../bench/all/sections.ts'
import { syncsIn } from '../../bench/clusters/slow-syncs.ts'
import { Crowd } from '../../bench/conditions/crowd.ts'
import { conditionsTable, PARTS } from '../../bench/conditions/table.ts'
import { atRate, percentilesOf } from '../../bench/conditions/timing.ts'
import type { IncomingStream } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import { testServer } from '../rpc/support.ts'

describe('the benchmark of real conditions', () => {
  it('has a section of the manual for each part', () => {
    for (const part of PARTS) assert.equal(SECTIONS.filter(({ name }) => name === part).length, 1, part)
  })

  it('puts figures in their columns in whatever order they arrive, and leaves missing ones empty', () => {
    const figures = [
      { row: 'Put', label: 'etcd', value: 33.24 },
      { row: 'Put', label: 'balsa', value: 1200 },
      { row: 'Lock', label: 'balsa', value: 1.5 },
    ]
    assert.deepEqual(conditionsTable({ part: 'regions', labels: ['balsa', 'etcd'], figures }).split('\n'), [
      '| Three regions: median (ms) | Balsa | etcd |',
      '| --- | --: | --: |',
      '| Put | 1,200 | 33.2 |',
      '| Lock | 1.50 |  |',
    ])
  })

  it('counts a sync once, even if strace splits its line', () => {
    const log = [
      '[pid 7] fdatasync(21 <unfinished ...>',
      '[pid 8] fsync(9) = 0 (DELAYED)',
      '[pid 7] <... fdatasync resumed>) = 0',
      '{"msg":"slow fdatasync"}',
    ]
    assert.equal(syncsIn(log.join('\n')), 2)
  })

  it('starts calls at a rate without waiting for earlier ones, and fails if one does', async () => {
    const calls = new EventEmitter()
    const allStarted = once(calls, 'started')
    let started = 0
    const times = await atRate(1000, 5, () => {
      if (++started === 5) calls.emit('started')
      return allStarted
    })
    assert.equal(times.length, 5)
    await assert.rejects(
      atRate(1000, 5, () => Promise.reject(new Error('refused'))),
      /refused/,
    )
  })

  it('sorts samples as numbers', () => {
    assert.deepEqual(percentilesOf([100, 9, 20], [50, 100]), [20, 100])
  })

  it("retries and counts a crowd's failures, but not its own disconnections", async (t) => {
    const createdResponse = Uint8Array.of(0x10, 1, 0x18, 1)
    let watches = 0
    const watch = (stream: IncomingStream): void => {
      stream.listen({ message() {}, ended() {}, closed() {} })
      if (++watches === 5) stream.fail({ code: status.UNAVAILABLE, details: 'full' })
      else stream.send(createdResponse)
    }
    const server = testServer()
    t.after(() => server.destroy())
    server.addStreamHandlers(new Map([['/etcdserverpb.Watch/Watch', watch]]))
    using crowd = new Crowd([`127.0.0.1:${await server.listen('127.0.0.1', 0)}`], Buffer.from('key'))
    await crowd.reconnect(3)
    const times = await crowd.reconnect(3)
    assert.deepEqual([times.length, crowd.failures, watches], [3, 1, 7])
  })
})
