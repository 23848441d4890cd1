import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { connect } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import type { Session } from '../../src/console/api.ts'
import { BalsaClient } from '../../src/index.ts'
import { callConsole } from '../support/console.ts'
import { http2Request, type Http2Response } from '../support/http2-requests.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'

type Send = (
  method: string,
  path: string,
  headers?: Record<string, string>,
  body?: string,
) => Promise<Http2Response>

const SESSION = '/console/api/session'

let node: LiveNode

const byHttp1: Send = async (method, path, headers, body) => {
  const outgoing = request(`http://${node.clientAddress}`, { method, path, headers, agent: false }).end(body)
  const [answer] = (await once(outgoing, 'response')) as [IncomingMessage]
  return { status: answer.statusCode!, headers: answer.headers, body: await buffer(answer) }
}

const byHttp2: Send = async (method, path, { host = node.clientAddress, ...headers } = {}, body) => {
  const session = connect(`http://${node.clientAddress}`)
  try {
    return await http2Request(
      session,
      { ':method': method, ':path': path, ':authority': host, ...headers },
      body,
    )
  } finally {
    session.close()
  }
}

/** Returns the headers of a same-origin request from a page. */
const pageAt = (origin: string) => ({ origin, host: new URL(origin).host })

describe('the console is served', () => {
  before(async () => {
    node = await startLiveNode({ advertise: 'Node.test:7001', cors: 'https://proxy.test' })
  })
  after(() => node.stop())

  for (const [version, ask] of Object.entries({ 'HTTP/1.1': byHttp1, 'HTTP/2': byHttp2 })) {
    it(`over ${version}, in at most 200 KB, and only once to each browser`, async () => {
      const page = await ask('GET', '/console')
      assert.match(
        String(page.headers['content-security-policy']),
        /default-src 'none'.*frame-ancestors 'none'/,
      )
      const linked = Array.from(String(page.body).matchAll(/(?:src|href)="(.*?)"/g), ([, path]) => `/${path}`)
      assert.ok(linked.includes('/console/main.js'))
      let bytes = 0
      for (const path of ['/console', ...linked]) {
        const { body, headers } = await ask('GET', path, { 'accept-encoding': 'br, gzip' })
        bytes += body.length
        assert.deepEqual(gunzipSync(body), (await ask('GET', path, { 'accept-encoding': 'gzip;q=0' })).body)
        assert.equal((await ask('GET', path, { 'if-none-match': headers.etag! })).status, 304)
        assert.equal((await ask('HEAD', path)).status, 200)
      }
      assert.ok(bytes <= 200_000, `${bytes} bytes`)
    })

    it(`over ${version}, with data only for its own page and the origins of --cors`, async () => {
      for (const origin of [
        'http://10.0.0.1:7001',
        'http://[::1]:7001',
        'http://localhost',
        'https://node.test:7001',
        'https://proxy.test',
      ])
        assert.equal((await ask('POST', SESSION, pageAt(origin), '{}')).status, 200, origin)
      const strangers: Record<string, string>[] = [
        {},
        { origin: 'null' },
        { origin: 'http://other.test' },
        { origin: 'http://localhost:3000', host: 'localhost:7001' },
        ...['http://other.test:7001', 'http://127.0.0.1.other.test', 'http://proxy.test'].map(pageAt),
      ]
      for (const headers of strangers)
        assert.equal((await ask('POST', SESSION, headers, '{}')).status, 403, JSON.stringify(headers))
      assert.equal((await ask('GET', SESSION, pageAt('http://localhost'))).status, 405)
    })
  }

  it('with no other files or methods', async () => {
    for (const path of ['/console/../handler.js', '/console/handler.js', '/console/api/constructor'])
      assert.equal((await byHttp1('GET', path)).status, 404, path)
  })

  it("with a redirect for a trailing slash, which keeps a proxy's address and prefix", async () => {
    const { location } = (await byHttp1('GET', '/console/')).headers
    assert.equal(
      new URL(String(location), 'https://proxy.test/kv/console/').href,
      'https://proxy.test/kv/console',
    )
  })

  it('with a clear error for a bad request', async () => {
    for (const body of ['', 'null', '[]', '{', '{"user":1}']) {
      const answer = await byHttp1('POST', '/console/api/login', pageAt('http://localhost'), body)
      assert.equal(answer.status, 400)
      assert.match(String(answer.body), /"code":"INVALID_ARGUMENT"/)
    }
  })
})

describe('the console, with access control on,', () => {
  const root = { user: 'root', password: 'a long secret' }
  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.changeAccessControl({ action: 'addUser', ...root })
    await client.changeAccessControl({ action: 'grantRole', user: 'root', role: 'root' })
    await client.changeAccessControl({ action: 'enable' })
  })
  after(() => node.stop())

  it('shows nothing before a login', async () => {
    await assert.rejects(callConsole(node.clientAddress, 'raft', {}), { code: 'UNAUTHENTICATED' })
    const { token } = await callConsole(node.clientAddress, 'login', root)
    assert.equal((await callConsole(node.clientAddress, 'raft', {}, token)).nodes.length, 1)
  })

  it('revokes the token of a login that ends, and no other', async () => {
    const address = node.clientAddress
    const { token } = await callConsole(address, 'login', root)
    const other = await callConsole(address, 'login', root)
    await assert.rejects(callConsole(address, 'logout', { token }), { code: 'UNAUTHENTICATED' })
    await assert.rejects(callConsole(address, 'logout', {} as never, token), { code: 'INVALID_ARGUMENT' })
    await callConsole(address, 'logout', { token }, token)
    await using client = new BalsaClient({ endpoints: [address], login: { token } })
    await assert.rejects(client.get('a'), { code: 'UNAUTHENTICATED' })
    assert.equal((await callConsole(address, 'session', {}, other.token)).access, 'logged-in')
  })

  it('rejects invalid users, passwords and tokens', async () => {
    for (const wrong of [{ user: 'nobody' }, { user: '' }, { password: '' }])
      await assert.rejects(callConsole(node.clientAddress, 'login', { ...root, ...wrong }), {
        code: 'UNAUTHENTICATED',
      })
    assert.equal((await callConsole(node.clientAddress, 'session', {}, 'wrong')).access, 'logged-out')
  })

  it('accepts passwords and tokens only over TLS or loopback', async () => {
    const { token } = await callConsole(node.clientAddress, 'login', root)
    for (const [origin, status, access] of [
      ['http://localhost:7001', 200, 'logged-in'],
      ['https://10.0.0.1:7001', 200, 'logged-in'],
      ['http://10.0.0.1:7001', 403, 'insecure'],
    ] as const) {
      const login = await byHttp1('POST', '/console/api/login', pageAt(origin), JSON.stringify(root))
      const { body } = await byHttp1(
        'POST',
        SESSION,
        { ...pageAt(origin), authorization: `Bearer ${token}` },
        '{}',
      )
      assert.deepEqual([login.status, (JSON.parse(String(body)) as Session).access], [status, access])
    }
  })
})
