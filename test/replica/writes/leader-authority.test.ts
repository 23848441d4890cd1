import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { externalIdentity } from '../../../src/kv/access/identity.ts'
import { bindingId } from '../../../src/kv/access/issuers.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { OldLevel } from '../../../src/kv/old-levels.ts'
import type { Operation } from '../../../src/kv/types.ts'
import { EntryKind } from '../../../src/raft/types.ts'
import { KeptResponses } from '../../../src/replica/health/kept-responses.ts'
import { LeaseKeeper } from '../../../src/replica/leases/lease-keeper.ts'
import type { PendingWrite } from '../../../src/replica/pending.ts'
import { tooBusy } from '../../../src/replica/refusals.ts'
import { ownEntries } from '../../../src/replica/writes/own-entries.ts'
import { MIB } from '../../../src/common/units.ts'
import type { AccessChange } from '../../../src/wire/access/access-control.ts'
import { encodeCommand, encodeSessionChange, withUser } from '../../../src/wire/log/command.ts'
import { NO_ISSUER } from '../../../src/wire/access/issuers.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { bytes, Replica, succeeded } from '../../kv/support.ts'
import { ManualClock } from '../../support/manual-clock.ts'

type Change = Partial<AccessChange> & Pick<AccessChange, 'action'>

const ISSUER = { ...NO_ISSUER, name: 'sso', url: 'urn:sso', audience: 'balsa', jwks: '{"keys":[]}' }
const BINDING = { role: 'root', claims: [{ name: 'sub', value: 'app', isPrefix: false }] }
const BOUND = { ...NO_ISSUER, name: 'sso', bindings: [BINDING] }
const EXTERNAL = externalIdentity('sso', 'app', [bindingId(ISSUER, BINDING)])
const UNBIND: Change = { action: 'unbind', issuer: BOUND }
const DELETE: Change = { action: 'deleteUser', user: 'ann' }

const SETUP: readonly Change[] = [
  { action: 'addUser', user: 'root' },
  { action: 'addUser', user: 'ann' },
  { action: 'grantRole', user: 'ann', role: 'root' },
  { action: 'setIssuer', issuer: ISSUER },
  { action: 'bind', issuer: BOUND },
]

interface Owner {
  readonly user?: string
  /** What happens after it has written. */
  readonly changes?: readonly Change[]
}

const OWNERS: Readonly<Record<string, Owner>> = {
  'an anonymous client': {},
  'a user': { user: 'ann' },
  'a user without roles': { user: 'ann', changes: [{ action: 'revokeRole', user: 'ann', role: 'root' }] },
  'a deleted user': { user: 'ann', changes: [DELETE, UNBIND] },
  'a deleted user, beside an issuer': { user: 'ann', changes: [DELETE] },
  'an external identity': { user: EXTERNAL },
  'an external identity without a binding': { user: EXTERNAL, changes: [UNBIND] },
}

/** The core appends these itself. The first two have no user, and a recovery holds the writes of clients. */
const CORE_KINDS: readonly EntryKind[] = [EntryKind.NoOp, EntryKind.Configuration, EntryKind.Recovery]

/** A state from an old level, in which the owner has left history, a short and a long lease, and a large response. */
async function stateLeftBy({ user, changes = [] }: Owner): Promise<Replica> {
  const replica = await Replica.create()
  let sequence = 0
  const run = (operation: Operation, name: string | undefined, session = 0): void => {
    const command = encodeCommand({ session, sequence: ++sequence, firstUnacked: 1, operation })
    succeeded(replica.apply(EntryKind.Command, withUser(command, name)))
  }
  const change = (each: Change): void =>
    run({ type: 'rights', user: '', role: '', password: NO_BYTES, permission: null, ...each }, 'root')
  replica.raise(OldLevel.Issuers)
  SETUP.forEach(change)
  const open = encodeSessionChange({ type: 'open', ttlMs: 0, user })
  const { session } = succeeded(replica.apply(EntryKind.Session, open))
  const large = { type: 'put', key: bytes('large'), value: new Uint8Array(MIB), previous: true } as const
  run(large, user, session)
  run(large, user, session)
  for (const ttlMs of [1000, 3_600_000])
    run({ type: 'put', key: bytes(`${ttlMs}`), value: NO_BYTES, ttlMs }, user)
  change({ action: 'enable' })
  changes.forEach(change)
  return replica
}

/** Applies everything that a leader proposes within a few seconds, and returns it. No entry may be refused. */
function lead(state: Replica): PendingWrite[] {
  const { machine } = state
  const clock = new ManualClock()
  const role = { role: 'leader', term: 1, leader: 'n1' } as const
  const due = (): number | undefined => (machine.compactedRevision < 3 ? 3 : undefined)
  const compactions = { due, isPressed: false, isWaiting: false }
  const own = ownEntries(
    clock,
    compactions,
    { common: NEWEST_LEVEL },
    (count) => new Uint8Array(count).fill(1),
    undefined,
    () => true,
  )
  const status = { node: 'n1', limitBytes: 16 * MIB, usedRatio: 0, isLow: false, isTooSmall: false }
  const responses = new KeptResponses({ state, clock, memory: { status } })
  const leases = new LeaseKeeper(
    { state, clock, maxResponseBytes: MIB, clusterTime: () => 0, propose() {}, waitingRenewals: () => [] },
    () => role,
    tooBusy,
  )
  return Array.from({ length: 5 }, () => {
    clock.pass(1000)
    const entries = [...own(role, machine), ...responses.due(), ...leases.due()]
    for (const { kind, data } of entries) succeeded(state.apply(kind, data))
    return entries
  }).flat()
}

describe("the leader's own entries", () => {
  for (const [name, owner] of Object.entries(OWNERS)) {
    it(`of every kind take effect on what was left by ${name}`, async () => {
      const replica = await stateLeftBy(owner)
      const kinds = lead(replica).map(({ kind }) => kind)
      assert.deepEqual(new Set([...kinds, ...CORE_KINDS]), new Set(Object.values(EntryKind)))
      const { compactedRevision, leases, sessionCount } = replica.machine
      const stamps = [...leases.all()].map(({ renewedAtMs }) => renewedAtMs)
      assert.deepEqual([compactedRevision, stamps, sessionCount], [3, [1], 0])
    })
  }
})
