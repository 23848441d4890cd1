import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import tls from 'node:tls'
import { SocketMeter } from '../../src/server/socket-meter.ts'
import { MIB } from '../../src/common/units.ts'
import { Authority } from '../support/tls/authority.ts'

const host = '127.0.0.1'
const REQUEST = Buffer.alloc(MIB)
const RESPONSE = Buffer.alloc(3 * MIB)
const authority = await Authority.create()
const pair = await authority.issue('n1')
const { ca } = authority

async function expectCounted(
  t: TestContext,
  server: Server,
  call: (port: number) => Promise<unknown>,
): Promise<void> {
  const meter = new SocketMeter()
  t.after(() => meter.close())
  await once(server.listen(0, host), 'listening')
  await call((server.address() as AddressInfo).port)
  const whileOpen = meter.sentBytes
  await once(server.close(), 'close')
  assert.deepEqual(
    [whileOpen, meter.sentBytes].map((bytes) => Math.round(bytes / MIB)),
    [4, 4],
  )
}

describe('SocketMeter', () => {
  it('counts both ends of a TCP connection', (t) =>
    expectCounted(
      t,
      createServer({ allowHalfOpen: true }, (socket) =>
        socket.resume().on('end', () => socket.end(RESPONSE)),
      ),
      (port) => buffer(connect(port, host).end(REQUEST)),
    ))

  it('counts TLS on an existing socket once', (t) =>
    expectCounted(
      t,
      tls.createServer({ ...pair, allowHalfOpen: true }, (socket) =>
        socket.resume().on('end', () => socket.end(RESPONSE)),
      ),
      (port) => buffer(tls.connect({ ca, host, socket: connect(port, host) }).end(REQUEST)),
    ))

  it('adds one listener to a socket, however many nodes share the process', async (t) => {
    const server = createServer((socket) => socket.destroy())
    await once(server.listen(0, host), 'listening')
    t.after(() => server.close())
    const listenersWith = (count: number): number => {
      const meters = Array.from({ length: count }, () => new SocketMeter())
      const socket = connect((server.address() as AddressInfo).port, host)
      const listeners = socket.listenerCount('close')
      socket.destroy()
      for (const meter of meters) meter.close()
      return listeners
    }
    assert.equal(listenersWith(12), listenersWith(1))
  })

  for (const [name, protocol] of Object.entries({ http, https })) {
    it(`counts an upload over ${name} once`, (t) => {
      const respond: http.RequestListener = (request, response) =>
        request.resume().on('end', () => response.end(RESPONSE))
      const server = name === 'http' ? http.createServer(respond) : https.createServer(pair, respond)
      return expectCounted(t, server, (port) => {
        const options = { agent: false, ca, host, method: 'PUT', port }
        return new Promise((resolve) =>
          protocol.request(options, (response) => resolve(buffer(response))).end(REQUEST),
        )
      })
    })
  }
})
