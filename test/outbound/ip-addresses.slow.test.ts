import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { type AddressInfo, connect, type Server, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it, type TestContext } from 'node:test'
import { createServer } from 'node:tls'
import { pino } from 'pino'
import { systemClock } from '../../src/common/clock.ts'
import { BalsaClient as GrpcJsClient } from '../../src/grpc-js.ts'
import { BalsaClient } from '../../src/index.ts'
import { sendRequest } from '../../src/outbound/http-request.ts'
import { EtcdConnection } from '../../src/standby/etcd-connection.ts'
import { startTracing } from '../../src/telemetry/tracing/tracing.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Authority } from '../support/tls/authority.ts'

const authority = await Authority.create()
const { ca } = authority

const original = process.env
beforeEach(() => void (process.env = {}))
afterEach(() => void (process.env = original))

/** Makes a request to `address`, which is `host` and a port. */
type Dial = (t: TestContext, address: string, host: string) => Promise<unknown>

/** Nodes dial their peers, and the CLI its nodes, as the library does. S3 and issuers use `sendRequest`. */
const CLIENTS: Readonly<Record<string, Dial>> = {
  'the library': (t, address) => get(t, address),
  'the library on grpc-js': (t, address) => get(t, address, GrpcJsClient),
  'a standby of etcd': (t, address) => {
    const connection = new EtcdConnection(
      address,
      { endpoints: [address], tls: { ca }, login: undefined },
      systemClock(),
    )
    t.after(() => connection.close())
    return connection.unary('KV.Range', {})
  },
  'an HTTP request': (t, address) => request(t, address),
  'an HTTP request through a proxy with TLS': async (t, address, host) => {
    const proxy = https.createServer(await authority.issue('proxy', { names: [host] }))
    return request(t, address, new URL(`https://${await tunnel(t, proxy, host, address)}`))
  },
  'a trace over HTTP': (_, address) => trace('http/protobuf', `https://${address}`),
  'a trace over gRPC': (_, address) => trace('grpc', `https://${address}`),
  'a trace over gRPC, without a scheme': (_, address) => trace('grpc', address),
  'a trace over gRPC through a proxy': async (t, address) => {
    process.env.grpc_proxy = `http://${await tunnel(t, http.createServer(), '127.0.0.1', address)}`
    return trace('grpc', `https://${address}`)
  },
}

const IPV6 = {
  what: 'IPv6',
  isMet: Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1')),
}

for (const host of ['127.0.0.1', '::1']) {
  describe(`TLS to ${host}`, host === '::1' ? needs(IPV6) : {}, () => {
    for (const [name, dial] of Object.entries(CLIENTS)) {
      it(`${name} sends no server name, and accepts only a certificate for that address`, async (t) => {
        assert.equal(await outcomeOf(t, dial, host, [host]), 'a request without a server name')
        assert.equal(await outcomeOf(t, dial, host, ['localhost', '127.0.0.2', '::2']), 'no request')
      })
    }
  })
}

/** What a server with a certificate for `names` sees on its first connection. */
async function outcomeOf(t: TestContext, dial: Dial, host: string, names: string[]): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>()
  const pair = await authority.issue('server', { names })
  const server = createServer({ ...pair, ALPNProtocols: ['h2', 'http/1.1'] }, (socket) => {
    const name = socket.servername ? `for ${socket.servername}` : 'without a server name'
    socket.on('error', () => {}).on('close', () => resolve('no request'))
    socket.once('data', () => {
      resolve(`a request ${name}`)
      socket.destroy()
    })
  }).on('tlsClientError', () => resolve('no request'))
  // The server never responds.
  dial(t, await listen(t, server, host), host).catch(() => {})
  return promise
}

async function listen(t: TestContext, server: Server, host: string): Promise<string> {
  server.on('connection', (socket) => t.after(() => socket.destroy()))
  await once(server.listen(0, host), 'listening')
  t.after(() => server.close())
  return `${host.includes(':') ? `[${host}]` : host}:${(server.address() as AddressInfo).port}`
}

/** Makes `proxy` a proxy for `target`, and returns its address. */
function tunnel(t: TestContext, proxy: http.Server, host: string, target: string): Promise<string> {
  const { hostname, port } = new URL(`http://${target}`)
  proxy.on('connect', (_, client: Socket) => {
    const upstream = connect(Number(port), hostname.replaceAll(/[[\]]/g, ''))
    for (const socket of [client, upstream])
      socket.on('error', () => {}).on('close', () => [client.destroy(), upstream.destroy()])
    client.write('HTTP/1.1 200 OK\r\n\r\n')
    client.pipe(upstream).pipe(client)
  })
  return listen(t, proxy, host)
}

function get(t: TestContext, address: string, Client = BalsaClient): Promise<unknown> {
  const client = new Client({ endpoints: [address], tls: { ca } })
  t.after(() => client.close())
  return client.get('key')
}

function request({ signal }: TestContext, address: string, proxy?: URL): Promise<unknown> {
  const options = { proxy, ca, signal, idleTimeoutMs: 60_000, maxResponseBytes: 0, keepAlive: false }
  return sendRequest(new URL(`https://${address}`), { method: 'GET', headers: {}, body: [] }, options)
}

async function trace(protocol: string, endpoint: string): Promise<void> {
  const file = join(temporaryDirectory(), 'ca.pem')
  writeFileSync(file, ca)
  Object.assign(process.env, {
    OTEL_EXPORTER_OTLP_PROTOCOL: protocol,
    OTEL_EXPORTER_OTLP_ENDPOINT: endpoint,
    OTEL_EXPORTER_OTLP_CERTIFICATE: file,
  })
  const cluster = () => ({ clusterId: new Uint8Array(16) })
  const node = { id: 'n1', version: '', clusterName: 'balsa', cluster, address: () => undefined }
  const tracer = (await startTracing(node, pino({ level: 'silent' })))!
  tracer.startSpan('balsa', 'span', {}).end(0)
  await tracer.close()
}
