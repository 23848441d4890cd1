import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { openBackup } from '../../src/client/admin/backup.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { BalsaError, type ErrorCode } from '../../src/common/errors.ts'
import { status } from '../../src/rpc/status.ts'
import { membersMethod } from '../../src/wire/services.ts'
import { startLiveNode, type LiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { until } from '../support/until.ts'
import { balsa } from '../cli/support/balsa.ts'
import { isOnGrpcJs } from '../support/client-stack.ts'
import { MockProxy, type ProxyResponse } from './mock-proxy.ts'
import { FakeCluster, Outcome } from './support.ts'

/** Far longer than any of these responses takes. A client that retried this long would exceed the test timeout. */
const LONG_MS = 60_000

function http(code: number, more: ProxyResponse['headers'] = {}): ProxyResponse {
  return { headers: { ':status': code, 'content-type': 'text/html', ...more }, page: '<html>Sorry</html>' }
}

function errorOf(call: Promise<unknown>): Promise<BalsaError> {
  return call.then(
    () => assert.fail('it succeeded'),
    (error: unknown) => {
      assert.ok(error instanceof BalsaError)
      return error
    },
  )
}

/**
 * Responses that no retry would change: the proxy's response, the error code, a command's exit code and part of the
 * message.
 */
const FINAL: readonly (readonly [string, ProxyResponse, ErrorCode, number, RegExp])[] = [
  [
    'a login that is missing',
    http(401),
    'UNAUTHENTICATED',
    3,
    /HTTP status 401 \(Unauthorized\): .*authentication/,
  ],
  ['a rule', http(403), 'PERMISSION_DENIED', 3, /HTTP status 403 \(Forbidden\)/],
  [
    'a route that is missing',
    http(404),
    'INVALID_ARGUMENT',
    2,
    /HTTP status 404 \(Not Found\): .*check the address/,
  ],
  ['a limit', http(413), 'INVALID_ARGUMENT', 2, /HTTP status 413 \(Content Too Large\): .*raise its limit/],
  ['a status without a name', http(418), 'INVALID_ARGUMENT', 2, /HTTP status 418: /],
  [
    'a redirection',
    http(302, { location: 'https://login.test/?a=\u00e9' }),
    'INVALID_ARGUMENT',
    2,
    // grpc-js drops a header that is not ASCII.
    isOnGrpcJs ? /HTTP status 302: / : /HTTP status 302: redirected to https:\/\/login\.test\/\?a=\?+,/,
  ],
  ['a page', http(200), 'INVALID_ARGUMENT', 2, /a web page \(text\/html\) instead of gRPC/],
  [
    'an error of gRPC',
    {
      headers: {
        ':status': 200,
        'content-type': 'application/grpc',
        'grpc-status': 7,
        'grpc-message': 'RBAC',
      },
    },
    'PERMISSION_DENIED',
    3,
    /RBAC/,
  ],
]

describe('a client behind a proxy', () => {
  let node: LiveNode
  before(async () => {
    // Nothing listens on the node's advertised address, so clients can reach it only through the proxy.
    const [nobody] = await reservePorts(1)
    node = await startLiveNode({ advertise: `127.0.0.1:${nobody}` })
  })
  after(() => node.stop())

  for (const [name, answer, code, exitCode, message] of FINAL) {
    it(`fails immediately if the proxy refuses because of ${name}`, async () => {
      await using proxy = await MockProxy.start(undefined, () => answer)
      await using client = new BalsaClient({ endpoints: [proxy.address], timeoutMs: LONG_MS })
      const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
      const calls = {
        put: () => client.put('k', 'v'),
        get: () => client.get('k', { consistency: 'stale' }),
        watch: () => watch[Symbol.asyncIterator]().next(),
        status: () => client.status(),
        members: () => client.members(),
        backup: () => openBackup([proxy.address]),
      }
      for (const [call, begin] of Object.entries(calls)) {
        const error = await errorOf(begin())
        assert.deepEqual([call, error.code, error.outcomeUnknown], [call, code, false])
        assert.match(error.message, message)
        assert.ok(error.message.includes(proxy.address))
      }
      const got = await balsa('get', 'k', '--json', '--endpoints', proxy.address)
      assert.deepEqual(
        [got.exitCode, (JSON.parse(got.errors) as { error: BalsaError }).error.code],
        [exitCode, code],
      )
      assert.match(got.errors, message)
    })
  }

  for (const code of [408, 429, 500, 502, 503, 504, 520]) {
    it(`retries after HTTP status ${code}`, async () => {
      await using proxy = await MockProxy.start(node.clientAddress, () =>
        proxy.requestedPaths.length < 4 ? http(code) : undefined,
      )
      await using client = new BalsaClient({ endpoints: [proxy.address], timeoutMs: LONG_MS })
      assert.ok((await client.put(`${code}`, 'v')).revision > 0)
      assert.ok(proxy.requestedPaths.length >= 4)
    })
  }

  it("reports the proxy's response if it persists too long", async () => {
    await using proxy = await MockProxy.start(undefined, () => http(503))
    await using client = new BalsaClient({ endpoints: [proxy.address], timeoutMs: 300 })
    const error = await errorOf(client.put('k', 'v'))
    assert.deepEqual([error.code, error.retryable], ['UNAVAILABLE', true])
    assert.match(error.message, /HTTP status 503 \(Service Unavailable\)/)
    const { nodes } = await client.status()
    assert.match(nodes[0]!.health, /^unreachable: .*HTTP status 503/)
    const got = await balsa('get', 'k', '--endpoints', proxy.address)
    assert.equal(got.exitCode, 3)
    assert.match(got.errors, /HTTP status 503/)
  })

  it('uses the other endpoints if one refuses', async () => {
    await using proxy = await MockProxy.start(undefined, () => http(403))
    await using client = new BalsaClient({ endpoints: [proxy.address, node.clientAddress] })
    assert.ok((await client.put('k', 'v')).revision > 0)
    assert.equal((await client.status()).leader, 'n1')
  })

  it('never reports a definite failure for a write that may have been applied', async () => {
    await using proxy = await MockProxy.start(node.clientAddress)
    await using client = new BalsaClient({ endpoints: [proxy.address], timeoutMs: 1000 })
    await using other = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put('warm', 'up')
    proxy.isSilent = true
    const put = errorOf(client.put('perhaps', 'v'))
    await until('the write to happen', async () => (await other.get('perhaps')) !== undefined)
    // The response never arrives. The proxy restarts and then refuses every request.
    proxy.respond = () => http(403)
    proxy.cut()
    const error = await put
    assert.deepEqual([error.code, error.outcomeUnknown], ['OUTCOME_UNKNOWN', true])
    assert.match(error.message, /HTTP status 403/)
  })

  it('reports an unknown outcome for a membership change if the proxy gave up', async () => {
    await using proxy = await MockProxy.start(node.clientAddress, ({ ':path': path }) =>
      path === membersMethod.path ? http(504) : undefined,
    )
    await using client = new BalsaClient({ endpoints: [proxy.address] })
    const change = await errorOf(client.changeMembers([{ action: 'update', id: 'n1' }]))
    assert.deepEqual([change.code, change.outcomeUnknown], ['UNAVAILABLE', true])
    const question = await errorOf(client.members())
    assert.deepEqual([question.code, question.outcomeUnknown], ['UNAVAILABLE', false])
  })

  it('reports the limit of a proxy that cuts off large requests, and loses no other requests', async () => {
    await using proxy = await MockProxy.start(node.clientAddress)
    proxy.maxBytes = 100_000
    await using client = new BalsaClient({ endpoints: [proxy.address] })
    const large = errorOf(client.put('large', Buffer.alloc(200_000), { timeoutMs: 1000 }))
    // Together, these exceed the byte limit of a stream.
    for (let i = 0; i < 4; i++) await client.put(`limited/${i}`, Buffer.alloc(40_000))
    const error = await large
    assert.deepEqual([error.code, error.outcomeUnknown], ['OUTCOME_UNKNOWN', true])
    assert.match(error.message, /possibly because a proxy limits the request size/)
    assert.equal(await client.count({ prefix: 'limited/' }), 4)
  })

  const [cert, key] = ['cert', 'key'].map((name) =>
    readFileSync(new URL(`../support/tls/${name}.pem`, import.meta.url)),
  )
  for (const [name, scheme, server, message] of [
    ['', '', createServer(), /HTTP\/1\.1 \(status 400\) instead of gRPC: enable HTTP\/2/],
    [', by TLS', 'https://', createSecureServer({ cert, key }), /does not support HTTP\/2: enable it/],
  ] as const) {
    it(`detects a server that speaks only HTTP/1.1${name}`, async () => {
      server.listen(0, '127.0.0.1')
      await once(server, 'listening')
      const endpoint = `${scheme}localhost:${(server.address() as AddressInfo).port}`
      const tls = scheme === '' ? undefined : { ca: cert }
      await using client = new BalsaClient({ endpoints: [endpoint], tls, timeoutMs: LONG_MS })
      for (const call of [() => client.put('k', 'v'), () => client.status()]) {
        const error = await errorOf(call())
        assert.equal(error.code, 'INVALID_ARGUMENT')
        assert.match(error.message, message)
      }
      server.close()
    })
  }
})

describe('a watch behind a proxy that has reached a node before', () => {
  it('tolerates refusals for a few seconds, as during a proxy restart, but not forever', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ endpoints: ['a:1'] })
    const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
    const next = new Outcome(watch[Symbol.asyncIterator]().next())
    await cluster.clock.advance(10)
    const refuse = (): void => {
      for (const { listener, isOpen } of cluster.watches)
        if (isOpen) listener.closed({ code: status.UNIMPLEMENTED, details: 'HTTP status 404' })
    }
    cluster.watches[0]!.listener.message(new Uint8Array(0))
    for (let second = 0; second < 9; second++) {
      refuse()
      await cluster.clock.advance(1000)
    }
    assert.equal(next.error, undefined)
    for (let second = 0; second < 4; second++) {
      refuse()
      await cluster.clock.advance(1000)
    }
    assert.match(String(next.error), /HTTP status 404/)
  })
})
