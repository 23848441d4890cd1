import { randomInt } from 'node:crypto'
import type { Logger } from 'pino'
import type { Clock } from '../../common/clock.ts'
import { KV_LIMITS, KV_TUNING } from '../../kv/limits.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import type { StateMachine } from '../../kv/types.ts'
import { configurationOf } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/types.ts'
import { resolveConfig, type NodeConfig } from '../../config/config.ts'
import { Members } from '../../replica/membership/members.ts'
import { Replica } from '../../replica/replica.ts'
import { startProgress } from '../../replica/loading.ts'
import type { StateStore } from '../../storage/state/state-store.ts'
import { MessageTransport } from './message-transport.ts'
import type { Body } from './protocol.ts'
import { BrokenInvariantError } from '../../common/errors.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import { randomIncarnation, newIdentity } from '../../storage/identity.ts'
import { MemoryLogStore, MemoryStateStore } from '../../storage/memory-stores.ts'
import { SnapshotError } from '../../storage/snapshot/snapshot.ts'
import { Scheduler } from '../../common/scheduler.ts'

const CLUSTER_NAME = 'maelstrom'

interface MemberOptions {
  readonly id: NodeId
  /** All nodes, including this one. */
  readonly members: readonly NodeId[]
  readonly heartbeatMs: number
  readonly electionMs: number
  readonly clock: Clock
  readonly logger: Logger
  readonly send: (to: NodeId, body: Body) => void
  /** Called when the role, term or leader changes. */
  readonly onChange: () => void
}

/** A replica and its transport, which receives the messages from other nodes. */
export interface Member {
  readonly replica: Replica
  readonly transport: MessageTransport
}

/**
 * Builds a replica as `serve` does, but with Maelstrom messages as the transport and in-memory storage. Does not
 * start it.
 */
export async function createMember(options: MemberOptions): Promise<Member> {
  const { id, members, clock, logger } = options
  const config = configOf(options)
  const directory = await openMemoryDirectory(id, members)
  const tuning = { ...KV_TUNING, cacheBytes: config.cacheBytes }
  const restore = (store: StateStore): Promise<StateMachine> =>
    KvStateMachine.restore(store, KV_LIMITS, tuning)
  const machine = await restore(directory.stateStore)
  const recovered = await directory.logStore.open({ tailBytes: config.logTailBytes, anchorIndex: 0 })
  const transport = new MessageTransport({
    self: { id, incarnation: directory.identity.incarnation },
    peers: members.filter((member) => member !== id),
    send: options.send,
    logger,
  })
  const initial = configurationOf([...config.peers.keys()])
  const replica = new Replica(
    config,
    {
      directory,
      machine,
      recovered,
      restore,
      members: new Members(id, initial, config.peers),
      initial,
      progress: startProgress(clock, logger),
    },
    {
      transport,
      clock,
      scheduler: new Scheduler(clock),
      logger,
      seed: randomInt(2 ** 32),
      clientAddress: '',
    },
  )
  replica.events.status.subscribe(options.onChange)
  return { replica, transport }
}

/** A node's configuration, with the defaults of `serve`. Addresses are unused here. */
function configOf({ id, members, heartbeatMs, electionMs }: MemberOptions): NodeConfig {
  return Object.freeze({
    ...resolveConfig({}).config,
    id,
    peers: new Map(members.map((member) => [member, ''])),
    clusterName: CLUSTER_NAME,
    heartbeatMs,
    // A single node need not wait for others.
    electionMs: members.length === 1 ? 3 * heartbeatMs : electionMs,
    minFreeBytes: 0,
    logKeepBytes: Number.MAX_SAFE_INTEGER,
  })
}

/** Reports enough free space that writes are never rejected. */
const AMPLE_SPACE = Object.freeze({ freeBytes: 2 ** 40, totalBytes: 2 ** 40 })

/**
 * An in-memory data directory, lost when the process exits. A node restarted with the same ID is a new node with a
 * new incarnation. The log is never trimmed, so no node needs a snapshot, and there is only one state store.
 */
async function openMemoryDirectory(nodeId: NodeId, members: readonly NodeId[]): Promise<DataDirectory> {
  const incarnations = new Map<NodeId, number>()
  const stateStore = new MemoryStateStore()
  await stateStore.open()
  const logStore = new MemoryLogStore()
  return {
    path: 'memory',
    identity: newIdentity({ nodeId, clusterName: CLUSTER_NAME, members }, randomIncarnation()),
    firstStart: true,
    isVerified: true,
    logStore,
    stateStore,
    newStateName: () => Promise.resolve('none'),
    buildState: () =>
      Promise.reject(new SnapshotError('an in-memory node cannot receive snapshots', { resumable: false })),
    replaceState: () =>
      Promise.reject(new BrokenInvariantError('An in-memory node has only one state store')),
    removeState: () => Promise.reject(new BrokenInvariantError('An in-memory node has only one state store')),
    peerIncarnations: () => new Map(incarnations),
    async rememberPeer(id, incarnation) {
      incarnations.set(id, incarnation)
    },
    // Each incarnation starts only once.
    starts: {
      recordStart: async () => [],
      peers: new Map(),
      remember: async () => {},
      forget: async () => {},
      forgetAll: async () => {},
      leftBehind: [],
      rememberLeftBehind: async () => {},
      admittedAt: undefined,
      servedAnyCaller: false,
      rememberAcceptance: async () => {},
    },
    // Maelstrom nodes have no addresses.
    address: { address: undefined, remember: async () => {} },
    tokenKey: { read: async () => undefined, write: async () => {} },
    retire: async () => {},
    space: async () => AMPLE_SPACE,
    usage: async () => ({ logBytes: logStore.bytes, stateBytes: 0 }),
    async close() {
      await stateStore.close()
      await logStore.close()
    },
  }
}
