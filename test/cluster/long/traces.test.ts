import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import https from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { beforeEach, describe, it, type TestContext } from 'node:test'
import * as grpc from '@grpc/grpc-js'
import { pino } from 'pino'
import { BalsaClient } from '../../../src/client/client.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { startNode } from '../../../src/server/node.ts'
import { startTracing } from '../../../src/telemetry/tracing/tracing.ts'
import { kvMethods } from '../../../src/wire/services.ts'
import { allFeatures, peersOf } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority, type Pair } from '../../support/tls/authority.ts'
import { until } from '../../support/until.ts'

interface Span {
  readonly name: string
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly attributes: Attributes
  readonly status: { readonly code?: number }
}

type Attributes = { key: string; value: { stringValue?: string; intValue?: number } }[]

type ServerTls = Pair & { readonly ca: string }

function valuesOf(attributes: Attributes): Record<string, string | number | undefined> {
  return Object.fromEntries(attributes.map(({ key, value }) => [key, value.stringValue ?? value.intValue]))
}

const NODE = {
  id: 'n1',
  version: '',
  clusterName: 'balsa',
  cluster: () => ({ clusterId: new Uint8Array(16) }),
  address: () => undefined,
}

const CALLER = 'cd'.repeat(8)

/** Starts an OTLP receiver and points the environment to it. Returns the bodies that it gets. */
async function collector(t: TestContext, status = 200, answer = '', tls?: ServerTls): Promise<string[]> {
  const bodies: string[] = []
  const server = tls ? https.createServer({ ...tls, requestCert: true }) : createServer()
  server.on('request', (request: IncomingMessage, response: ServerResponse) => {
    void buffer(request).then((body) => {
      bodies.push(body.toString())
      response.writeHead(status, { connection: 'close' }).end(answer)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  sendTo((server.address() as AddressInfo).port, tls)
  return bodies
}

/** Like `collector`, for gRPC. */
async function grpcCollector(t: TestContext, tls?: ServerTls): Promise<string[]> {
  const server = new grpc.Server()
  t.after(() => server.forceShutdown())
  const bodies: string[] = []
  const Export: grpc.handleUnaryCall<Buffer, Buffer> = ({ request }, answer) => {
    bodies.push(request.toString())
    answer(null, Buffer.alloc(0))
  }
  const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export'
  server.addService({ Export: { ...kvMethods.Put, path } }, { Export })
  const credentials = tls
    ? grpc.ServerCredentials.createSsl(
        Buffer.from(tls.ca),
        [{ cert_chain: Buffer.from(tls.cert), private_key: Buffer.from(tls.key) }],
        true,
      )
    : grpc.ServerCredentials.createInsecure()
  const port = await new Promise<number>((resolve) =>
    server.bindAsync('127.0.0.1:0', credentials, (_, bound) => resolve(bound)),
  )
  sendTo(port, tls)
  process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'grpc'
  return bodies
}

function sendTo(port: number, tls: ServerTls | undefined): void {
  process.env.OTEL_EXPORTER_OTLP_ENDPOINT = `${tls ? 'https://localhost' : 'http://127.0.0.1'}:${port}`
}

function spansIn(body: string): Span[] {
  const { resourceSpans } = JSON.parse(body) as { resourceSpans: { scopeSpans: { spans: Span[] }[] }[] }
  return resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap(({ spans }) => spans))
}

describe('traces', () => {
  let log = ''
  const logger = pino({}, { write: (line) => void (log += line) })
  const start = () => startTracing(NODE, logger)

  async function sendOne(): Promise<void> {
    const tracer = (await start())!
    tracer.startSpan('balsa', 'the last span', {}).end(0)
    await tracer.close()
  }

  beforeEach(() => {
    log = ''
    for (const name of Object.keys(process.env)) if (name.startsWith('OTEL_')) process.env[name] = ''
  })

  it('follow a put from its caller to the disks of a majority, through every node', async (t) => {
    const bodies = await collector(t)
    process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'http/json'
    process.env.OTEL_TRACES_SAMPLER = 'parentbased_always_off'
    process.env.OTEL_BSP_SCHEDULE_DELAY = '10'
    const peers = await peersOf(3)
    const nodes = await Promise.all(
      peers.split(',').map((peer) => {
        const [id, peerListen] = peer.split('=')
        const flags = {
          id,
          peers,
          peerListen,
          listen: '127.0.0.1:0',
          data: temporaryDirectory(),
          electionMs: '5000',
        }
        return startNode(resolveConfig({ flags, env: {} }).config, { logger, version: '', traces: true })
      }),
    )
    t.after(() => Promise.all(nodes.map((node) => node.stop())))
    await allFeatures(nodes)
    const endpoints = nodes.map(({ clientAddress }) => clientAddress)

    let traces = 0
    /** Checks the trace of a put, and returns the number of nodes that it went through. */
    async function hopsOf(method: string, put: (traceparent: string) => Promise<unknown>): Promise<number> {
      const id = String(++traces).padStart(32, '0')
      await put(`00-${id}-${CALLER}-01`)
      const under = (parent: string) =>
        bodies.flatMap(spansIn).filter((span) => span.traceId === id && span.parentSpanId === parent)
      for (let hops = 1, parent = CALLER; ; hops++) {
        const expected = hops === 1 ? method : 'balsa.v1.Kv/Put'
        parent = (await until('a span', () => under(parent).find(({ name }) => name === expected))).spanId
        const children = under(parent)
        if (children.some(({ name }) => name === 'forward')) continue
        assert.deepEqual(
          children.slice(0, 3).map(({ name }) => name),
          ['queue', 'commit', 'apply'],
        )
        const disks = children.slice(3).map(({ attributes }) => attributes[0]!.value.stringValue)
        assert.ok(new Set(disks).size >= 2, String(disks))
        return hops
      }
    }

    const byLibrary = await hopsOf('balsa.v1.Kv/Put', async (traceparent) => {
      await using client = new BalsaClient({
        endpoints,
        timeoutMs: 30_000,
        hooks: { onStart: () => ({ traceparent }) },
      })
      await client.put('secret', 'v')
    })
    assert.equal(byLibrary, 1)

    const byJson = async (endpoint: string, traceparent: string) => {
      const request = { method: 'POST', headers: { traceparent }, body: '{"key":"aw==","value":"dg=="}' }
      assert.match(await (await fetch(`http://${endpoint}/v3/kv/put`, request)).text(), /revision/)
    }
    const byGrpc = (endpoint: string, traceparent: string) => {
      const client = new grpc.Client(endpoint, grpc.credentials.createInsecure(), {
        'grpc.enable_http_proxy': 0,
      })
      const same = (bytes: Buffer): Buffer => bytes
      const metadata = grpc.Metadata.fromHttp2Headers({ traceparent })
      return new Promise<void>((resolve, reject) => {
        client.makeUnaryRequest(
          '/etcdserverpb.KV/Put',
          same,
          same,
          Buffer.from('\n\x01k\x12\x01v'),
          metadata,
          (error) => (error ? reject(error) : resolve()),
        )
      }).finally(() => client.close())
    }
    for (const put of [byJson, byGrpc]) {
      await put(endpoints[0]!, 'nonsense')
      await put(endpoints[0]!, `00-${'ab'.repeat(16)}-${CALLER}-00`)
      const hops: number[] = []
      for (const endpoint of endpoints)
        hops.push(await hopsOf('etcdserverpb.KV/Put', (traceparent) => put(endpoint, traceparent)))
      assert.deepEqual(hops.sort(), [1, 2, 2])
    }
    assert.equal(new Set(bodies.flatMap(spansIn).map(({ traceId }) => traceId)).size, traces)
    assert.doesNotMatch(bodies.join(), /secret/)
  })

  it('are sent as protobuf on shutdown, with a warning if the collector refuses', async (t) => {
    const bodies = await collector(t, 400)
    process.env.OTEL_SERVICE_NAME = 'our-store'
    await sendOne()
    await until('the warning', () => log.includes('cannot send traces'))
    assert.match(bodies[0]!, /^\n.*our-store.*the last span/s)
  })

  it('are sent over gRPC', async (t) => {
    const bodies = await grpcCollector(t)
    await sendOne()
    await until('the span', () => bodies.join().includes('the last span'))
  })

  for (const protocol of ['HTTP', 'gRPC'])
    it(`are sent over ${protocol} with mutual TLS, although the files are indented`, async (t) => {
      const authority = await Authority.create()
      const { cert, key } = await authority.issue('n1', { use: 'client' })
      const dir = temporaryDirectory()
      const files = { CERTIFICATE: authority.ca, CLIENT_CERTIFICATE: cert, CLIENT_KEY: key }
      for (const [name, text] of Object.entries(files)) {
        writeFileSync(join(dir, name), text.replaceAll(/^/gm, '  '))
        process.env[`OTEL_EXPORTER_OTLP_${name}`] = join(dir, name)
      }
      const tls = { ca: authority.ca, ...(await authority.issue('localhost')) }
      const bodies = await (protocol === 'gRPC' ? grpcCollector(t, tls) : collector(t, 200, '', tls))
      await sendOne()
      await until('the span', () => bodies.join().includes('the last span'), { evidence: () => log })
    })

  it('warn about a client certificate whose key is missing or wrong', async (t) => {
    const authority = await Authority.create()
    const tls = { ca: authority.ca, ...(await authority.issue('localhost')) }
    await grpcCollector(t, tls)
    const setFile = (name: string, text: string) => {
      const path = join(temporaryDirectory(), name)
      writeFileSync(path, text)
      process.env[`OTEL_EXPORTER_OTLP_${name}`] = path
    }
    setFile('CLIENT_CERTIFICATE', (await authority.issue('n1', { use: 'client' })).cert)
    await sendOne()
    assert.match(log, /using no client certificate: set both .*cannot send traces/s)
    setFile('CLIENT_KEY', tls.key)
    assert.equal(await start(), undefined)
    assert.match(log, /tracing disabled: OTEL_EXPORTER_OTLP_CLIENT_KEY must be/)
  })

  it('are rate-limited per second, separately for callers that trace', async (t) => {
    await collector(t)
    const tracer = (await start())!
    let now = Date.now()
    t.mock.method(Date, 'now', () => now)
    assert.equal(
      Array.from({ length: 300 }, () => tracer.startSpan('balsa', 'a', {}).isSampled).filter(Boolean).length,
      50,
    )
    assert.ok(
      tracer.startSpan('balsa', 'a', { trace: { traceparent: `00-${'ab'.repeat(16)}-${CALLER}-01` } })
        .isSampled,
    )
    now += 1000
    assert.ok(tracer.startSpan('balsa', 'a', {}).isSampled)
    await tracer.close()
  })

  it('name the method and status of each API, and tell clusters apart', async (t) => {
    const bodies = await collector(t)
    process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'http/json'
    process.env.OTEL_PROPAGATORS = 'b3'
    process.env.OTEL_RESOURCE_ATTRIBUTES = 'host.name=ours'
    const peers = await peersOf(1)
    const [id, peerListen] = peers.split('=')
    const flags = { id, peers, peerListen, listen: '127.0.0.1:0', data: temporaryDirectory() }
    const node = await startNode(resolveConfig({ flags, env: {} }).config, {
      logger,
      version: '',
      traces: true,
    })
    t.after(() => node.stop())
    await allFeatures([node])
    const origin = `http://${node.clientAddress}`
    const b3 = `${'ab'.repeat(16)}-${CALLER}-1`
    for (const [path, body] of [
      ['/v3/kv/range', '{"key":"aw==","revision":999}'],
      ['/v3/maintenance/status', '{}'],
      ['/v3/lock/lock', '{"name":"aw=="}'],
      ['/v3/maintenance/snapshot', '{}'],
      ['/console/api/listKeys', '{"prefix":"","from":""}'],
    ] as const) {
      const headers = { b3, ...(path.startsWith('/console') && { origin }) }
      await (await fetch(origin + path, { method: 'POST', headers, body })).text()
    }
    {
      const traceparent = `00-${'ab'.repeat(16)}-${CALLER}-01`
      await using client = new BalsaClient({
        endpoints: [node.clientAddress],
        hooks: { onStart: () => ({ traceparent }) },
      })
      await assert.rejects(client.get('k', { revision: 999 }))
    }
    await node.stop()

    const spans = bodies.flatMap(spansIn)
    const calls = spans.filter(({ parentSpanId }) => parentSpanId === CALLER)
    assert.deepEqual(
      calls.map(({ name, attributes }) => [name, valuesOf(attributes)['rpc.response.status_code']]),
      [
        ['etcdserverpb.KV/Range', 'OUT_OF_RANGE'],
        ['etcdserverpb.Maintenance/Status', 'OK'],
        ['v3lockpb.Lock/Lock', 'OK'],
        ['etcdserverpb.Maintenance/Snapshot', 'OK'],
        ['balsa.Console/listKeys', 'OK'],
        ['balsa.v1.Kv/Get', 'INVALID_ARGUMENT'],
      ],
    )
    assert.deepEqual(
      spans.filter(({ status }) => status.code === 2),
      [],
    )
    assert.equal(spans.filter(({ name }) => name.startsWith('balsa.v1.')).length, 1)
    const range = valuesOf(calls[0]!.attributes)
    assert.equal(range['rpc.system.name'], 'grpc')
    assert.equal(range['rpc.method'], 'etcdserverpb.KV/Range')
    assert.equal(range['error.type'], undefined)
    assert.equal(range['client.address'], '127.0.0.1')
    assert.equal(`${range['server.address']}:${range['server.port']}`, node.clientAddress)
    const { resourceSpans } = JSON.parse(bodies.at(-1)!) as {
      resourceSpans: { resource: { attributes: Attributes } }[]
    }
    const resource = valuesOf(resourceSpans[0]!.resource.attributes)
    assert.equal(resource['service.instance.id'], id)
    assert.equal(resource['host.name'], 'ours')
    assert.match(String(resource['balsa.cluster.identity']), /^[\da-f]{16,}$/)
  })

  it('count only the faults of the server as errors', async (t) => {
    const bodies = await collector(t)
    process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'http/json'
    const tracer = (await start())!
    for (let code = 0; code <= 16; code++) tracer.startSpan('balsa', 'a', {}).end(code)
    await tracer.close()
    const failed = bodies.flatMap(spansIn).filter(({ status }) => status.code === 2)
    assert.deepEqual(
      failed.map(({ attributes }) => valuesOf(attributes)['error.type']),
      ['UNKNOWN', 'DEADLINE_EXCEEDED', 'UNIMPLEMENTED', 'INTERNAL', 'UNAVAILABLE', 'DATA_LOSS'],
    )
  })

  it('neither continue nor forward a context without a propagator', async (t) => {
    await collector(t)
    process.env.OTEL_PROPAGATORS = 'none'
    const tracer = (await start())!
    const span = tracer.startSpan('balsa', 'a', {
      trace: { traceparent: `00-${'ab'.repeat(16)}-${CALLER}-01` },
    })
    assert.notEqual(span.traceId, 'ab'.repeat(16))
    assert.equal(span.context(), undefined)
    await tracer.close()
  })

  it("log the SDK's diagnostics once, without the secrets in headers", async (t) => {
    const partialSuccess = { rejectedSpans: 1, errorMessage: 'token hunter2 is over its quota' }
    await collector(t, 200, JSON.stringify({ partialSuccess }))
    process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'http/json'
    process.env.OTEL_EXPORTER_OTLP_HEADERS = 'authorization=Bearer%20hunter2'
    process.env.OTEL_BSP_MAX_EXPORT_BATCH_SIZE = '1'
    const tracer = (await start())!
    for (const name of ['a', 'b', 'c']) tracer.startSpan('balsa', name, {}).end(0)
    await tracer.close()
    assert.equal(log.match(/token \[redacted\] is over its quota/g)?.length, 1)
    assert.doesNotMatch(log, /hunter2/)
  })

  it('warn only once about a value that the SDK also reads', async (t) => {
    await collector(t)
    process.env.OTEL_TRACES_SAMPLER = 'TraceIdRatio'
    process.env.OTEL_TRACES_SAMPLER_ARG = '1%'
    await sendOne()
    assert.equal(log.match(/"level":40/g)?.length, 1)
    assert.match(log, /OTEL_TRACES_SAMPLER_ARG/)
  })
})
