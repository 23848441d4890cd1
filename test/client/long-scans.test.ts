import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { growingPages } from '../../src/client/keys/page-growth.ts'
import { BalsaClient } from '../../src/index.ts'
import { FlowWindow } from '../../src/rpc/flow-window.ts'
import { depsOf } from '../../src/client/client.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { Http2Stream } from '../../src/rpc/http2/stream.ts'
import { GrpcJsCall } from '../../src/rpc/grpc-js/call.ts'
import { isOnGrpcJs } from '../support/client-stack.ts'
import { until } from '../support/until.ts'

describe('long transfers to a client', () => {
  it('have larger pages only while those are quick and allowed', async (t) => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const keys = Array.from({ length: 33 }, (_, i) => `k${100 + i}`)
    await client.putMany(keys.map((key) => [key, ''] as const))
    const { mock } = t.mock.method(depsOf(client).requests, 'read')
    const sizes = async (timeAfter: (pages: number) => number, isAllowed = true): Promise<string> => {
      mock.resetCalls()
      const growth = growingPages({ now: () => timeAfter(mock.callCount()) }, async () => isAllowed)
      assert.deepEqual(await client.keyTexts({ prefix: '' }, { pageSize: 1, ...growth }).toArray(), keys)
      return mock.calls.map((call) => call.arguments[2]!.limit).join('')
    }
    assert.equal(await sizes((pages) => 30 * pages), '11124888')
    assert.match(await sizes((pages) => 900 * Math.max(0, pages - 5)), /^111248421+$/)
    assert.match(await sizes((pages) => 500 * pages), /^1+$/)
    assert.match(await sizes(() => 0, false), /^1+$/)
  })

  it('have windows that can grow, for calls and for watches', async (t) => {
    // The window of grpc-js is fixed. stacks.test.ts checks that it is wide.
    if (isOnGrpcJs) return
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const { revision } = await client.put('k', Buffer.alloc(200_000))
    const { mock } = t.mock.method(FlowWindow.prototype, 'recordDelivery')
    await client.get('k')
    using watch = client.watch({ key: 'k' }, { fromRevision: revision })
    await watch[Symbol.asyncIterator]().next()
    const windows = new Set(mock.calls.map((call) => call.this as FlowWindow))
    assert.equal([...windows].filter(({ maxBytes }) => maxBytes >= 4_000_000).length, 2)
  })

  it('close the streams of slow watches, which would otherwise hold a window each', async (t) => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const written: number[] = []
    while (written.length < 8) written.push((await client.put('k', Buffer.alloc(500_000))).revision)
    const pauses = t.mock.method((isOnGrpcJs ? GrpcJsCall : Http2Stream).prototype, 'pause').mock
    const resets = isOnGrpcJs
      ? t.mock.method(GrpcJsCall.prototype, 'close').mock
      : t.mock.method(Http2Stream.prototype, 'reset').mock
    const watches = Array.from({ length: 10 }, () => client.watch({ key: 'k' }, { fromRevision: written[0] }))
    for (const watch of watches) watch.maxBufferedBytes = 1_000_000
    await until('closed streams', () => resets.callCount() >= watches.length)
    for (const watch of watches) {
      const seen: number[] = []
      for await (const { revision } of watch) if (seen.push(revision) === written.length) break
      assert.deepEqual(seen, written)
    }
    assert.equal(pauses.callCount(), 0)
  })
})
