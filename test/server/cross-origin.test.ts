import assert from 'node:assert/strict'
import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import { connect } from 'node:http2'
import { after, before, describe, it } from 'node:test'
import { resolveConfig } from '../../src/config/config.ts'
import type { RunningNode } from '../../src/server/node.ts'
import { http2Request } from '../support/http2-requests.ts'
import { startLiveNode } from '../support/live-cluster.ts'

const APP = 'https://app.example.com'
const PUT = JSON.stringify({ key: 'YQ==', value: 'YQ==' })

describe('web pages', () => {
  let node: RunningNode
  before(async () => (node = await startLiveNode({ cors: `http://localhost:3000, ${APP}/` })))
  after(() => node.stop())

  async function ask(
    method: string,
    path: string,
    headers: Readonly<Record<string, string>>,
    body = '',
  ): Promise<{ status: number; headers: IncomingMessage['headers']; text: string }> {
    const outgoing = request(`http://${node.clientAddress}${path}`, { method, headers })
    outgoing.end(body)
    const [answer] = (await once(outgoing, 'response')) as [IncomingMessage]
    let text = ''
    for await (const piece of answer.setEncoding('utf8')) text += piece as string
    return { status: answer.statusCode!, headers: answer.headers, text }
  }

  const revision = async (): Promise<string> => {
    const { text } = await ask('POST', '/v3/kv/range', {}, '{"key":"YQ=="}')
    return (JSON.parse(text) as { header: { revision: string } }).header.revision
  }

  it('from other sites cannot change anything with any request that needs no preflight', async () => {
    const before = await revision()
    const self = `http://${node.clientAddress}`
    const simple: readonly Readonly<Record<string, string>>[] = [
      { origin: 'https://other.example', 'content-type': 'text/plain' },
      { origin: 'https://other.example', 'content-type': 'application/x-www-form-urlencoded' },
      { origin: 'https://other.example', 'content-type': 'multipart/form-data; boundary=x' },
      // A blob has no type.
      { origin: 'https://other.example' },
      // A sandboxed page, or one that hides its origin.
      { origin: 'null', 'content-type': 'text/plain' },
      // A name that a website has pointed at this node (DNS rebinding).
      { origin: 'http://other.example:7001', host: 'other.example:7001', 'content-type': 'application/json' },
      { origin: self, 'content-type': 'application/json' },
      // Similar to an allowed origin, but not the same.
      { origin: `${APP}.other.example` },
      { origin: 'http://app.example.com' },
      // Browser reports may have no origin.
      { 'sec-fetch-site': 'cross-site', 'content-type': 'application/csp-report' },
    ]
    for (const headers of simple) {
      const { status, headers: answered, text } = await ask('POST', '/v3/kv/put', headers, PUT)
      assert.deepEqual([status, answered['access-control-allow-origin']], [403, undefined])
      assert.match(text, /--cors/)
    }
    assert.equal((await ask('OPTIONS', '/v3/kv/put', { origin: 'https://other.example' })).status, 403)
    assert.equal(await revision(), before)
  })

  it('from other sites cannot change anything over HTTP/2 either', async () => {
    const session = connect(`http://${node.clientAddress}`)
    const before = await revision()
    const put = { ':method': 'POST', ':path': '/v3/kv/put', 'content-type': 'text/plain' }
    const refused = await http2Request(session, { ...put, origin: 'https://other.example' }, PUT)
    assert.equal(refused.status, 403)
    // gRPC's content type requires a preflight request.
    const call = { ...put, ':path': '/etcdserverpb.KV/Put', origin: 'https://other.example' }
    assert.equal((await http2Request(session, call, Buffer.alloc(5))).status, 415)
    assert.equal(await revision(), before)
    const allowed = await http2Request(session, { ...put, origin: APP }, PUT)
    assert.deepEqual([allowed.status, allowed.headers['access-control-allow-origin']], [200, APP])
    session.destroy()
  })

  it('from an allowed origin can use the JSON API', async () => {
    const asked = {
      'access-control-request-method': 'POST',
      'access-control-request-headers': 'content-type',
    }
    for (const origin of [APP, 'http://localhost:3000']) {
      const preflight = await ask('OPTIONS', '/v3/kv/put', { origin, ...asked })
      assert.equal(preflight.status, 200)
      assert.match(preflight.headers['access-control-allow-methods']!, /\bPOST\b/)
      assert.match(preflight.headers['access-control-allow-headers']!, /\bcontent-type\b.*\bauthorization\b/)
      const put = await ask('POST', '/v3/kv/put', { origin, 'content-type': 'application/json' }, PUT)
      const page = await ask('GET', '/livez', { origin })
      for (const { status, headers } of [preflight, put, page])
        assert.deepEqual(
          [status, headers['access-control-allow-origin'], headers.vary],
          [200, origin, 'Origin'],
        )
    }
  })

  it("can link to a node's pages", async () => {
    assert.equal((await ask('GET', '/metrics', { 'sec-fetch-site': 'cross-site' })).status, 200)
    assert.equal((await ask('OPTIONS', '/v3/kv/put', {})).status, 200)
  })
})

describe('--cors', () => {
  const read = (cors: string): string[] => [...resolveConfig({ flags: { cors }, env: {} }).config.cors]

  it('accepts origins as people commonly write them', () => {
    assert.deepEqual([...resolveConfig({ env: {} }).config.cors], [])
    assert.deepEqual(read('HTTPS://App.example.com:443/, http://[::1]:3000,chrome-extension://abc'), [
      ...['https://app.example.com', 'http://[::1]:3000', 'chrome-extension://abc'],
    ])
  })

  it('rejects an invalid origin and shows the expected form', () => {
    for (const wrong of [
      '*',
      'https://*.example.com',
      'null',
      'app.example.com',
      'https://a.example/page',
      'http://',
    ])
      assert.throws(() => read(wrong), /--cors: .*https:\/\/app\.example\.com/)
  })
})
