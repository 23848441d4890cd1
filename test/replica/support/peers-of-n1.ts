import assert from 'node:assert/strict'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import type { Message } from '../../../src/raft/messages.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { Members } from '../../../src/replica/membership/members.ts'
import { Peers } from '../../../src/replica/peers/peers.ts'
import { type DirectoryIdentity, newIdentity } from '../../../src/storage/identity.ts'
import { StartsFile } from '../../../src/storage/starts-file.ts'
import type { ForeignNode, Peer, Refusal } from '../../../src/transport/transport.ts'
import type { Start } from '../../../src/wire/peers/hello.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'

export const ELECTION_MS = 1000

/** The level that n1 and n2 support: that of the next release, so that a peer can be one behind. */
export const NEXT_LEVEL = NEWEST_LEVEL + 1

export const REPLY = { from: 'n2', to: 'n1', term: 1, granted: true } as const
export const PROMISE: readonly Message[] = [{ ...REPLY, type: 'voteReply' }]

/** The starts of a directory whose log grows by ten batches between starts. `randoms` has one number per start. */
export function starts(...randoms: number[]): Start[] {
  return randoms.map((random, i) => ({ count: i + 1, random, logBatch: 10 * i + 1 }))
}

/** Peer n2, as described by its Hello. */
export function n2(incarnation: number, own: readonly Start[] = [], inMajority = false): Peer {
  const greeting = { starts: own, inMajority, isNew: false, featureLevel: NEXT_LEVEL }
  return { id: 'n2', incarnation, clientAddress: '', ...greeting }
}

/** The peers of n1. Persisting peer information takes one event loop turn. */
export class Fixture {
  readonly clock = new ManualClock()
  readonly disk = new MemoryDisk()
  readonly incarnations = new Map<string, number>()
  readonly reconnected: string[] = []
  readonly failures: unknown[] = []
  readonly logged: string[] = []
  isNew = false
  canJoin = false
  isJustRestored = false
  /** How n1's identity differs from a founder's. */
  identity: Partial<DirectoryIdentity> = {}
  /** The nodes that n1 keeps streams to, as of the last change. */
  followed: readonly string[] = []
  /** What n1 has applied. */
  readonly machine = { featureLevel: 0, lineage: Lineage.NONE, indexUsage: { totalBytes: 0 } }
  /** The nodes of other clusters, by address. */
  readonly foreignNodes = new Map<string, ForeignNode>()
  readonly members = new Members('n1', configurationOf(['n1', 'n2', 'n3']), new Map())
  readonly #log = (_fields: unknown, message?: string): void => void this.logged.push(message ?? '')
  #draws = 0
  peers!: Peers

  static async create(): Promise<Fixture> {
    const fixture = new Fixture()
    await fixture.restart()
    return fixture
  }

  /** Restarts n1 from its persisted state. */
  async restart(): Promise<void> {
    this.peers = new Peers(this.members, ELECTION_MS, {
      servingGuard: { connected() {}, leaderChanged() {}, rejected() {} },
      clock: this.clock,
      logger: { error: this.#log, info: this.#log },
      isEmpty: () => this.isNew,
      hasNoEntries: () => this.isNew,
      isJustRestored: () => this.isJustRestored,
      founders: new Map(['n1', 'n2', 'n3'].map((id) => [id, `${id}:1`])),
      canJoin: this.canJoin,
      diskBytes: () => 0,
      transport: {
        setPeers: (peers) => void (this.followed = [...peers.keys()]),
        reconnect: (id) => void this.reconnected.push(id),
        probe: async (address) => this.foreignNodes.get(address),
      },
      state: { machine: this.machine as StateMachine },
      featureLevel: NEXT_LEVEL,
      directory: {
        path: 'the data of n1',
        identity: {
          ...newIdentity({ nodeId: 'n1', clusterName: 'test', members: ['n1', 'n2'] }, 1),
          ...this.identity,
        },
        starts: await StartsFile.open(this.disk, () => ++this.#draws),
        peerIncarnations: () => this.incarnations,
        rememberPeer: async (id, incarnation) => {
          await Promise.resolve()
          this.incarnations.set(id, incarnation)
        },
      },
    })
    this.peers.onFailure((error) => void this.failures.push(error))
    await this.peers.recordStart(1)
  }

  applyLevel(level: number): void {
    this.machine.featureLevel = level
    this.peers.reconsider()
  }

  /** Admits and connects n2. */
  async meet(own: readonly Start[]): Promise<void> {
    assert.equal(await this.peers.admit(n2(7, own)), undefined)
    this.peers.connected(n2(7, own))
    await this.receiveLogBatch(own.at(-1)!.logBatch)
  }

  /** Makes n2 participate. */
  async receiveLogBatch(logBatch: number): Promise<void> {
    this.peers.receive('n2', PROMISE, logBatch, () => {})
    await this.clock.settle()
  }

  async refusal(own: readonly Start[], inMajority = false): Promise<Refusal | undefined> {
    return this.peers.admit(n2(7, own, inMajority))
  }
}
