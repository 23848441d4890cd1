import assert from 'node:assert/strict'
import { connect } from 'node:http2'
import { json } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/index.ts'
import { Watching } from '../../api/etcd/support/watching.ts'
import { startLiveNode } from '../../support/live-cluster.ts'

describe('a node with little memory', () => {
  it("refuses a flood of watches through both APIs, and still accepts other clients' watches", async () => {
    await using one = await startLiveNode({ memory: '256MiB' })
    const longKey = 'k'.repeat(60_000)
    using flood = new Watching(one.clientAddress)
    let response
    do response = await flood.create({ key: btoa(longKey) })
    while (response.canceled !== true)
    assert.match(response.cancel_reason!, /^too many watches/)
    await using client = new BalsaClient({ endpoints: [one.clientAddress] })
    const refused = client.watch({ prefix: longKey })[Symbol.asyncIterator]().next()
    await assert.rejects(refused, { code: 'RESOURCE_EXHAUSTED' })
    using other = new Watching(one.clientAddress)
    await other.create({ key: btoa('a') })
    const { revision } = await client.put('a', '1')
    assert.deepEqual(await other.events(1), [`+a@${revision}`])
  })

  it('sends a large JSON list in slices, over HTTP/1.1 and HTTP/2', async (t) => {
    await using one = await startLiveNode({ memory: '256MiB' })
    await using client = new BalsaClient({ endpoints: [one.clientAddress] })
    const values = ['a', 'b', 'c', 'd', 'e'].map((letter) => letter.repeat(400_001))
    for (const value of values) await client.put(value[0]!, value)
    const range = { key: btoa('a'), range_end: btoa('z') }
    const session = connect(`http://${one.clientAddress}`)
    t.after(() => session.destroy())
    session.on('error', () => {})
    type List = { kvs: { value: string }[]; count: string }
    const stream = session.request({ ':method': 'POST', ':path': '/v3/kv/range' })
    const list = (await json(stream.end(JSON.stringify(range)))) as List
    const body = JSON.stringify({ success: [{ request_range: range }] })
    const response = await fetch(`http://${one.clientAddress}/v3/kv/txn`, { method: 'POST', body })
    assert.equal(response.headers.get('content-length'), null)
    const { responses } = (await response.json()) as { responses: { response_range: List }[] }
    for (const { kvs, count } of [list, responses[0]!.response_range])
      assert.ok(count === '5' && kvs.every(({ value }, i) => atob(value) === values[i]))
  })
})
