import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { numberedKey, Prefix } from '../../src/kv/layout.ts'
import { operationChecksum } from '../../src/kv/operation-checksum.ts'
import { decodeSession } from '../../src/kv/sessions.ts'
import type { ApplyResult, Command, Operation } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { methodOfWrite } from '../../src/requests/kv-methods.ts'
import { NO_CHANGE } from '../../src/wire/access/access-control.ts'
import { decodeCommand, encodeCommand, withAddress, withUser } from '../../src/wire/log/command.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { NO_STEPS } from '../../src/wire/types.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { withTag } from '../../src/wire/log/write-tag.ts'
import { Replica, restore, succeeded } from './support.ts'

const [key, value, long] = [Buffer.from('k'), Buffer.from('1'), Buffer.alloc(100, 'v')]
const range = { from: key, to: Buffer.from('k\0') }

const OPERATIONS: { readonly [Type in Operation['type']]: Extract<Operation, { type: Type }> } = {
  put: { type: 'put', key, value },
  putMany: { type: 'putMany', puts: [{ key, value: long }] },
  delete: { type: 'delete', key },
  cas: { type: 'cas', key, expected: { type: 'value', value }, newValue: long },
  increment: { type: 'increment', key, value, increment: 'int64' },
  compact: { type: 'compact', revision: 1 },
  grantLease: { type: 'grantLease', lease: 0n, ttlMs: 60_000 },
  revokeLease: { type: 'revokeLease', lease: 2n ** 62n + 5n },
  rights: { type: 'rights', ...NO_CHANGE, action: 'addRole', role: 'r' },
  transaction: {
    type: 'transaction',
    maxAnswerBytes: 100_000,
    conditions: [
      { ...range, subject: 'version', comparison: 'equal', with: 0 },
      { ...range, subject: 'lease', comparison: 'equal', with: 0n },
      { ...range, subject: 'value', comparison: 'missingOrNotEqual', with: value },
    ],
    then: [
      { type: 'put', key: long, value, previous: false },
      { type: 'put', key, value, previous: false, increment: 'int64' },
      { type: 'range', ...WHOLE_RANGE, ...range },
    ],
    otherwise: [{ type: 'transaction', ...NO_STEPS, then: [{ type: 'delete', ...range, previous: false }] }],
  },
}

async function inSession(operation: Operation, level?: number): Promise<[Replica, Command]> {
  const replica = await Replica.create()
  replica.raise(level)
  return [replica, { session: replica.open(), sequence: 1, firstUnacked: 1, operation }]
}

function apply(replica: Replica, command: Command): ApplyResult {
  return replica.apply(EntryKind.Command, encodeCommand(command))
}

function assertReused(result: ApplyResult): void {
  assert.ok('code' in result)
  const { code, diagnosis, notExecuted } = result
  assert.deepEqual([code, diagnosis, notExecuted], ['INVALID_ARGUMENT', 'SEQUENCE_REUSED', true])
}

describe('a sequence number', () => {
  for (const operation of Object.values(OPERATIONS)) {
    it(`of a ${operation.type} is refused for other writes, but not for a retry in any form`, async () => {
      const [replica, command] = await inSession(operation)
      const { revision } = succeeded(apply(replica, command))
      for (const other of Object.values(OPERATIONS))
        if (other !== operation) assertReused(apply(replica, { ...command, operation: other }))
      const { request } = methodOfWrite(operation)
      const encoded = encodeCommand(command)
      for (const retry of [
        encodeCommand(commandOf(command, request.decode(request.encode(command)).operation)),
        encodeCommand({ ...command, fast: true, firstUnacked: 0 }),
        withTag(withAddress(withUser(encoded, 'ann'), '127.0.0.1:1'), { term: 1, origin: 2, sequence: 3 }),
      ])
        assert.equal(succeeded(replica.apply(EntryKind.Command, retry)).revision, revision)
      assert.equal(replica.machine.revision, revision)
    })
  }

  it('is accepted for a retry with reordered fields and explicit defaults', async () => {
    const [replica, command] = await inSession(OPERATIONS.put)
    const first = apply(replica, command)
    const put = [0x20, 0, 0x18, 0, 0x12, 1, ...value, 0x0a, 1, ...key]
    const retry = Uint8Array.of(0x22, put.length, ...put, 0x10, 1, 0x08, command.session)
    assert.deepEqual(replica.apply(EntryKind.Command, retry), first)
  })

  it('of a recovered fast write is checked, even after a restart', async () => {
    const [replica, command] = await inSession(OPERATIONS.put)
    replica.apply(EntryKind.Recovery, encodeRecovery([encodeCommand({ ...command, fast: true })]))
    replica.checkpoint()
    const machine = await restore(replica.store)
    const run = (operation: Operation): ApplyResult =>
      machine.apply(replica.log.command(operation, command.session, 1, 1))
    assertReused(run({ ...OPERATIONS.put, value: long }))
    assert.equal(succeeded(run(OPERATIONS.put)).revision, 2)
  })

  it('of a put that a quota rejected is checked', async () => {
    const [replica, command] = await inSession(OPERATIONS.putMany)
    const quota = { prefix: key, maxBytes: 10, maxKeys: 0, mode: 'enforce' } as const
    succeeded(replica.run({ type: 'rights', ...NO_CHANGE, action: 'setQuota', quota }))
    for (const result of [apply(replica, command), apply(replica, command)])
      assert.equal('code' in result && result.reason, 'QUOTA_EXCEEDED')
    assertReused(apply(replica, { ...command, operation: OPERATIONS.delete }))
  })

  it('has no checksum below the feature level, and its retry is accepted above', async () => {
    const [replica, command] = await inSession(OPERATIONS.put, OldLevel.WriteChecksums - 1)
    const first = apply(replica, command)
    replica.checkpoint()
    const storeKey = numberedKey(Prefix.Session, command.session)
    assert.equal(decodeSession(storeKey, replica.store.get(storeKey)!).response(1)!.checksum, undefined)
    replica.raise()
    assert.deepEqual(apply(replica, command), first)
  })

  it('that was acknowledged is refused with advice', async () => {
    const [replica, command] = await inSession(OPERATIONS.put)
    apply(replica, { ...command, sequence: 2, firstUnacked: 2 })
    const result = apply(replica, command)
    assert.match('code' in result ? result.message : '', /If this is a new write, give it a sequence number/)
  })
})

/** Values for the absent fields that are not numbers or flags. */
const PRESENT: Readonly<Record<string, unknown>> = {
  lease: 1n,
  min: value,
  max: value,
  permission: { ...range, read: true, write: false },
  issuer: { name: 'sso' },
  tokens: { atMs: 1, keyId: 'withdrawn' },
}

/** Yields copies that differ in one field, at any depth, each with the name of that field. */
function* variantsOf(original: unknown, name = ''): Iterable<[string, unknown]> {
  if (original === undefined || original === null) yield [name, PRESENT[name] ?? 1]
  else if (typeof original === 'string') yield [name, `${original}x`]
  else if (typeof original === 'boolean') yield [name, !original]
  else if (typeof original === 'number') for (const step of [1, 2 ** 32]) yield [name, original + step]
  else if (typeof original === 'bigint') for (const step of [1n, 2n ** 32n]) yield [name, original + step]
  else if (original instanceof Uint8Array) yield [name, Uint8Array.of(...original.subarray(0, -1), 255)]
  else {
    for (const [field, part] of Object.entries(original)) {
      if (field === 'type') continue
      for (const [changed, variant] of variantsOf(part, field))
        yield [changed, Object.assign(Array.isArray(original) ? [] : {}, original, { [field]: variant })]
    }
  }
}

describe('the checksum of an operation', () => {
  it('covers every field of the codecs, with the listed exceptions', () => {
    const ignored = new Set<string>()
    for (const each of Object.values(OPERATIONS)) {
      const { operation } = decodeCommand(encodeCommand(commandOf(NO_SESSION, each)))
      for (const [field, variant] of variantsOf(operation))
        if (operationChecksum(variant as Operation) === operationChecksum(operation)) ignored.add(field)
    }
    const ofAccessChanges = ['force', 'password', 'quota', 'rateLimit', 'token', 'tokens']
    assert.deepEqual(ignored, new Set(['maxAnswerBytes', 'owner', 'reserve', ...ofAccessChanges]))
  })

  it('never changes, because nodes of different releases must agree on it', () => {
    assert.deepEqual(
      Object.values(OPERATIONS).map(operationChecksum),
      [
        811826910, 709765638, 1615642082, 1900916038, 787478747, 389093771, 563522864, 515324229, 959454355,
        627536977,
      ],
    )
  })
})
