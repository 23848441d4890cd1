import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { connect, type SecureContext, type TLSSocket } from 'node:tls'
import { dialTls } from '../../../src/client/access/credentials.ts'
import { TestCluster } from '../../support/cluster.ts'
import { PEER_TRANSPORTS } from '../support/peer-transports.ts'
import { ClusterCertificates } from '../support/tls.ts'
import { Writer } from '../support/writer.ts'

/** Connects as a client does, up to the end of the handshake. */
async function handshake(address: string, secureContext?: SecureContext): Promise<TLSSocket> {
  const [host, port] = address.split(':')
  const socket = connect({ host, port: Number(port), secureContext, rejectUnauthorized: false })
  await once(socket, 'secureConnect')
  return socket
}

async function serialOf(address: string): Promise<string> {
  const socket = await handshake(address)
  const { raw } = socket.getPeerCertificate()
  socket.destroy()
  return new X509Certificate(raw).serialNumber
}

describe('--peer-tls-shared', () => {
  it('admits a certificate that names no node, on grpc-js too', async () => {
    const certificates = await ClusterCertificates.create()
    const shared = await certificates.write('shared', ['127.0.0.1'])
    const flags = {
      ...certificates.flags,
      ...shared,
      '--peer-tls-shared': 'on',
      '--peer-transport': 'grpc-js',
    }
    await using cluster = await TestCluster.start({ nodes: 2, tls: await certificates.client('ann'), flags })
    await cluster.client().put('replicated', 'to both')
  })
})

describe('TLS under load', () => {
  for (const transport of PEER_TRANSPORTS) {
    it(`reloads certificates without a single failed operation on ${transport}`, async () => {
      const certificates = await ClusterCertificates.create()
      const tls = await certificates.client('ann')
      await using cluster = await TestCluster.start({
        tls,
        flags: { ...certificates.flags, '--peer-transport': transport },
      })
      // The first election may take more than one term.
      const term = await cluster.term()
      const writer = new Writer(cluster.client(), { prefix: 'r', inFlight: 32 })
      for (let round = 0; round < 3; round++) {
        await writer.more(100)
        const addresses = cluster.nodes.flatMap((node) => [node.clientAddress, node.peerAddress])
        const before = await serialOf(addresses[0]!)
        await certificates.renew()
        for (const address of addresses) {
          await cluster.until('the new certificate', async () =>
            (await serialOf(address)) === before ? undefined : true,
          )
        }
        // New clients and new connections between nodes use the new certificates.
        await cluster.client().put(`round ${round}`, 'served')
      }
      await writer.more(100)
      await writer.stop()
      assert.deepEqual([writer.failed, writer.unknown], [[], []])
      assert.equal(await cluster.term(), term)
    })
  }

  it('keeps its leader through 2,000 handshakes, half of them concurrent', async () => {
    const certificates = await ClusterCertificates.create()
    const tls = await certificates.client('ann')
    const times = { heartbeatMs: 100, electionMs: 1000 }
    await using cluster = await TestCluster.start({ tls, flags: certificates.flags, ...times })
    const term = await cluster.term()
    const { clientAddress } = await cluster.leader()
    const { context } = dialTls(tls)
    const shake = async (): Promise<void> => {
      const socket = await handshake(clientAddress, context)
      socket.destroy()
    }
    await Promise.all(Array.from({ length: 1000 }, shake))
    for (let i = 0; i < 100; i++) await Promise.all(Array.from({ length: 10 }, shake))
    assert.equal(await cluster.term(), term)
    await cluster.client().put('still', 'served')
  })
})
