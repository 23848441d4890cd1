import assert from 'node:assert/strict'
import http from 'node:http'
import { json } from 'node:stream/consumers'
import { it, type TestContext } from 'node:test'
import { sendRequest } from '../../src/outbound/http-request.ts'
import { callLoopback, LoopbackServer } from '../../src/tools/chaos/local/loopback-server.ts'

/** Starts a server that echoes requests, and disables what NODE_USE_ENV_PROXY would send through a proxy. */
async function setUp(t: TestContext): Promise<{ url: string; connections: Set<unknown> }> {
  const proxied = (): never => assert.fail('the request would go to the proxy')
  t.mock.method(globalThis, 'fetch', proxied)
  t.mock.method(http.globalAgent as unknown as { addRequest(): void }, 'addRequest', proxied)
  const connections = new Set<unknown>()
  const server = await LoopbackServer.listen(async (route, request) => {
    connections.add(request.socket)
    return { status: 200, body: [route, await json(request)] }
  })
  t.after(() => server[Symbol.asyncDispose]())
  return { url: `http://${server.address}/path`, connections }
}

it("a call to a local cluster bypasses Node's proxy", async (t) => {
  const { url } = await setUp(t)
  assert.deepEqual(await callLoopback('PUT', url, { body: 7 }), { status: 200, body: ['PUT /path', 7] })
})

for (const keepAlive of [true, false])
  it(`a direct request bypasses Node's proxy, with keepAlive ${keepAlive}`, async (t) => {
    const { url, connections } = await setUp(t)
    const request = { method: 'PUT', headers: {}, body: [Buffer.from('7')] }
    const limits = { idleTimeoutMs: 10_000, maxResponseBytes: 100 }
    const options = { ...limits, proxy: undefined, ca: undefined, signal: undefined, keepAlive }
    for (let i = 0; i < 2; i++) {
      const { body } = await sendRequest(new URL(url), request, options)
      assert.deepEqual(JSON.parse(body.toString()), ['PUT /path', 7])
    }
    assert.equal(connections.size, keepAlive ? 1 : 2)
  })
