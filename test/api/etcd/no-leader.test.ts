import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Client, credentials, Metadata, status, type ServiceError } from '@grpc/grpc-js'
import { peersOf, launchMember } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { ETCD_PROTOS } from './support/etcd-client.ts'

interface Method {
  readonly path: string
  readonly requestSerialize: (request: object) => Buffer
  readonly responseDeserialize: (bytes: Buffer) => unknown
}

const { Range } = ETCD_PROTOS['etcdserverpb.KV'] as unknown as { readonly Range: Method }
const KEY = Buffer.from('k').toString('base64')

describe('a node without a leader', () => {
  it('fails fast for etcd clients that require a leader, over gRPC and JSON', async () => {
    const member = { id: 'n1', dir: temporaryDirectory(), peers: await peersOf(3), clusterName: 'cut off' }
    await using node = await launchMember(member, { heartbeatMs: '10', electionMs: '50' })
    const client = new Client(node.clientAddress, credentials.createInsecure())
    const metadata = new Metadata()
    metadata.set('hasleader', 'true')
    const { path, requestSerialize, responseDeserialize } = Range
    const began = performance.now()
    const error = await new Promise<ServiceError | null>((resolve) =>
      client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        { key: Buffer.from('k') },
        metadata,
        resolve,
      ),
    )
    client.close()
    assert.deepEqual([error?.code, error?.details], [status.UNAVAILABLE, 'etcdserver: no leader'])
    const answers = [
      ['range', { key: KEY }],
      ['lease/keepalive', { ID: '7' }],
    ] as const
    for (const [route, request] of answers) {
      const response = await fetch(`http://${node.clientAddress}/v3/${route.replace('range', 'kv/range')}`, {
        method: 'POST',
        headers: { 'Grpc-Metadata-hasleader': 'true' },
        body: JSON.stringify(request),
      })
      assert.equal(response.status, 503, route)
      assert.match(await response.text(), /"message":"etcdserver: no leader"/)
    }
    assert.ok(performance.now() - began < 3000, 'an ordinary request waits for 5 s')
  })
})
