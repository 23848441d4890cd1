// Runs a node as a process: `peer-process.ts ELECTION-MS ID PEER-ID PEER-ADDRESS`. It prints its port and echoes every
// heartbeat. A line on standard input makes it close everything, and it exits only if nothing is left open.
import { systemClock } from '../../src/common/clock.ts'
import { dialPeers, peerDialOptions } from '../../src/transport/dialing.ts'
import { StreamTransport } from '../../src/transport/stream-transport.ts'
import { testServer } from '../rpc/support.ts'
import { CLUSTER, heartbeat } from '../conformance/transport-lab.ts'

const [timeout, id, ...rest] = process.argv.slice(2) as [string, string, ...string[]]
const peers = new Map<string, string>()
for (let i = 0; i + 1 < rest.length; i += 2) peers.set(rest[i]!, rest[i + 1]!)

const electionMs = Number(timeout)
const self = { id, incarnation: 1, clientAddress: '' }
const clock = systemClock({ keepAlive: true })
const transport = new StreamTransport({
  self,
  dial: dialPeers(peerDialOptions(self, electionMs, clock)),
  clusterId: CLUSTER,
  peers,
  electionMs,
  clock,
  logger: { info: () => {}, warn: () => {} },
})
const server = testServer()
server.addStreamHandlers(transport.streamHandlers)
const port = await server.listen('127.0.0.1', 0)
await transport.start({
  snapshots: { offered: async () => ({ type: 'refuse', reason: 'not wanted' }) },
  greeting: () => ({ starts: [], inMajority: false, isNew: false, featureLevel: 0 }),
  admit: async () => undefined,
  screen: () => undefined,
  foreign() {},
  onVerdict: () => {},
  logBatch: () => 0,
  receive(messages) {
    for (const message of messages) {
      if (message.type === 'heartbeat') transport.send([heartbeat(id, message.from, message.readContext)])
    }
  },
  alive() {},
  connected: (peer) => console.log(`connected ${peer.id}`),
  disconnected: (peer, reason, refused) => console.log(`${refused ? 'refused' : 'lost'} ${peer}: ${reason}`),
})
console.log(`port ${port}`)
process.stdin.once('data', () => {
  process.stdin.destroy()
  void transport.close().then(() => server.destroy())
})
