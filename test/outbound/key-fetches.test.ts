import assert from 'node:assert/strict'
import dns from 'node:dns'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import files from 'node:fs/promises'
import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { syncBuiltinESMExports } from 'node:module'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, it, type TestContext } from 'node:test'
import { inspect } from 'node:util'
import { fetchKeySet } from '../../src/config/issuer-key-source.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'
import { Authority } from '../support/tls/authority.ts'

const KEYS = '{"keys":[]}'
const authority = await Authority.create()
const pair = await authority.issue('server', { names: ['sso.test', 'localhost'] })

const original = process.env
beforeEach(() => void (process.env = {}))
afterEach(() => void (process.env = original))

async function listen(t: TestContext, server: http.Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

/** An issuer and a proxy. All names resolve to loopback. */
async function setUp(t: TestContext, mode: 'tunnels' | 'refuses' | 'hangs' = 'tunnels', keys = KEYS) {
  const { lookup } = dns
  const lookups = t.mock.method(dns, 'lookup', (_: string, ...rest: [never]) => lookup('127.0.0.1', ...rest))
  const clock = new ManualClock()
  const requests: IncomingMessage[] = []
  const tunnels: IncomingMessage[] = []
  const issuer = https.createServer(pair, (request, response) => {
    requests.push(request)
    const url = `https://${request.headers.host}`
    response.end(
      request.url!.endsWith('/jwks') ? keys : JSON.stringify({ issuer: url, jwks_uri: `${url}/jwks` }),
    )
  })
  const port = await listen(t, issuer)
  const server = http.createServer().on('connect', (request, client: Socket) => {
    tunnels.push(request)
    client.on('error', () => {})
    t.after(() => client.destroy())
    if (mode === 'hangs') return clock.pass(4000)
    if (mode === 'refuses') return void client.end('HTTP/1.1 403 No\r\n\r\n')
    const upstream = connect(port, '127.0.0.1').on('error', () => {})
    t.after(() => upstream.destroy())
    client.write('HTTP/1.1 200 OK\r\n\r\n')
    client.pipe(upstream).pipe(client)
  })
  const proxy = `http://me:hush@127.0.0.1:${await listen(t, server)}`
  const source = {
    url: `https://sso.test:${port}`,
    jwksUrl: '',
    jwks: '',
    ca: String(authority.ca),
    kubernetes: false,
  }
  const fetchKeys = (changes: Partial<typeof source> = {}) => fetchKeySet({ ...source, ...changes }, clock)
  process.env.HTTPS_PROXY = proxy
  return { port, proxy, requests, tunnels, lookups, fetchKeys }
}

describe('a key fetch', () => {
  for (const variable of ['HTTPS_PROXY', 'https_proxy']) {
    it(`uses ${variable}, and names Balsa to the proxy and the issuer`, async (t) => {
      const { proxy, requests, tunnels, fetchKeys } = await setUp(t)
      process.env = { [variable]: proxy }
      assert.equal(await fetchKeys(), KEYS)
      const seen = ({ headers }: IncomingMessage) => [headers['user-agent'], headers['proxy-authorization']]
      assert.deepEqual(tunnels.map(seen), Array(2).fill(['balsa', `Basic ${btoa('me:hush')}`]))
      assert.deepEqual(requests.map(seen), Array(2).fill(['balsa', undefined]))
    })
  }

  it('is direct for loopback, for NO_PROXY, and if the variable is unusable', async (t) => {
    const { port, proxy, tunnels, fetchKeys } = await setUp(t)
    assert.equal(await fetchKeys({ url: `https://localhost:${port}` }), KEYS)
    for (const env of [
      { NO_PROXY: 'sso.test' },
      { no_proxy: '.test' },
      { HTTPS_PROXY: proxy.replace('http', 'socks5') },
    ]) {
      process.env = { HTTPS_PROXY: proxy, ...env }
      assert.equal(await fetchKeys(), KEYS)
    }
    assert.equal(tunnels.length, 0)
  })

  it('uses the last address while the name server fails, but not once the name is gone', async (t) => {
    const { fetchKeys, lookups } = await setUp(t)
    process.env = {}
    await fetchKeys()
    let code = 'EAI_AGAIN'
    lookups.mock.mockImplementation((_name: string, ...rest: unknown[]) =>
      (rest.at(-1) as (error: Error) => void)(Object.assign(new Error(code), { code })),
    )
    assert.equal(await fetchKeys(), KEYS)
    code = 'ENOTFOUND'
    await assert.rejects(fetchKeys(), { message: 'ENOTFOUND' })
  })

  it('waits three timeouts for one lookup and its repetition, and then names it', async (t) => {
    const lookup = t.mock.method(dns, 'lookup', () => {})
    let now = performance.now()
    t.mock.method(performance, 'now', () => now)
    const clock = new ManualClock()
    const source = { url: 'https://slow.test', jwksUrl: '', jwks: '', ca: '', kubernetes: false }
    const keys = new Outcome(fetchKeySet(source, clock))
    now += 4000
    await clock.advance(11_999)
    assert.equal(keys.settled, false)
    await clock.advance(1)
    assert.equal(keys.error?.message, 'no response within 4000 ms: the DNS lookup of slow.test is slow')
    assert.ok(lookup.mock.callCount() <= 2)
  })

  it("is direct for the API server, with the pod's current token", async (t) => {
    const { port, requests, tunnels, fetchKeys } = await setUp(t)
    Object.assign(process.env, { KUBERNETES_SERVICE_HOST: 'sso.test', KUBERNETES_SERVICE_PORT: `${port}` })
    const readFile = t.mock.method(files, 'readFile', (path: string) =>
      Promise.resolve(path.endsWith('token') ? `token-${requests.length}\n` : String(authority.ca)),
    )
    syncBuiltinESMExports()
    t.after(() => {
      readFile.mock.restore()
      syncBuiltinESMExports()
    })
    for (const expected of ['Bearer token-0', 'Bearer token-1']) {
      assert.equal(await fetchKeys({ kubernetes: true }), KEYS)
      assert.equal(requests.at(-1)!.headers.authorization, expected)
    }
    assert.equal(tunnels.length, 0)
  })

  for (const mode of ['refuses', 'hangs'] as const) {
    it(`is tried directly if the proxy ${mode}, and reports both failures without the password`, async (t) => {
      const { fetchKeys } = await setUp(t, mode)
      assert.equal(await fetchKeys(), KEYS)
      await assert.rejects(fetchKeys({ ca: '' }), (error: Error) => {
        assert.match(error.message, /^through the proxy http:\/\/127.*(403|4000 ms); directly: .*certificate/)
        assert.doesNotMatch(inspect(error), /hush/)
        return true
      })
    })
  }

  it('limits the size of a response', async (t) => {
    const { fetchKeys } = await setUp(t, 'tunnels', ' '.repeat(2 ** 20 + 1))
    await assert.rejects(fetchKeys(), /more than 1 MiB.*more than 1 MiB/)
  })
})

it('has only one HTTP client for other services', () => {
  const root = new URL('../../src/', import.meta.url)
  const sends = /'node:https'|\bhttp\.(get|request)\(|(await|return|=>|=) fetch\(/
  const senders = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .map((file) => file.replaceAll('\\', '/'))
    .filter((file) => /\.tsx?$/.test(file) && sends.test(readFileSync(new URL(file, root), 'utf8')))
  // The console runs in a browser, and calls only the node that serves it.
  const own = ['console/ui/calls.ts']
  assert.deepEqual(
    senders.filter((file) => !own.includes(file)),
    ['outbound/http-request.ts'],
  )
})
