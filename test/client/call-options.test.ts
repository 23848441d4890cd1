import assert from 'node:assert/strict'
import { getEventListeners, once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { realConnector } from '../support/client-stack.ts'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { CALLS } from '../support/client-calls.ts'

describe('a call to a node that never responds', () => {
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  let endpoint: string

  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`
  })
  after(() => server.close())

  for (const [name, call] of Object.entries(CALLS)) {
    it(`honors the signal and timeoutMs of ${name}`, async () => {
      await using client = new BalsaClient({ endpoints: [endpoint], timeoutMs: 3_600_000 })
      await assert.rejects(call(client, { signal: AbortSignal.abort() }), { code: 'ABORTED' })

      const controller = new AbortController()
      setImmediate(() => controller.abort())
      await assert.rejects(call(client, { signal: controller.signal }), { code: 'ABORTED' })
      assert.deepEqual(getEventListeners(controller.signal, 'abort'), [])

      if (name === 'status') await call(client, { timeoutMs: 5 })
      else await assert.rejects(call(client, { timeoutMs: 5 }), { code: /^(TIMEOUT|UNAVAILABLE)$/ })
    })
  }

  it('has an unknown outcome if it is an administrative change aborted after it started', async () => {
    const controller = new AbortController()
    const transfer = realConnector().transferLeadership(endpoint, '', 3_600_000, controller.signal)
    controller.abort()
    await assert.rejects(transfer, { code: 'OUTCOME_UNKNOWN' })
  })
})

describe('timeoutMs of a lock', () => {
  it('limits the wait for the holder, and leaves the queue', async (t) => {
    const node = await startLiveNode()
    t.after(() => node.stop())
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    const held = await client.lock('a', { timeoutMs: 60_000 })
    await assert.rejects(client.lock('a', { timeoutMs: 100 }), { code: 'TIMEOUT' })
    await until('the queue to shrink', async () => (await client.count({ prefix: 'a/' })) === 1)
    assert.equal(held.signal.aborted, false)
  })
})
