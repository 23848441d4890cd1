import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, request, type IncomingMessage } from 'node:http'
import { connect } from 'node:http2'
import { connect as connectPlain } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { METRICS } from '../../src/telemetry/metrics.ts'
import type { RunningNode } from '../../src/server/node.ts'
import { healthClient } from '../requests/support/plain-client.ts'
import { http2Request } from '../support/http2-requests.ts'
import { launchLiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

interface PageResponse {
  readonly status: number | undefined
  readonly headers: IncomingMessage['headers']
  readonly text: string
}

async function fetchPage(
  node: RunningNode,
  path: string,
  more: { method?: string; agent?: Agent } = {},
): Promise<PageResponse> {
  const outgoing = request(`http://${node.clientAddress}${path}`, more)
  outgoing.end()
  const [answer] = (await once(outgoing, 'response')) as [IncomingMessage]
  const pieces: Buffer[] = []
  for await (const piece of answer) pieces.push(piece as Buffer)
  return { status: answer.statusCode, headers: answer.headers, text: Buffer.concat(pieces).toString() }
}

async function grpcHealth(node: RunningNode, service: string): Promise<unknown> {
  const client = healthClient(node.clientAddress)
  try {
    return (await client.call('check', { service }))['status']
  } finally {
    client.close()
  }
}

/** The samples of a scrape, by name and labels. Throws if a line is neither a comment nor a sample. */
function parse(text: string): Map<string, number> {
  const samples = new Map<string, number>()
  for (const line of text.split('\n')) {
    if (line === '' || line.startsWith('# HELP ') || line.startsWith('# TYPE ')) continue
    const [, name, value] = /^([a-z_0-9]+(?:\{[a-z]+="[^"]*"(?:,[a-z]+="[^"]*")*\})?) (\S+)$/.exec(line) ?? []
    assert.ok(name !== undefined && !Number.isNaN(Number(value)), `not a sample: ${line}`)
    assert.ok(!samples.has(name), `${name} is there twice`)
    samples.set(name, Number(value))
  }
  return samples
}

describe("a node's HTTP endpoints", () => {
  let node: RunningNode
  let client: BalsaClient

  before(async () => {
    node = await startLiveNode()
    client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put('k', 'v')
    await client.get('k')
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  it('report that it is live and ready, as does gRPC', async () => {
    const live = await fetchPage(node, '/livez')
    assert.deepEqual([live.status, live.text], [200, '[+]node ok: running\nlivez check passed\n'])
    const ready = await fetchPage(node, '/readyz?verbose')
    assert.equal(ready.status, 200)
    assert.match(
      ready.text,
      /^\[\+\]node ok: running\n\[\+\]leader ok: this node is the leader in term \d+\n\[\+\]state ok: loaded\n\[\+\]replication ok: caught up\nreadyz check passed\n$/,
    )
    assert.equal(await grpcHealth(node, ''), 'SERVING')
    assert.equal(await grpcHealth(node, 'balsa.v1.Kv'), 'SERVING')
  })

  it('show a single check, by its Balsa or etcd name', async () => {
    for (const [path, words] of [
      ['/livez/node', '[+]node ok: running\nlivez check passed\n'],
      ['/livez/serializable_read', '[+]node ok: running\nlivez check passed\n'],
      ['/readyz/state?verbose', '[+]state ok: loaded\nreadyz check passed\n'],
      ['/readyz/serializable_read', '[+]state ok: loaded\nreadyz check passed\n'],
    ] as const) {
      const { status, text } = await fetchPage(node, path)
      assert.deepEqual([status, text], [200, words], path)
    }
    const leader = await fetchPage(node, '/readyz/linearizable_read')
    assert.match(leader.text, /^\[\+\]leader ok: this node is the leader in term \d+\nreadyz check passed\n$/)
    const unknown = await fetchPage(node, '/readyz/nosuch')
    assert.deepEqual(
      [unknown.status, unknown.text],
      [404, 'Not found. Available checks for /readyz: node, leader, state, replication.\n'],
    )
    for (const path of ['/livez/', '/livez/leader', '/metrics/x'])
      assert.equal((await fetchPage(node, path)).status, 404, path)
  })

  it('count the open watches', async () => {
    const count = async () => parse((await fetchPage(node, '/metrics')).text).get('balsa_watches')
    await using watcher = new BalsaClient({ endpoints: [node.clientAddress] })
    await watcher.watch({ prefix: 'k' }).begun
    assert.equal(await count(), 1)
    await watcher.close()
    await until('the watch to end', async () => (await count()) === 0)
  })

  it('respond to HEAD without a body, and reject other methods and paths', async () => {
    const get = await fetchPage(node, '/readyz')
    const head = await fetchPage(node, '/readyz', { method: 'HEAD' })
    assert.deepEqual([head.status, head.text], [200, ''])
    assert.equal(head.headers['content-length'], String(get.text.length))
    const post = await fetchPage(node, '/readyz', { method: 'POST' })
    assert.deepEqual([post.status, post.headers.allow], [405, 'GET, HEAD'])
    for (const path of ['/', '/healthz', '/toString']) {
      const { status, text } = await fetchPage(node, path)
      assert.equal(status, 404)
      assert.match(text, /\/livez, \/readyz, \/metrics/)
    }
  })

  it('work over HTTP/2, with gRPC on the same connection', async () => {
    const session = connect(`http://${node.clientAddress}`)
    for (const [method, path] of [
      ['GET', '/readyz'],
      ['HEAD', '/readyz?verbose'],
      ['POST', '/readyz'],
      ['GET', '/'],
    ] as const) {
      const { status, headers, text } = await fetchPage(node, path, { method })
      const answer = await http2Request(session, { ':method': method, ':path': path })
      assert.deepEqual([answer.status, answer.body.toString()], [status, text])
      for (const name of ['content-type', 'content-length', 'cache-control', 'allow'])
        assert.equal(answer.headers[name], headers[name], name)
    }
    const { body } = await http2Request(session, { ':path': '/metrics' })
    assert.equal(parse(body.toString()).get('balsa_ready'), 1)
    const check = {
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
    }
    assert.deepEqual(
      (await http2Request(session, check, Buffer.alloc(5))).body,
      Buffer.of(0, 0, 0, 0, 2, 8, 1),
    )
    session.destroy()
  })

  it('accept an absolute URL, as proxies send it', async () => {
    for (const [target, status] of [
      ['http://any.name/livez', 200],
      ['HTTPS://any.name:7001/livez?verbose', 200],
      ['http://any.name/version', 200],
      ['http://any.name', 404],
      ['http://any.name?/livez', 404],
      ['/http://any.name/livez', 404],
    ] as const) {
      const outgoing = request(`http://${node.clientAddress}`, { path: target }).end()
      const [answer] = (await once(outgoing, 'response')) as [IncomingMessage]
      answer.resume()
      assert.equal(answer.statusCode, status, target)
    }
  })

  it('limit request headers', async () => {
    const socket = connectPlain(Number(node.clientAddress.split(':')[1]), '127.0.0.1')
    socket.write(`GET /livez HTTP/1.1\r\nHost: x\r\nX: ${'x'.repeat(17_000)}\r\n\r\n`)
    const [answer] = (await once(socket, 'data')) as [Buffer]
    assert.match(answer.toString(), /^HTTP\/1.1 431 /)
    socket.destroy()
  })

  it('are not served on the peer port', async () => {
    const socket = connectPlain(Number(node.peerAddress.split(':')[1]), '127.0.0.1')
    let answered = false
    socket.on('data', () => (answered = true))
    socket.on('error', () => {})
    socket.write('GET /livez HTTP/1.1\r\nHost: x\r\n\r\n')
    await once(socket, 'close')
    assert.equal(answered, false)
  })

  it('serve metrics on the same port as gRPC', async () => {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    const work = Array.from({ length: 32 }, (_, i) => client.put(`k${i}`, 'v'))
    const { status, headers, text } = await fetchPage(node, '/metrics', { agent })
    await Promise.all(work)
    assert.equal(status, 200)
    assert.match(headers['content-type']!, /^text\/plain; version=0\.0\.4/)
    const first = parse(text)
    const samples = parse((await fetchPage(node, '/metrics', { agent })).text)
    agent.destroy()
    for (const { name, type } of METRICS) {
      assert.ok(text.includes(`# TYPE ${name} ${type}\n`), `${name} is missing`)
    }
    assert.equal(samples.get('balsa_build_info{version="1.2.3",commit="1a2b3c4d"}'), 1)
    assert.equal(samples.get('balsa_ready'), 1)
    assert.equal(samples.get('balsa_raft_role{role="leader"}'), 1)
    assert.equal(samples.get('balsa_raft_leader_changes_total'), 1)
    assert.equal(samples.get('balsa_requests_total{method="Put"}'), 33)
    assert.equal(samples.get('balsa_request_duration_seconds_count{method="Put"}'), 3, 'one in 16')
    assert.equal(samples.get('balsa_request_duration_seconds_bucket{method="Put",le="+Inf"}'), 3)
    assert.equal(samples.get('balsa_requests_total{method="Get"}'), 1)
    assert.ok(samples.get('balsa_log_write_duration_seconds_sum')! > 0)
    assert.ok(samples.get('balsa_log_bytes')! > 0)
    assert.ok(samples.get('balsa_raft_applied_index')! >= first.get('balsa_raft_applied_index')!)
    assert.ok(samples.get('balsa_connections{port="clients"}')! >= 2, 'the client, and this one')
  })
})

it('a node without a majority is live but not ready, and reports why', async () => {
  const node = await launchLiveNode({ peers: 'n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3' })
  try {
    assert.equal((await fetchPage(node, '/livez')).status, 200)
    assert.equal((await fetchPage(node, '/readyz/leader')).status, 503)
    assert.equal((await fetchPage(node, '/readyz/state')).status, 503, 'it has never had any data')
    const { status, text } = await fetchPage(node, '/readyz')
    assert.equal(status, 503)
    assert.match(text, /^\[-\]leader failed: no leader is known; 0 of 2 peers are connected$/m)
    assert.match(text, /^readyz check failed$/m)
    assert.equal(await grpcHealth(node, 'balsa.v1.Kv'), 'NOT_SERVING')
    assert.equal(parse((await fetchPage(node, '/metrics')).text).get('balsa_ready'), 0)
  } finally {
    await node.stop()
  }
})
