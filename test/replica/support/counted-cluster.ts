// A program that runs three nodes for allocation-budget.slow.test.ts. It needs its own process, so that their
// allocations are counted separately from those of clients. It responds to each message, and exits with its parent.
import { allFeatures, type LiveNode, peersOf, startMember } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { AllocationCounter, type Allocations } from './count-allocations.ts'

/** The response to each message. */
export interface Responses {
  /** Starts or restarts the nodes, and returns their client addresses. */
  start: string[]
  count: true
  report: Allocations
}

/** Disables background work, which would be counted for whichever request it coincides with. */
const SETTINGS = {
  electionMs: '1500',
  slowLeaderHandover: 'off',
  checkpointIntervalMs: '600000',
  checkpointBytes: `${256 * 2 ** 20}`,
  maxUnwrittenBytes: `${512 * 2 ** 20}`,
  cacheBytes: `${64 * 2 ** 20}`,
  scrubBytesPerSecond: '0',
  compareStatesMs: '86400000',
  stopWaitMs: '0',
}

const peers = await peersOf(3)
const members = ['n1', 'n2', 'n3'].map((id) => ({
  id,
  dir: temporaryDirectory(),
  peers,
  clusterName: 'test',
}))
let nodes: LiveNode[] = []
let counter: AllocationCounter

async function respond(message: keyof Responses): Promise<Responses[keyof Responses]> {
  switch (message) {
    case 'start':
      await Promise.all(nodes.map((node) => node.stop()))
      nodes = await Promise.all(members.map((member) => startMember(member, SETTINGS)))
      await allFeatures(nodes)
      return nodes.map(({ clientAddress }) => clientAddress)
    case 'count':
      counter = new AllocationCounter()
      return true
    case 'report':
      return counter.stop()
  }
}

process.on('message', (message: keyof Responses) => void respond(message).then((it) => process.send!(it)))
process.on('disconnect', () => process.exit())
