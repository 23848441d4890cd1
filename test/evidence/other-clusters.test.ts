import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pino } from 'pino'
import { setDataAside } from '../../src/cli/commands/cluster/joining.ts'
import { DamagedDataError, OlderCopyError, UnavailableError } from '../../src/common/errors.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { checkPeerList } from '../../src/replica/membership/peer-list.ts'
import type { Headers } from '../../src/rpc/http2/headers.ts'
import type { AcceptedConnection } from '../../src/rpc/open-connections.ts'
import { membershipAction } from '../../src/server/join-rules.ts'
import { Joiner } from '../../src/server/joiner.ts'
import { PeerGuard } from '../../src/server/peer-guard.ts'
import { clusterIdOf, IDENTITY_FILE, newIdentity, writeIdentity } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { readVerdict, writeVerdict } from '../../src/storage/verdict-file.ts'
import {
  foreignNodeOf,
  helloTo,
  type LocalIdentity,
  NODE_HEADER,
  PEER_PROTOCOL,
} from '../../src/transport/hello.ts'
import { encodeHello } from '../../src/wire/peers/hello.ts'
import { decodePeerFrame } from '../../src/wire/peers/message.ts'
import { Fixture, n2, starts } from '../replica/support/peers-of-n1.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { testRows } from './table.ts'

const IDS = ['n1', 'n2', 'n3']
const [OURS, THEIRS] = ['ours', 'theirs'].map((name) => new Lineage([], Buffer.from(name))) as [
  Lineage,
  Lineage,
]
const BOTH_WAYS_BACK = /members replace n1.* reused peer address.* delete the `verdict` file/

function identityOf(id: string, clusterName: string | undefined, founders: string[]): LocalIdentity {
  const cluster = { clusterName, clusterId: clusterIdOf(clusterName ?? 'test', founders) }
  return { id, incarnation: 1, clientAddress: '', protocol: PEER_PROTOCOL, ...cluster }
}

/** The errors of n1, the only node of "test", once a working cluster with this name has called it. */
async function errorsAfterCall(clusterName: string | undefined): Promise<unknown[]> {
  const { failures, members, peers } = await Fixture.create()
  members.changed([{ index: 0, configuration: configurationOf(['n1']) }])
  const greeting = { starts: [], inMajority: true, isNew: false, featureLevel: 1 }
  const { hello } = decodePeerFrame(encodeHello(helloTo(identityOf('n2', clusterName, IDS), 'n1', greeting)))
  peers.foreign(foreignNodeOf(identityOf('n1', 'test', ['n1']), hello!, true)!)
  return failures
}

/** The verdict of an isolated n1 on an n2 that has fewer starts and another directory than the one on record. */
async function verdictOn(lineage: Lineage): Promise<string | undefined> {
  const fixture = await Fixture.create()
  await fixture.meet(starts(1, 2, 3))
  fixture.machine.lineage = OURS
  const contacts = new Map([['n2', { incarnation: 7, peerAddress: 'n2:1', clientAddress: '' }]])
  fixture.members.changed([{ index: 5, configuration: configurationOf(IDS, [], contacts) }])
  const refusal = await fixture.peers.admit({ ...n2(8, starts(9), true), lineage: lineage.encoded })
  assert.ok(refusal)
  assert.deepEqual(fixture.failures, [])
  return refusal.verdict
}

interface Repair {
  /** The cluster at `--join`. The node's own is "test", with the lineage `OURS`. */
  readonly clusterName?: string
  readonly lineage?: Lineage
  readonly cause?: Error
  readonly isIdentityDamaged?: boolean
}

/** Runs n1 with self-repair until its data turns out to be unusable. Resolves to true if it was set aside. */
async function isSetAside(repair: Repair): Promise<boolean> {
  const { clusterName = 'test', lineage = OURS, cause = new DamagedDataError('damaged') } = repair
  const data = join(temporaryDirectory(), 'n1')
  const identity = newIdentity({ nodeId: 'n1', clusterName: 'test', members: IDS }, 1)
  await writeIdentity(await NodeDisk.open(data), identity)
  if (repair.isIdentityDamaged) writeFileSync(join(data, IDENTITY_FILE), 'damaged')
  const { config } = resolveConfig({ flags: { id: 'n1', data, join: 'n2:1', selfRepair: 'on' } })
  const addresses = { peerAddress: '', clientAddress: '' }
  const member = { ...addresses, voter: true, leader: false, connected: true, entriesBehind: 0 }
  const members = IDS.map((id) => ({ ...member, id }))
  const cluster = { clusterName, clusterId: clusterIdOf(clusterName, IDS), lineage: lineage.encoded, members }
  const clock = new ManualClock()
  let onWait = (): void => {}
  const joiner = new Joiner(config, {
    clock,
    connector: {
      askMembers: async () => cluster,
      status: () => Promise.reject(new UnavailableError('down')),
    },
    identify: async () => ({
      clusterId: cluster.clusterId,
      nodeId: 'n2',
      leader: { id: 'n2', clientAddress: 'n2:1', term: 1 },
    }),
    logger: { info() {}, warn: () => onWait() },
  })

  let isStopping = false
  const state = { identity, lineage: OURS, configurationIndex: 0, isEmpty: false, hasLeader: true }
  const standing = () => ({ ...state, isStopping, role: 'voter' as const })
  void joiner.join({ ...addresses, featureLevel: 1, standing, learnMembers() {} })
  await clock.advance(1000)
  isStopping = true
  await clock.advance(10_000)

  const waits = new Promise<false>((resolve) => (onWait = () => resolve(false)))
  const isMoved = await Promise.race([setDataAside(cause, config, joiner, pino({ level: 'silent' })), waits])
  joiner.stop()
  assert.equal(readdirSync(data).includes(IDENTITY_FILE), !isMoved)
  return isMoved
}

testRows('a node of another cluster', [
  {
    place: 'displacement.ts',
    evidence: 'a member of a working majority calls a node that has always been alone by its id',
    cause: 'a cluster with another name calls a reused peer address',
    async check() {
      assert.deepEqual(await errorsAfterCall('shop'), [])
    },
  },
  {
    place: 'displacement.ts',
    evidence: 'the same, from a caller that has the same name or reports none',
    cause: 'a reused peer address, which cannot be told from a second founding',
    async check() {
      for (const name of ['test', undefined]) {
        const [error] = await errorsAfterCall(name)
        assert.ok(error instanceof OlderCopyError)
        assert.match(error.message, BOTH_WAYS_BACK)
      }
    },
  },
  {
    place: 'the verdict file',
    evidence: 'a displacement that 0.6.0 has recorded',
    cause: 'that release ignored the name',
    async check() {
      const disk = new MemoryDisk()
      await writeVerdict(disk, new OlderCopyError('Run `balsa members replace n1`.', { displaced: true }))
      assert.match((await readVerdict(disk))!.message, BOTH_WAYS_BACK)
    },
  },
  {
    place: 'older-copies.ts',
    evidence: 'a peer with the incarnation on record lacks a start that this node has seen',
    cause: 'a new cluster with the same name and ids, which has no identity yet',
    async check() {
      assert.equal(await verdictOn(Lineage.NONE), undefined)
    },
  },
  {
    place: 'the verdict "retired"',
    evidence: "a peer with this cluster's identity has a directory that the configuration has replaced",
    cause: 'a cluster with the same name and ids',
    async check() {
      assert.equal(await verdictOn(OURS), 'retired')
      assert.equal(await verdictOn(THEIRS), 'otherLineage')
    },
  },
  {
    place: 'handleVerdict',
    evidence: 'a refusal from the dialed address',
    cause: 'the verdicts that another cluster can send',
    async check() {
      const { failures, peers } = await Fixture.create()
      for (const verdict of ['notMember', 'otherLineage'] as const) peers.handleVerdict('n2', verdict)
      assert.deepEqual([failures, peers.alarm], [[], undefined])
    },
  },
  {
    place: 'state-checker.ts',
    evidence: 'a majority of the peer addresses report another hash for an entry',
    cause: 'a cluster with the same name and ids has those addresses, but refuses to report',
    check() {
      const guard = new PeerGuard({ peerIncarnations: () => new Map([['n1', 1]]) }, '', [])
      const refusalOf = (node: string) =>
        guard.refusalOf(new Map([[NODE_HEADER, node]]) as unknown as Headers, {} as AcceptedConnection)
      assert.equal(refusalOf('n1/1'), undefined)
      assert.ok(refusalOf('n1/2'))
    },
  },
  {
    place: 'setDataAside',
    evidence: 'the data is damaged or retired, and the cluster at --join has a majority without this node',
    cause: 'another cluster has the address in --join',
    async check() {
      for (const cause of [
        new DamagedDataError('damaged'),
        new OlderCopyError('retired', { retired: true }),
      ]) {
        assert.equal(await isSetAside({ cause }), true)
        assert.equal(await isSetAside({ cause, clusterName: 'shop' }), false)
        assert.equal(await isSetAside({ cause, lineage: THEIRS }), false)
      }
      assert.equal(await isSetAside({ isIdentityDamaged: true }), true)
    },
  },
  {
    place: 'setDataAside',
    evidence: 'an exit with code 8',
    cause: 'a displacement, which a reused peer address can cause',
    async check() {
      assert.equal(await isSetAside({ cause: new OlderCopyError('displaced', { displaced: true }) }), false)
    },
  },
  {
    place: 'join-rules.ts',
    evidence: 'the leader at --join lists this id as disconnected, so the node asks to replace that member',
    cause: 'a node with data reaches another cluster there',
    check() {
      const facts = {
        selfRepair: true,
        foundsOrJoins: true,
        isConnected: false,
        hasLeader: false,
        isNew: false,
      }
      for (const cluster of ['other id', 'other lineage'] as const)
        assert.equal(membershipAction({ ...facts, directory: 'used', cluster }).type, 'refuse')
    },
  },
  {
    place: 'peer-list.ts',
    evidence: '--peers does not fit the members',
    cause: "another cluster's settings, which stop only this start",
    check() {
      const identity = newIdentity({ nodeId: 'n1', clusterName: 'test', members: IDS }, 1)
      const directory = { identity, path: 'data', peerIncarnations: () => new Map<string, number>() }
      assert.throws(() => checkPeerList(['n1', 'm2'], directory, IDS), {
        exitCode: 7,
        message: /Start this node with its previous --peers/,
      })
    },
  },
])
