import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeConfig } from '../../src/config/config.ts'
import { PeerChannels } from '../../src/requests/peer-channels.ts'
import { Channel } from '../../src/rpc/channel.ts'
import type { StreamStatus } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import { peerStackOf } from '../../src/server/peer-stack.ts'
import { NODE_HEADER, nodeHeaderOf } from '../../src/transport/hello.ts'
import { fenceMethod } from '../../src/wire/services.ts'
import { PEER_TRANSPORTS } from '../cluster/support/peer-transports.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const NEW_METHOD = { ...fenceMethod, path: '/balsa.v1.Raft/OfTheNextRelease' }

for (const callee of PEER_TRANSPORTS)
  it(`a method that a peer on ${callee} lacks is blamed on its release, with either transport`, async (t) => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 2, 'test', { peerTransport: callee })
    const [n1, n2] = [cluster.nodes[0]!, cluster.nodes[1]!]
    const headers = { [NODE_HEADER]: nodeHeaderOf({ id: 'n1', incarnation: n1.incarnation }) }
    for (const peerTransport of PEER_TRANSPORTS) {
      const stack = peerStackOf({ peerTransport } as NodeConfig)?.client
      const others = new Map([['n2', n2.peerAddress]])
      const channels = new PeerChannels({ others }, (address) => new Channel(address, { headers, stack }))
      t.after(() => channels.close())
      const end = await new Promise<StreamStatus | undefined>((closed) => {
        channels.to('n2').stream(NEW_METHOD.path, { message() {}, closed })
      })
      assert.deepEqual([end?.code, end?.diagnosis], [status.UNIMPLEMENTED, 'METHOD_UNKNOWN'], peerTransport)
      await assert.rejects(channels.invoke(NEW_METHOD, { term: 1, origin: 1, sequence: 1 }, 'n2', 20_000), {
        code: status.UNAVAILABLE,
        diagnosis: 'OLDER_RELEASE',
        message: /n2, runs an older release/,
      })
    }
  })
