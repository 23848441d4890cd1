import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import type { Operation } from '../../src/kv/types.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { startAuditLog } from '../../src/telemetry/audit.ts'
import { encodeCommand, encodeSessionChange, withUser } from '../../src/wire/log/command.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import { encodeExpiry } from '../../src/wire/log/expiry.ts'
import { archiveOrStandbyChange } from '../../src/wire/recovery/archive-and-standby.ts'
import type { AccessChange } from '../../src/wire/access/access-control.ts'
import { bytes, put, refusal, Replica, succeeded } from '../kv/support.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'

/** Text that must never appear in the log. `HASH` embeds it in a well-formed password hash. */
const SECRET = 'geheimnis'
const HASH = Buffer.concat([Buffer.of(14, 8), bytes(SECRET.padEnd(48, SECRET))])

const value = bytes(SECRET)
const range = { from: bytes('t/'), to: bytes('t0') }

/** At least one of each operation. They are applied in this order, and all of them change something. */
const OPERATIONS: { readonly [Type in Operation['type']]: readonly (Operation & { type: Type })[] } = {
  put: [
    { type: 'put', key: bytes('a'), value },
    { type: 'put', key: bytes('a'), value, previous: true, ttlMs: 1000 },
  ],
  cas: [
    { type: 'cas', key: bytes('a'), expected: { type: 'value', value }, newValue: value, previous: true },
  ],
  increment: [{ type: 'increment', key: bytes('n'), value: bytes('1'), increment: 'int64' }],
  delete: [{ type: 'delete', key: bytes('a'), previous: true }],
  putMany: [{ type: 'putMany', puts: ['t/1', 't/2', 'u'].map((key) => ({ key: bytes(key), value })) }],
  transaction: [
    {
      type: 'transaction',
      conditions: [{ from: bytes('u'), to: bytes('v'), subject: 'value', comparison: 'equal', with: value }],
      then: [
        { type: 'delete', ...range, previous: true },
        { type: 'put', key: bytes('w'), value, previous: false },
      ],
      otherwise: [{ type: 'put', key: bytes('not taken'), value, previous: false }],
      maxAnswerBytes: 100_000,
    },
  ],
  grantLease: [{ type: 'grantLease', lease: 7n, ttlMs: 1000 }],
  revokeLease: [{ type: 'revokeLease', lease: 7n }],
  rights: [
    rights({ action: 'addUser', user: 'root', password: HASH }),
    rights({ action: 'setPassword', user: 'root', password: HASH }),
    rights({ action: 'addRole', role: 'web' }),
    rights({
      ...{ action: 'grantPermission', role: 'web' },
      permission: { ...range, read: true, write: false },
    }),
    rights({ action: 'enable' }),
  ],
  compact: [{ type: 'compact', revision: 3 }],
}

function rights(change: Partial<AccessChange>): Operation & { type: 'rights' } {
  const none = { action: '', user: '', role: '', password: Buffer.alloc(0), permission: null }
  return { type: 'rights', ...none, ...change }
}

/** A state machine with an audit log. */
async function auditedReplica() {
  const text: string[] = []
  const replica = await Replica.create()
  const logger = pino({ level: 'silent', base: null, timestamp: false }, { write: (line) => text.push(line) })
  const { machine } = replica
  const events = new ReplicaEvents()
  startAuditLog({ events, machine }, logger)
  // Stands in for the driver.
  const applyPart = machine.applyPart.bind(machine)
  machine.applyPart = (entry) => {
    for (const listener of events.applying.listeners) listener(entry)
    const result = applyPart(entry)
    if (result !== undefined) for (const listener of events.applied.listeners) listener(entry, result)
    return result
  }
  /** Applies an operation on behalf of a user. */
  const applyAs = (operation: Operation, user?: string, session = 0, sequence = 0) => {
    const command = { session, sequence, firstUnacked: session === 0 ? 0 : 1, operation }
    return replica.apply(EntryKind.Command, withUser(encodeCommand(command), user))
  }
  /** Returns the lines since the last call, without their common fields. */
  const lines = (): Record<string, unknown>[] =>
    text.splice(0).map((line) => {
      const { audit, level, ...rest } = JSON.parse(line) as Record<string, unknown>
      assert.deepEqual([audit, level], [true, 30])
      return rest
    })
  lines()
  return { replica, ask: applyAs, lines, text }
}

describe('the audit log', () => {
  it('records every kind of change, but never a value or a password', async () => {
    const { replica, ask: applyAs, text, lines } = await auditedReplica()
    for (const operation of Object.values(OPERATIONS).flat()) {
      const before = text.length
      succeeded(applyAs(operation, 'root'))
      assert.equal(text.length, before + 1, `a line for ${operation.type}`)
      // With access control on, another user is refused. The error might quote the request.
      if (replica.machine.accessControl.enabled) refusal(applyAs(operation, 'eve'))
    }
    for (const operation of Object.values(OPERATIONS).flat()) {
      refusal(applyAs(operation, 'eve'))
      applyAs(operation, 'root')
    }
    const all = text.join('')
    const encodings = ['utf8', 'hex', 'base64'] as const
    // In base64, a substring can have one of three alignments.
    const parts = [0, 1, 2].flatMap((skipped) =>
      encodings.map((encoding) =>
        bytes(SECRET)
          .subarray(skipped, skipped + 6)
          .toString(encoding),
      ),
    )
    for (const part of parts) assert.ok(!all.includes(part), `${part} is in the log`)
    const logged = new Set(lines().map(({ operation }) => operation))
    assert.deepEqual([...logged].sort(), Object.keys(OPERATIONS).sort())
  })

  it('logs a refused promotion', async () => {
    const { replica, lines } = await auditedReplica()
    const promote = archiveOrStandbyChange.encode({ type: 'promote', firstRevision: 100, force: false })
    refusal(replica.apply(EntryKind.ArchiveOrStandby, promote))
    assert.deepEqual(
      lines().map(({ operation, msg }) => [operation, msg]),
      [['promote', 'refused']],
    )
  })

  it('records what changed and who requested it', async () => {
    const { ask: applyAs, lines } = await auditedReplica()
    applyAs(OPERATIONS.putMany[0]!, 'ann')
    applyAs(OPERATIONS.transaction[0]!)
    applyAs(OPERATIONS.rights[0]!, 'ann')
    applyAs(OPERATIONS.rights[2]!, 'root')
    applyAs(OPERATIONS.rights[3]!, 'root')
    const root = { user: 'root', revision: 3, msg: 'changed', operation: 'rights' }
    const [putMany, transaction, addUser, , grant] = lines()
    assert.deepEqual(putMany, {
      ...{ index: 1, revision: 2, user: 'ann', operation: 'putMany', msg: 'changed' },
      ...{ keys: ['t/1', 't/2', 'u'], keyCount: 3 },
    })
    // The keys that existed, not the requested range.
    assert.deepEqual(transaction, {
      ...{ index: 2, revision: 3, operation: 'transaction', msg: 'changed' },
      ...{ keys: ['t/1', 't/2', 'w'], keyCount: 3 },
    })
    assert.deepEqual(addUser, { ...root, index: 3, user: 'ann', rights: { action: 'addUser', user: 'root' } })
    const permission = { from: 't/', to: 't0', read: true, write: false }
    assert.deepEqual(grant, {
      ...{ ...root, index: 5 },
      rights: { action: 'grantPermission', role: 'web', ...permission },
    })
  })

  it('omits changes that did not happen', async () => {
    const { replica, ask: applyAs, lines } = await auditedReplica()
    const session = replica.open()
    for (let tries = 0; tries < 3; tries++) applyAs(put('a', '1'), undefined, session, 1)
    assert.equal(lines().length, 1, 'a write that is repeated is done once')
    applyAs({ type: 'delete', key: bytes('b') })
    applyAs({ type: 'cas', key: bytes('a'), expected: { type: 'absent' }, newValue: value })
    applyAs({ type: 'revokeLease', lease: 99n })
    replica.time(1000)
    replica.apply(EntryKind.NoOp, bytes(''))
    assert.deepEqual(lines(), [])
  })

  it('records refusals with their codes', async () => {
    const { replica, ask: applyAs, lines } = await auditedReplica()
    for (const operation of OPERATIONS.rights) applyAs(operation)
    lines()
    applyAs(put('a', '1'), 'eve')
    applyAs(rights({ action: 'addUser', user: 'eve', password: HASH }), 'eve')
    replica.apply(EntryKind.Session, withUser(encodeSessionChange({ type: 'open', ttlMs: 0 }), 'eve'))
    const refused = { refused: 'UNAUTHENTICATED', reason: 'there is no user "eve"', msg: 'refused' }
    const eve = { revision: 1, user: 'eve', ...refused }
    assert.deepEqual(lines(), [
      { ...eve, index: 6, operation: 'put', keys: ['a'], keyCount: 1 },
      { ...eve, index: 7, operation: 'rights', rights: { action: 'addUser', user: 'eve' } },
      { ...eve, index: 8, operation: 'openSession' },
    ])
  })

  it('records expired leases with their keys, and membership changes', async () => {
    const { replica, ask: applyAs, lines } = await auditedReplica()
    applyAs({ type: 'grantLease', lease: 7n, ttlMs: 1000 })
    applyAs({ type: 'put', key: bytes('leased'), value, lease: 7n })
    assert.deepEqual(
      lines().map(({ operation, lease }) => [operation, lease]),
      [
        ['grantLease', '7'],
        ['put', '7'],
      ],
    )
    // A lease that no longer exists is skipped, as is one that was granted later.
    replica.apply(EntryKind.Expiry, encodeExpiry({ decidedAt: 2, leases: [7n, 8n] }))
    replica.apply(EntryKind.Expiry, encodeExpiry({ decidedAt: 2, leases: [7n] }))
    const contacts = new Map([['n1', { incarnation: 1, peerAddress: 'a:1', clientAddress: 'a:2' }]])
    const members = configurationCodec.encode(configurationOf(['n1'], ['n2'], contacts))
    replica.apply(EntryKind.Configuration, members)
    applyAs(put('later', '1'))
    const place = { revision: 3, msg: 'changed' }
    assert.deepEqual(lines(), [
      { ...place, index: 3, operation: 'expireLease', lease: '7', keys: ['leased'], keyCount: 1 },
      {
        ...{ ...place, index: 5, operation: 'members' },
        ...{ voters: ['n1'], outgoing: [], learners: ['n2'], addresses: { n1: 'a:1' } },
      },
      // Only its own key: the keys deleted with the lease are not reported again.
      { ...place, index: 6, revision: 4, operation: 'put', keys: ['later'], keyCount: 1 },
    ])
  })

  it('attributes each fast write that a new leader recovers to its user', async () => {
    const { replica, lines } = await auditedReplica()
    const open = (user: string) =>
      succeeded(
        replica.apply(EntryKind.Session, withUser(encodeSessionChange({ type: 'open', ttlMs: 0 }), user)),
      ).session
    const fast = (user: string, operation: Operation): Uint8Array =>
      withUser(
        encodeCommand({ session: open(user), sequence: 1, firstUnacked: 1, operation, fast: true }),
        user,
      )
    const commands = [fast('ann', put('a', '1')), fast('bob', put('b', '2')), fast('eve', put('b', '3'))]
    replica.apply(EntryKind.Recovery, encodeRecovery(commands.slice(0, 2)))
    replica.apply(EntryKind.Recovery, encodeRecovery(commands.slice(0, 2)))
    assert.deepEqual(
      lines().map(({ user, operation, keys }) => [user, operation, keys]),
      [
        ['ann', 'put', ['a']],
        ['bob', 'put', ['b']],
      ],
    )
  })

  it('truncates long key lists and long keys, and shows binary keys in hex', async () => {
    const { ask: applyAs, lines } = await auditedReplica()
    const keys = [
      Buffer.of(0xff, 0),
      bytes('k'.repeat(500)),
      ...Array.from({ length: 30 }, (_, i) => bytes(`l${i}`)),
    ]
    applyAs({ type: 'putMany', puts: keys.map((key) => ({ key, value })) })
    const [line] = lines()
    const shown = line!['keys'] as string[]
    assert.deepEqual([line!['keyCount'], shown.length], [32, 20])
    assert.deepEqual(shown.slice(0, 3), ['0xff00', `${'k'.repeat(200)}…`, 'l0'])
  })
})
