import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { dialTls } from '../../src/client/access/credentials.ts'
import type { TlsOptions } from '../../src/index.ts'
import { connectMethod } from '../../src/wire/services.ts'
import { DialedStream } from '../../src/rpc/client-stream.ts'
import { TestCluster, type TestNode } from '../support/cluster.ts'
import { PEER_TRANSPORTS } from './support/peer-transports.ts'
import { ClusterCertificates } from './support/tls.ts'

for (const transport of PEER_TRANSPORTS) {
  describe(`a cluster with TLS on ${transport}`, () => {
    let certificates: ClusterCertificates
    let cluster: TestCluster
    let ann: TlsOptions
    let crl: string

    before(async () => {
      certificates = await ClusterCertificates.create()
      ann = await certificates.client('ann')
      crl = join(certificates.dir, 'peers.crl')
      await writeFile(crl, await certificates.authority.list([]))
      const flags = {
        ...certificates.flags,
        '--peer-tls-crl': crl,
        '--tls-client-auth': 'on',
        '--peer-transport': transport,
      }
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

    it('disconnects a member whose certificate is revoked, until it loads a new one', async () => {
      const leader = await cluster.leader()
      const [member, other] = cluster.othersThan(leader.id) as [TestNode, TestNode]
      const issue = () => certificates.write('own', [member.id, '127.0.0.1'])
      const flags = await issue()
      await member.kill()
      member.start(flags)
      await cluster.converged()
      const cert = await readFile(flags['--peer-tls-cert']!, 'utf8')
      await writeFile(crl, await certificates.authority.list([{ cert, key: '' }]))
      await cluster.until('the revocation', () =>
        [leader, other].every(({ log }) => log.includes('it was revoked')),
      )
      await cluster.client({ nodes: [leader, other] }).put('secret', 'withheld')
      const statuses = await cluster.statuses()
      const lastIndexOf = (node: TestNode) => statuses.find(({ id }) => id === node.id)!.lastIndex!
      assert.ok(lastIndexOf(member) < lastIndexOf(leader))
      await cluster.until('the refusal', () =>
        member.log.includes('client certificate was rejected: it was revoked'),
      )
      await issue()
      await cluster.converged()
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
}
