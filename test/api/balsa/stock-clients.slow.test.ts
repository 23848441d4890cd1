import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { after, before, describe, it } from 'node:test'
import type { ServiceDefinition } from '@grpc/grpc-js'
import { grpcFrame } from '../../../bench/etcd/h2load.ts'
import { BalsaClient } from '../../../src/client/client.ts'
import { KV_METHODS } from '../../../src/requests/kv-methods.ts'
import { errorIn } from '../../../src/wire/errors/error-detail.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { kvMethods } from '../../../src/wire/services.ts'
import { callUnary } from '../../cluster/support/unary.ts'
import { REQUESTS } from '../../requests/support/requests.ts'
import { allFeatures, type LiveNode, peersOf, launchMember } from '../../support/live-cluster.ts'
import { statusDetailsIn, type Trailers } from '../../support/status-details.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const login = { user: 'root', password: 'a long secret' }
const AS_ROOT = { authorization: `Basic ${btoa(`${login.user}:${login.password}`)}` }

/** Sends one message, and resolves to the headers and trailers of the response. */
async function call(node: LiveNode, path: string, request: Uint8Array, headers = {}): Promise<Trailers> {
  const session = connect(`http://${node.clientAddress}`)
  const stream = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    ...headers,
  })
  const fields: [string, string][] = []
  for (const event of ['response', 'trailers'])
    stream.on(event, (received: Record<string, string>) => fields.push(...Object.entries(received)))
  await once(stream.end(grpcFrame(Buffer.from(request))).resume(), 'end').finally(() => session.destroy())
  return new Map(fields)
}

const requestOf = (name: string): Uint8Array => REQUESTS[name as keyof typeof REQUESTS][0]?.[1] ?? NO_BYTES

describe('for a stock gRPC client', () => {
  let start: (id: string) => Promise<LiveNode>
  let nodes: [LiveNode, LiveNode]
  let client: BalsaClient

  before(async () => {
    const [peers, directory] = [await peersOf(2), temporaryDirectory()]
    start = (id) => launchMember({ id, dir: `${directory}/${id}`, peers, clusterName: 'stock' })
    nodes = await Promise.all([start('n1'), start('n2')])
    await allFeatures(nodes)
    client = new BalsaClient({ endpoints: [nodes[0].clientAddress], timeoutMs: 20_000, login })
    await client.changeAccessControl({ action: 'addUser', ...login })
    await client.changeAccessControl({ action: 'enable' })
    for (const node of nodes) await call(node, kvMethods.Get.path, requestOf('Get'), AS_ROOT)
  })

  after(async () => {
    await client.close()
    await Promise.all(nodes.map((node) => node.stop()))
  })

  it('every method has standard error details, whichever layer refuses the call', async () => {
    const paths = Object.values(loadProtos())
      .flatMap((definition) => ('format' in definition ? [] : Object.values(definition as ServiceDefinition)))
      .map(({ path }) => path)
    assert.ok(paths.includes(kvMethods.Watch.path))
    for (const path of paths) {
      const malformed = await call(nodes[0], path, Uint8Array.of(0x7f))
      assert.notEqual(malformed.get('grpc-status'), '0', path)
      assert.equal(statusDetailsIn(malformed).domain, 'balsa', path)
      const early = await call(nodes[0], path, NO_BYTES, { 'grpc-timeout': 'soon' })
      assert.equal(statusDetailsIn(early).metadata['not_executed'], 'true', path)
    }
  })

  it("the details agree with Balsa's own, at the leader and at a follower", async () => {
    const calls = Object.entries(KV_METHODS).map(([name, { path }]) => [path, requestOf(name)] as const)
    for (const node of nodes) {
      for (const [path, request] of [...calls, ['/balsa.v1.Cluster/Backup', NO_BYTES] as const]) {
        const trailers = await call(node, path, request)
        const { code, not_executed } = statusDetailsIn(trailers).metadata
        assert.deepEqual([code, not_executed], [errorIn(trailers)!.code, 'true'], path)
      }
    }
  })

  it('every node accepts a retry, and refuses a reused sequence number', async () => {
    const options = { metadata: AS_ROOT }
    const opened = await callUnary(nodes[0].clientAddress, 'OpenSession', {}, options)
    assert.ok('response' in opened)
    const header = { session: opened.response['session'], sequence: 1 }
    const put = ({ clientAddress }: LiveNode, value: string) =>
      callUnary(clientAddress, 'Put', { key: Buffer.from('k'), value: Buffer.from(value), header }, options)
    const first = await put(nodes[0], 'one')
    for (const node of nodes) {
      const reused = await put(node, 'two')
      assert.equal('detail' in reused && reused.detail?.diagnosis, 'SEQUENCE_REUSED')
      assert.deepEqual(await put(node, 'one'), first)
    }
  })

  it('every Kv method but Exchange waits for a leader, or needs none', async () => {
    const outcomeOf = async (name: string): Promise<string> => {
      const { path } = kvMethods[name as keyof typeof kvMethods]
      const trailers = await call(nodes[0], path, requestOf(name), AS_ROOT)
      return trailers.get('grpc-status') === '0' ? 'ok' : statusDetailsIn(trailers).reason
    }
    assert.equal(await outcomeOf('IssueToken'), 'ok')
    await nodes[1].stop()
    await until('the node to have no leader', async () => {
      const { nodes: statuses } = await client.status()
      return statuses.some(({ role }) => role === 'preCandidate')
    })
    const names = Object.keys(kvMethods).filter((name) => name !== 'Exchange' && name !== 'Watch')
    const outcomes = names.map(async (name) => [name, await outcomeOf(name)])

    const { Watch } = loadProtos()['balsa.v1.Kv'] as ServiceDefinition
    const session = connect(`http://${nodes[0].clientAddress}`)
    try {
      const headers = {
        ':method': 'POST',
        ':path': Watch!.path,
        'content-type': 'application/grpc',
        ...AS_ROOT,
      }
      const watch = session.request(headers).end(grpcFrame(Watch!.requestSerialize({})))
      let received = ''
      watch.on('data', (bytes: Buffer) => (received += bytes.toString()))
      await once(session, 'remoteSettings')
      assert.equal(await outcomeOf('IssueToken'), 'ok')
      nodes[1] = await start('n2')
      const failures = (await Promise.all(outcomes)).filter(([, outcome]) => outcome !== 'ok')
      assert.deepEqual(failures, [['CloseSession', 'SESSION_EXPIRED']])
      await until('the watch to report the put', () => received.includes('a/1'))
    } finally {
      session.destroy()
    }
  })
})
