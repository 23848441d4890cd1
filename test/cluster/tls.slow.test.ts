import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { dialTls } from '../../src/client/access/credentials.ts'
import type { TlsOptions } from '../../src/index.ts'
import { connectMethod } from '../../src/wire/services.ts'
import { DialedStream } from '../../src/rpc/client-stream.ts'
import { TestCluster } from '../support/cluster.ts'
import { ClusterCertificates } from './support/tls.ts'

describe('a cluster with TLS', () => {
  let certificates: ClusterCertificates
  let cluster: TestCluster
  let ann: TlsOptions

  before(async () => {
    certificates = await ClusterCertificates.create()
    ann = await certificates.client('ann')
    const flags = { ...certificates.flags, '--tls-client-auth': 'on' }
    cluster = await TestCluster.start({ tls: ann, flags })
  })
  after(async () => {
    await cluster[Symbol.asyncDispose]()
  })

  it('serves through every node, and clients find the leader at its advertised address', async () => {
    for (const node of cluster.nodes) {
      const client = cluster.client({ nodes: [node] })
      await client.put(node.id, 'here')
      assert.equal((await client.get(node.id))?.text(), 'here')
    }
  })

  it('allows only nodes on the peer port', async () => {
    const { peerAddress } = await cluster.leader()
    const { ca } = ann
    const say = (tls?: TlsOptions): Promise<string | undefined> =>
      new Promise((resolve) => {
        const listener = {
          message: () => resolve('an answer'),
          closed: (why?: { readonly details: string }) => resolve(why?.details),
        }
        const stream = new DialedStream(
          peerAddress,
          connectMethod.path,
          { tls: tls && dialTls(tls) },
          listener,
        )
        stream.send(Buffer.from('a Hello'))
      })
    assert.match((await say())!, /this port has TLS/)
    assert.match((await say({ ca }))!, /none was presented/)
    assert.match((await say(ann))!, /a client certificate was presented/)
  })

  it("rejects a member that presents another member's certificate", async () => {
    const leader = await cluster.leader()
    const [impostor, other] = cluster.othersThan(leader.id)
    await impostor!.kill()
    impostor!.start(await certificates.write('impostor', [other!.id, '127.0.0.1']))
    const words = `claims to be ${impostor!.id}, but its certificate is for impostor, ${other!.id}`
    await cluster.until('the refusal', () => (impostor!.log.includes(words) ? true : undefined))
    await cluster.client({ nodes: [leader, other!] }).put('still', 'served')
  })
})
