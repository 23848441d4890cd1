import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mock } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KvLimits } from '../../src/kv/limits.ts'
import type { ApplyResult, CommandResult } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import type { Driver } from '../../src/replica/driver.ts'
import type { Replica } from '../../src/replica/replica.ts'
import type { EmbeddedNode } from '../../src/server/embedded.ts'
import { type AccessChange, type hashPassword, NO_CHANGE } from '../../src/wire/access/access-control.ts'
import { NO_ISSUER } from '../../src/wire/access/issuers.ts'
import type { TokenClaims } from '../../src/wire/access/token.ts'
import { DETAILS_SUFFIX } from '../../src/wire/keys/job-details.ts'
import { keyAfter, prefixEnd } from '../../src/wire/keys/range.ts'
import type { encodeCommand } from '../../src/wire/log/command.ts'
import type { encodeExpiry } from '../../src/wire/log/expiry.ts'
import type { archiveOrStandbyChange } from '../../src/wire/recovery/archive-and-standby.ts'
import type { Command, Operation, Step, Transaction } from '../../src/wire/types.ts'
import { NO_SESSION } from '../../src/wire/unary/header.ts'
import { peersOf, STABLE_LEADER } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { type Contents, ROOT } from './installation.ts'
import {
  addTails,
  type Files,
  LEVELS,
  MAJORITIES,
  pack,
  pathOf,
  type Tails,
  unpack,
} from './tails/recording.ts'
import {
  FINAL_LEVEL,
  importBuilt,
  loginOf,
  memberOf,
  Release,
  serveUnavailableBucket,
} from './tails/release.ts'

// Records clusters of 0.7.0 that crashed below level 18, for the tests in `tails/`. Together, their logs have an entry on
// which each rule for old entries in `src/kv` decides. It adds whichever recording is missing, and replaces nothing.
//
//     git worktree add ../old de513933 && (cd ../old && npm ci && npm run build)
//     node --import ./scripts/lib/preload.mjs test/recorded/record-tails.ts ../old

const [checkout] = process.argv.slice(2)
if (checkout === undefined) throw new Error('usage: record-tails.ts DIRECTORY')

/** The parts of 0.7.0 that write entries. */
interface Internals {
  readonly Driver: typeof Driver
  readonly Replica: typeof Replica
  readonly hashPassword: typeof hashPassword
  readonly oldToken: (claims: TokenClaims, passwordHash: Uint8Array) => string
  readonly encodeCommand: typeof encodeCommand
  readonly encodeExpiry: typeof encodeExpiry
  readonly archiveOrStandbyChange: typeof archiveOrStandbyChange
}

const release = await Release.builtIn(checkout)
const old = await importBuilt<Internals>(checkout, [
  ...['replica/driver', 'replica/replica', 'wire/access/access-control', 'wire/access/token'],
  ...['wire/log/command', 'wire/log/expiry', 'wire/recovery/archive-and-standby'],
])
// These spies are the only way to the parts of a running node.
const replicaStarts = mock.method(old.Replica.prototype, 'start').mock
const driverStarts = mock.method(old.Driver.prototype, 'start').mock

const DAY_MS = 86_400_000
const IDS = ['n1', 'n2', 'n3']

/** Reaching the real limits would take recordings of megabytes. */
const FEW_LEASES = { maxLeases: 6, reservedLeases: 2 }
const LIMITS: Readonly<Record<number, Partial<KvLimits>>> = {
  1: { maxResponsesPerSession: 4 },
  6: FEW_LEASES,
  17: FEW_LEASES,
}

/** A running node. Its writes take the path of a client's, from the point at which they are decoded and authenticated. */
class Member {
  readonly node: EmbeddedNode
  readonly replica = replicaStarts.calls.at(-1)!.this as Replica
  readonly #driver = driverStarts.calls.at(-1)!.this as Driver
  readonly #data: string

  constructor(node: EmbeddedNode, data: string) {
    this.node = node
    this.#data = data
  }

  send(command: Command): Promise<ApplyResult> {
    const user = this.#user
    return new Promise((done) => this.replica.store.write(command, { user, succeed: done, fail: done }))
  }

  /** Resolves to the result, which may be a refusal. */
  attempt(operation: Operation): Promise<ApplyResult> {
    return this.send({ ...NO_SESSION, operation })
  }

  async write(operation: Operation): Promise<CommandResult> {
    return accepted(await this.attempt(operation))
  }

  async openSession(): Promise<number> {
    const [change, user] = [{ type: 'open', ttlMs: DAY_MS } as const, this.#user]
    const result = await new Promise<ApplyResult>((done) =>
      this.replica.store.changeSession(change, { user, succeed: done, fail: done }),
    )
    return accepted(result).session
  }

  /** Appends an entry, even if the leader would not write it at this level. */
  force(kind: EntryKind, data: Uint8Array): Promise<ApplyResult> {
    return new Promise((done) => this.#driver.propose({ kind, data, request: { succeed: done, fail: done } }))
  }

  forceWrite(operation: Operation): Promise<ApplyResult> {
    return this.force(EntryKind.Command, old.encodeCommand({ ...NO_SESSION, operation, user: this.#user }))
  }

  /** Returns the directory as `kill -9` would leave it. The node sends nothing after that. */
  async crash(): Promise<Files> {
    const files = pack(this.#data)
    await this.node.kill()
    return files
  }

  get #user(): string | undefined {
    return this.replica.accessControl.enabled ? ROOT.user : undefined
  }
}

async function record(level: number): Promise<Tails> {
  const limits = LIMITS[level] ?? {}
  using _ = release.lowerLimits(limits)
  const peers = await peersOf(3)
  const directories = IDS.map(() => temporaryDirectory())
  const start = (held: number) => startCluster(directories, peers, held)

  // A cluster accepts old tokens only if it had passwords below level 14.
  let members = await start(Math.min(level, 13))
  await members[0]!.write(put('greeting', 'in the checkpoint'))
  const oldToken = level >= 3 ? await enableAccessControl(members[0]!) : undefined
  if (level > 13) {
    await stopCluster(members)
    members = await start(level)
  }
  await stopCluster(members)

  const [n1, n2, n3] = (members = await start(level)) as [Member, Member, Member]
  await n1.write(put('greeting', 'on all nodes'))
  await untilApplied(members)
  const shortest = await n3.crash()
  await writeCases(n1, level)
  await n1.write(put('committed', 'on n1 and n2'))
  await untilApplied([n1, n2])
  const committed = await n2.crash()
  void n1.attempt(put('uncommitted', 'on n1 only'))
  void n1.attempt({ type: 'delete', key: Buffer.from('greeting') })
  await sleep(500)
  const crashed = { directories: { n1: await n1.crash(), n2: committed, n3: shortest }, oldToken }

  const contents = {
    'with the old leader': await recover(crashed, MAJORITIES['with the old leader']),
    'without the old leader': await recover(crashed, MAJORITIES['without the old leader']),
  }
  const hasLastWrite = Object.values(contents).map(({ keys }) => keys.some(([key]) => key === 'uncommitted'))
  assert.deepEqual(hasLastWrite, [true, false])
  return { limits, ...crashed, replayed: await release.replay(crashed), contents }
}

/** Resolves when n1 leads at this level. The nodes write a checkpoint only when they stop. */
async function startCluster(directories: readonly string[], peers: string, level: number): Promise<Member[]> {
  const settings = {
    maxFeatureLevel: `${level}`,
    checkpointIntervalMs: '3600000',
    compareStatesMs: '3600000',
  }
  const members: Member[] = []
  for (const [i, data] of directories.entries()) {
    const node = await release.start({ ...memberOf(IDS[i]!, data, peers), ...settings, ...STABLE_LEADER })
    members.push(new Member(node, data))
  }
  const hasLeader = ({ replica: { machine, status } }: Member): boolean =>
    status.leader !== undefined && machine.applied.term === status.term && machine.featureLevel === level
  await until(`a leader at level ${level}`, () => members.every(hasLeader))
  const [first] = members as [Member]
  await using client = release.connect([first.node], first.replica.accessControl.enabled ? ROOT : undefined)
  if (first.replica.status.leader !== 'n1') await client.transferLeader('n1')
  await until('n1 to lead', () => first.replica.status.role === 'leader' && members.every(hasLeader))
  return members
}

async function stopCluster(members: readonly Member[]): Promise<void> {
  await untilApplied(members)
  await Promise.all(members.map(({ node }) => node.kill()))
}

async function untilApplied(members: readonly Member[]): Promise<void> {
  const [leader] = members
  await until('the nodes to apply the log', () =>
    members.every(({ replica }) => replica.machine.applied.index === leader!.replica.view().lastIndex),
  )
}

/** Returns a token of the old kind. A node would issue one for at most 30 days, after which any test would refuse it. */
async function enableAccessControl(leader: Member): Promise<string> {
  const password = await old.hashPassword(ROOT.password)
  await leader.write(access({ action: 'addUser', user: ROOT.user, password }))
  await leader.write(access({ action: 'enable' }))
  return old.oldToken({ name: ROOT.user, expiresAtMs: Date.UTC(2200, 0) }, password)
}

/** Starts a majority without a held level, and returns what it ends with. */
async function recover(
  crashed: Pick<Tails, 'directories' | 'oldToken'>,
  majority: readonly string[],
): Promise<Contents> {
  const peers = await peersOf(3)
  const start = (id: string) => release.start(memberOf(id, unpack(crashed.directories[id]!), peers))
  const nodes = await Promise.all(majority.map(start))
  await release.contentsOf(nodes, loginOf(crashed))
  // 0.7.0 raises the level only once all members are connected.
  nodes.push(await start(IDS.find((id) => !majority.includes(id))!))
  await until('the final level', () => nodes.every((node) => node.probe!().clusterLevel === FINAL_LEVEL))
  if (crashed.oldToken !== undefined) {
    await using client = release.connect(nodes, { token: crashed.oldToken })
    assert.ok(await client.get('committed'))
  }
  const contents = await release.contentsOf(nodes, loginOf(crashed))
  await Promise.all(nodes.map((node) => node.kill()))
  return contents
}

// ---- the entries ----

/** Most cases run at every level, so that each rule is recorded on both sides of its own. */
async function writeCases(leader: Member, level: number): Promise<void> {
  if (level === 6) await startArchive(leader)
  await fillSession(leader)
  await writeTransactions(leader)
  if (level === 3) await writeManyKeys(leader)
  if (level >= 3) await changeAccess(leader)
  await writeTimes(leader, level)
  if (LIMITS[level] === FEW_LEASES) await fillLeases(leader)
}

/** Below level 7, no events are kept for it. Its timestamps have a time of day, which counts only from level 16. */
async function startArchive({ replica }: Member): Promise<void> {
  const place = { location: 's3://bucket/archive', folder: 'tails' }
  const archive = { ...place, lagMs: 1000, keepMs: 36_500 * DAY_MS, recipients: [] }
  accepted(await replica.store.changeArchiveOrStandby({ type: 'setArchive', archive }))
}

/** The responses have no checksums below level 15. At level 1, the fast write is not exempt from their limit. */
async function fillSession(leader: Member): Promise<void> {
  const session = await leader.openSession()
  // All are in flight together, because a leader refuses a fast write itself once it sees that the session is full.
  const writes = [1, 2, 3, 4, 5].map((sequence) => {
    const operation = put(`session/${sequence}`, 'unacknowledged')
    return leader.send({ session, sequence, firstUnacked: 1, operation, fast: sequence === 5 })
  })
  await Promise.all(writes)
}

/** Below level 6, an unknown lease refuses a transaction even in the branch that is not taken. */
async function writeTransactions(leader: Member): Promise<void> {
  const step = (key: string, lease?: bigint): Step => ({ ...put(key, 'taken'), lease, previous: false })
  const from = Buffer.from('missing')
  const conditions = [{ from, to: keyAfter(from), subject: 'version', comparison: 'equal', with: 0 } as const]
  const otherwise = [step('branch/other', 404n)]
  await leader.attempt(transaction({ conditions, then: [step('branch/only')], otherwise }))
  await leader.attempt(transaction({ conditions, then: [step('branch/1'), step('branch/2')], otherwise }))
}

/** At level 3, 21,000 keys are too many for one lease, and for one delete. */
async function writeManyKeys(leader: Member): Promise<void> {
  const { lease } = await leader.write({ type: 'grantLease', lease: 0n, ttlMs: DAY_MS })
  const putMany = (first: number, count: number, id?: bigint): Operation => ({
    type: 'putMany',
    puts: Array.from({ length: count }, (_, i) => ({ ...put(`many/${first + i}`, ''), lease: id })),
  })
  for (const first of [10_000, 20_000]) await leader.write(putMany(first, 10_000, lease))
  assert.ok('code' in (await leader.attempt(putMany(30_000, 1000, lease))))
  await leader.write(putMany(30_000, 1000))
  const from = Buffer.from('many/')
  const then = [{ type: 'delete', from, to: prefixEnd(from), previous: false } as const]
  assert.ok('code' in (await leader.attempt(transaction({ conditions: [], then, otherwise: [] }))))
}

/** Below their levels, 0.7.0 keeps quotas, issuers and changes of tokens out of the log. The state machine refuses them too. */
async function changeAccess(leader: Member): Promise<void> {
  await leader.attempt(access({ action: 'addUser', user: 'Zoë' }))

  const quota = { prefix: Buffer.from('quota/'), maxBytes: 0, maxKeys: 2, mode: 'enforce' } as const
  await leader.forceWrite(access({ action: 'setQuota', quota }))
  // The details of a job have an allowance only from level 18.
  for (const name of ['1', '2', `job${DETAILS_SUFFIX}`]) await leader.attempt(put(`quota/${name}`, 'counted'))

  // With its own key set, an issuer is never contacted. Its URL can change only from level 14.
  const issuer = { ...NO_ISSUER, name: 'ci', audience: 'balsa', jwks: '{"keys":[]}' }
  for (const url of ['https://first.invalid', 'https://second.invalid'])
    await leader.forceWrite(access({ action: 'setIssuer', issuer: { ...issuer, url } }))

  await leader.forceWrite(access({ action: 'expireTokenKeys', tokens: { atMs: Date.now() } }))
}

/** 0.7.0 writes neither renewals below level 7, nor the times of replayed changes below 16. Both would be ignored. */
async function writeTimes(leader: Member, level: number): Promise<void> {
  const { machine } = leader.replica
  const { lease } = await leader.write({ type: 'grantLease', lease: 0n, ttlMs: DAY_MS })
  await leader.write({ ...put('leased', 'for a day'), lease })
  const { clusterTimeMs } = machine
  await until('a timestamp', () => machine.clusterTimeMs > clusterTimeMs)
  const renewed = { leases: [lease!], atMs: machine.clusterTimeMs }
  await leader.force(
    EntryKind.Expiry,
    old.encodeExpiry({ decidedAt: machine.applied.index, leases: [], renewed }),
  )
  if (level < 9) return

  const revision = machine.revision + 1
  const changes = [{ ...put('replayed', 'from elsewhere'), createRevision: revision, version: 1, lease: 0n }]
  const rest = { timeMs: undefined, user: undefined, rights: undefined, leases: [], endedLeases: [] }
  const records = [{ revision, changes, offset: 0, more: false, ...rest }]
  const spans = [
    { firstRevision: revision, lastRevision: revision, earliestMs: Date.now(), latestMs: Date.now() },
  ]
  const replay = old.archiveOrStandbyChange.encode({ type: 'replay', records, spans })
  accepted(await leader.force(EntryKind.ArchiveOrStandby, replay))
}

/** From level 7, a full table allows replacing an expiring key, and a few more grants. Only level 18 has room for locks. */
async function fillLeases(leader: Member): Promise<void> {
  const expiring = (key: string) =>
    transaction({
      conditions: [],
      then: [{ ...put(key, 'expires'), previous: false, ttlMs: DAY_MS }],
      otherwise: [],
    })
  while (leader.replica.machine.leases.size < FEW_LEASES.maxLeases)
    await leader.write(expiring(`expiring/${leader.replica.machine.leases.size}`))
  await leader.attempt(expiring(`expiring/${FEW_LEASES.maxLeases - 1}`))
  const grant = { type: 'grantLease', lease: 0n, ttlMs: DAY_MS } as const
  for (let i = 0; i <= FEW_LEASES.reservedLeases; i++) await leader.attempt(grant)
  assert.ok('code' in (await leader.attempt({ ...grant, reserve: 'lock' })))
}

function put(key: string, value: string) {
  return { type: 'put', key: Buffer.from(key), value: Buffer.from(value) } as const
}

function transaction(steps: Transaction): Operation {
  return { type: 'transaction', ...steps, maxAnswerBytes: 4096 }
}

function access(change: Partial<AccessChange>): Operation {
  return { type: 'rights', ...NO_CHANGE, ...change }
}

function accepted(result: ApplyResult): CommandResult {
  if ('code' in result) throw new Error(result.message)
  return result
}

await serveUnavailableBucket()
for (const level of LEVELS.filter((each) => !existsSync(pathOf(each)))) {
  addTails(level, await record(level))
  console.log(`recorded level ${level}`)
}
