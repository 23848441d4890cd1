import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { applyAccessChange } from '../../src/kv/access/changes.ts'
import { KeyRangeSet } from '../../src/kv/access/key-ranges.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import type { ApplyResult, Operation } from '../../src/kv/types.ts'
import type { Headers } from '../../src/rpc/http2/headers.ts'
import { callerOf } from '../../src/rpc/caller-headers.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { encodeCommand, encodeSessionChange, withUser } from '../../src/wire/log/command.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import type { AccessChange } from '../../src/wire/access/access-control.ts'
import { bytes, put, refusal, Replica, succeeded } from './support.ts'

const NONE: AccessChange = {
  ...{ action: '', user: '', role: '', password: Buffer.alloc(0) },
  permission: null,
}

/** The access control state after some changes. Fails if one is refused. */
function after(...changes: Partial<AccessChange>[]): AccessControl {
  return changes.reduce<AccessControl>((accessControl, change) => {
    const next = applyAccessChange(accessControl, { ...NONE, ...change }, NEWEST_LEVEL)
    assert.ok(next instanceof AccessControl, JSON.stringify(next))
    return next
  }, AccessControl.NONE)
}

const permission = { from: bytes('a'), to: bytes('b'), read: true, write: true }
const WITH_ALICE = [
  { action: 'addUser', user: 'root' },
  { action: 'addUser', user: 'alice' },
  { action: 'addUser', user: 'bob' },
  { action: 'addRole', role: 'editor' },
  { action: 'grantPermission', role: 'editor', permission },
  { action: 'grantRole', user: 'alice', role: 'editor' },
  { action: 'enable' },
]

describe('permission coverage', () => {
  it('is the union of their ranges, for any ranges', async () => {
    const letter = fc.integer({ min: 0, max: 9 })
    // An end of 10 means the end of the keyspace.
    const span = fc.tuple(letter, fc.integer({ min: 1, max: 10 })).filter(([from, to]) => from < to)
    const key = (place: number): Buffer => Buffer.of(97 + place)
    await fc.assert(
      fc.property(fc.array(span, { maxLength: 5 }), span, (spans, [from, to]) => {
        const reach = new KeyRangeSet(
          spans.map(([first, end]) => ({
            ...{ from: key(first), to: end === 10 ? Buffer.alloc(0) : key(end) },
            ...{ read: true, write: true },
          })),
        )
        // There are always more keys between two letters, so each letter represents all keys that start with it.
        const all = Array.from({ length: to - from }, (_, i) => from + i)
        const expected = all.every((place) => spans.some(([first, end]) => first <= place && place < end))
        assert.equal(
          reach.covers({ from: key(from), to: to === 10 ? undefined : key(to) }),
          expected && covers10(spans, to),
        )
      }),
      { seed: 1, numRuns: 2000 },
    )
    /** To cover the end of the keyspace, a permission must do so explicitly. */
    function covers10(spans: readonly (readonly [number, number])[], to: number): boolean {
      return to < 10 || spans.some(([, end]) => end === 10)
    }
  })
})

describe('an access control change', () => {
  it('is refused with a reason if it is invalid', () => {
    const accessControl = after(...WITH_ALICE)
    for (const [words, change] of [
      [/there is a user alice already/, { action: 'addUser', user: 'alice' }],
      [/there is no user "carol"/, { action: 'setPassword', user: 'carol' }],
      [/there is no role "reader"/, { action: 'grantRole', user: 'alice', role: 'reader' }],
      [/bob does not have the role editor/, { action: 'revokeRole', user: 'bob', role: 'editor' }],
      [/cannot delete the root user/, { action: 'deleteUser', user: 'root' }],
      [/cannot revoke this role from root/, { action: 'revokeRole', user: 'root', role: 'root' }],
      [/the root role has all permissions/, { action: 'grantPermission', role: 'root', permission }],
      [
        /no permission for exactly these keys/,
        { action: 'revokePermission', role: 'editor', permission: { ...permission, to: bytes('c') } },
      ],
      [
        /key range is empty/,
        { action: 'grantPermission', role: 'editor', permission: { ...permission, to: bytes('a') } },
      ],
      [/not hashed/, { action: 'setPassword', user: 'alice', password: Buffer.alloc(50, 40) }],
      [/unknown access control action "fly"/, { action: 'fly' }],
    ] as const) {
      assert.match(
        (applyAccessChange(accessControl, { ...NONE, ...change }, NEWEST_LEVEL) as ErrorDetail).message,
        words,
      )
    }
    const early = applyAccessChange(
      AccessControl.NONE,
      { ...NONE, action: 'enable' },
      NEWEST_LEVEL,
    ) as ErrorDetail
    assert.match(early.message, /add the user root first/)
  })

  it('accepts almost any name, once all nodes support it', () => {
    const add = (name: string, level: number): readonly boolean[] =>
      [
        { action: 'addUser', user: name },
        { action: 'addRole', role: name },
      ].map(
        (change) =>
          applyAccessChange(AccessControl.NONE, { ...NONE, ...change }, level) instanceof AccessControl,
      )
    const before = OldLevel.EtcdRules - 1
    for (const name of ['ann', 'ann.b-c_d@e', 'x'.repeat(128)])
      assert.deepEqual([...add(name, before), ...add(name, NEWEST_LEVEL)], [true, true, true, true], name)
    for (const name of ['team/app', 'a:b', 'a b', '-x', '*', 'zoë', '猫', '<b>', "'"])
      assert.deepEqual([...add(name, before), ...add(name, NEWEST_LEVEL)], [false, false, true, true], name)
    // The last ones could spoof what a log or terminal shows.
    for (const name of ['', ' ', ' expired', 'x'.repeat(129), 'a\nb', 'a\0', '\x1b[2J', '\u202eb', 'a\u2028'])
      assert.deepEqual([...add(name, before), ...add(name, NEWEST_LEVEL)], [false, false, false, false], name)
  })

  it('removes a deleted role from all users', () => {
    const accessControl = after(...WITH_ALICE, { action: 'deleteRole', role: 'editor' })
    assert.deepEqual(accessControl.user('alice')!.roles, [])
    assert.match(
      accessControl.refusalOf('alice', { read: [], write: [{ from: bytes('a'), to: bytes('a1') }] })!.message,
      /permission denied: .* cannot write/,
    )
  })
})

describe('a caller identified by another node', () => {
  it('is anonymous if the name cannot be decoded', () => {
    const headers = { get: () => '%' } as unknown as Headers
    assert.equal(callerOf(headers), '')
  })
})

describe('the state machine', () => {
  const ofUser = (user: string | undefined, operation: Operation, session = 0, sequence = 0): Uint8Array =>
    withUser(encodeCommand({ session, sequence, firstUnacked: sequence, operation, fast: session > 0 }), user)

  /** A replica with access control on. */
  async function checking(): Promise<Replica> {
    const replica = await Replica.create()
    for (const change of WITH_ALICE) {
      const operation: Operation = { type: 'rights', ...NONE, ...change }
      succeeded(replica.apply(EntryKind.Command, ofUser(undefined, operation)))
    }
    return replica
  }

  it('checks the user of every entry, even one proposed before a change', async () => {
    const replica = await checking()
    const write = (user: string | undefined, key: string): string =>
      refusal(replica.apply(EntryKind.Command, ofUser(user, put(key, 'v'))))
    succeeded(replica.apply(EntryKind.Command, ofUser('alice', put('a', 'v'))))
    assert.equal(write(undefined, 'a'), 'UNAUTHENTICATED')
    assert.equal(write('alice', 'b'), 'PERMISSION_DENIED')
    assert.equal(write('bob', 'a'), 'PERMISSION_DENIED')
  })

  it('restricts a session to the user who opened it', async () => {
    const replica = await checking()
    const opened = replica.apply(
      EntryKind.Session,
      withUser(encodeSessionChange({ type: 'open', ttlMs: 0 }), 'alice'),
    )
    const { session } = succeeded(opened)
    succeeded(replica.apply(EntryKind.Command, ofUser('alice', put('a', 'v'), session, 1)))
    const others = replica.apply(EntryKind.Command, ofUser('root', put('a', 'w'), session, 1))
    assert.equal(refusal(others), 'SESSION_EXPIRED')
    const closing = withUser(encodeSessionChange({ type: 'close', session }), 'bob')
    assert.equal(refusal(replica.apply(EntryKind.Session, closing)), 'SESSION_EXPIRED')
  })

  it('recovers no fast write whose user may not write the key', async () => {
    const replica = await checking()
    const open = withUser(encodeSessionChange({ type: 'open', ttlMs: 0 }), 'alice')
    const { session } = succeeded(replica.apply(EntryKind.Session, open))
    const writes = [
      ofUser('alice', put('a', 'mine'), session, 1),
      ofUser('alice', put('b', 'not mine'), session, 2),
    ]
    succeeded(replica.apply(EntryKind.Recovery, encodeRecovery(writes)))
    assert.equal(replica.machine.get(bytes('a'))?.version, 1)
    assert.equal(replica.machine.get(bytes('b')), undefined)
  })

  it('restores its users after a restart, and hashes them', async () => {
    const replica = await checking()
    const before = replica.machine.stateHash()
    succeeded(
      replica.apply(EntryKind.Command, ofUser('root', { type: 'rights', ...NONE, action: 'disable' })),
    )
    assert.notEqual(replica.machine.stateHash(), before)
    replica.checkpoint()
    const { machine } = await Replica.restored(replica)
    assert.deepEqual(machine.accessControl.table, replica.machine.accessControl.table)
    assert.equal(machine.stateHash(), replica.machine.stateHash())
  })
})

describe('a lease shared by several users', () => {
  it("can get another key from anyone who may write one of its keys, under etcd's rules", async () => {
    const replica = await Replica.create()
    replica.raise()
    const attach = (key: string, lease: bigint): Operation => ({
      ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 1000, etcdRules: true },
      then: [{ type: 'put', key: bytes(key), value: bytes(''), lease, previous: false }],
    })
    for (const lease of [1n, 2n, 3n]) replica.run({ type: 'grantLease', lease, ttlMs: 1000 })
    // The first lease has one of ann's keys among other users' keys, the second only another user's key, and the
    // third none.
    for (const [key, lease] of [
      ['x', 1n],
      ['a', 1n],
      ['y', 1n],
      ['z', 2n],
    ] as const)
      succeeded(replica.run(attach(key, lease)))
    for (const change of [
      { action: 'addUser', user: 'root' },
      { action: 'addUser', user: 'ann' },
      { action: 'addRole', role: 'editor' },
      {
        ...{ action: 'grantPermission', role: 'editor' },
        permission: { from: bytes('a'), to: bytes('b'), read: false, write: true },
      },
      { action: 'grantRole', user: 'ann', role: 'editor' },
      { action: 'enable' },
    ])
      succeeded(replica.run({ type: 'rights', ...NONE, ...change }))
    const as = (user: string, lease: bigint): ApplyResult => {
      const operation = attach(`a${lease}`, lease)
      const command = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation })
      return replica.apply(EntryKind.Command, withUser(command, user))
    }
    succeeded(as('ann', 1n))
    assert.equal(refusal(as('ann', 2n)), 'PERMISSION_DENIED')
    succeeded(as('ann', 3n))
    succeeded(as('root', 2n))
  })
})
