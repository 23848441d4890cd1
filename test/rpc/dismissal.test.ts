import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { Channel } from '../../src/rpc/channel.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import { Server } from '../../src/rpc/server.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'

const REQUEST = 'GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'

async function listen(t: TestContext): Promise<{ server: Server; port: number }> {
  const deps = { clock: systemClock(), logger: { warn() {} } }
  const server = new Server({
    maxRequestBytes: 1024,
    maxMessageBytes: 1024,
    windowBytes: 65_535,
    connections: new OpenConnections({ max: 10, spare: 0, refusal: 'full' }, deps),
    pages: createServer((_request, response) => response.end()),
  })
  server.addUnaryHandlers(new Map([['/test/Echo', (call: UnaryCall) => call.respond(call.request)]]))
  server.addStreamHandlers(new Map([['/test/Watch', () => {}]]))
  t.after(() => server.destroy())
  return { server, port: await server.listen('127.0.0.1', 0) }
}

describe('a server that dismisses its clients', () => {
  it('serves a call that crosses its GOAWAY, and does not wait for an open-ended stream', async (t) => {
    const { server, port } = await listen(t)
    const channel = new Channel(`127.0.0.1:${port}`, {})
    const echo = (): Promise<unknown> =>
      new Promise((succeeded, failed) =>
        channel.call('/test/Echo', Buffer.of(1), Infinity, { succeeded, failed }),
      )
    channel.stream('/test/Watch', { message() {}, closed() {} })
    await echo()
    server.dismissClients()
    await echo()
    await server.whenIdle(Infinity)
    await assert.rejects(echo(), { diagnosis: 'CONNECTION_REFUSED' })
  })

  it('serves one more request on an HTTP/1.1 connection, and closes one that stays idle', async (t) => {
    const { server, port } = await listen(t)
    const [used, idle] = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')]
    for (const socket of [used, idle]) {
      socket.write(REQUEST)
      await once(socket, 'data')
    }
    server.dismissClients()
    used.write(REQUEST)
    const [last, nothing] = await Promise.all([text(used), text(idle), server.whenIdle(Infinity)])
    assert.match(last, /^HTTP\/1.1 200 OK\r\nConnection: close\r\n/)
    assert.equal(nothing, '')
  })
})
