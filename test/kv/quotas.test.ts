import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { OldLevel } from '../../src/kv/old-levels.ts'
import type { KvTuning } from '../../src/kv/limits.ts'
import type { ApplyResult, Operation } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { toAccessChange } from '../../src/wire/access/access-control.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { encodeExpiry } from '../../src/wire/log/expiry.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import type { Quota } from '../../src/wire/access/limits.ts'
import {
  type ArchiveOrStandbyChange,
  archiveOrStandbyChange,
} from '../../src/wire/recovery/archive-and-standby.ts'
import { keyAfter, prefixEnd } from '../../src/wire/keys/range.ts'
import { EMPTY_RECORD } from '../../src/wire/recovery/revision-record.ts'
import type { Condition, Step, Transaction } from '../../src/wire/types.ts'
import { bytes, put, Replica, succeeded } from './support.ts'

function quotaOf(prefix: string, limits: Partial<Quota> = {}): Quota {
  return { prefix: bytes(prefix), maxBytes: 0, maxKeys: 0, mode: 'enforce', ...limits }
}

function setQuota(prefix: string, limits: Partial<Quota>): Operation {
  return { type: 'rights', ...toAccessChange({ action: 'setQuota', quota: quotaOf(prefix, limits) }) }
}

function removeQuota(prefix: string): Operation {
  return { type: 'rights', ...toAccessChange({ action: 'removeQuota', quota: quotaOf(prefix) }) }
}

async function withQuotas(
  quotas: Record<string, Partial<Quota>>,
  tuning?: Partial<KvTuning>,
): Promise<Replica> {
  const replica = await Replica.create({}, tuning)
  replica.raise()
  for (const [prefix, limits] of Object.entries(quotas)) succeeded(replica.run(setQuota(prefix, limits)))
  return replica
}

/** Each quota as `prefix keys bytes`. */
function usageOf({ machine }: Replica): string[] {
  return machine.quotas.map(
    ({ quota, keys, bytes }) => `${Buffer.from(quota.prefix).toString()} ${keys} ${bytes}`,
  )
}

/** Asserts that a quota rejected the write, and returns the message. */
function rejected(result: ApplyResult): string {
  assert.ok('code' in result, 'the write is rejected')
  assert.deepEqual(
    [result.code, result.reason, result.lasting],
    ['RESOURCE_EXHAUSTED', 'QUOTA_EXCEEDED', true],
  )
  return result.message
}

function transaction(parts: Partial<Transaction>): Extract<Operation, { type: 'transaction' }> {
  return { type: 'transaction', conditions: [], then: [], otherwise: [], maxAnswerBytes: 1 << 20, ...parts }
}

const putStep = (key: string, value: string): Step => ({
  type: 'put',
  key: bytes(key),
  value: bytes(value),
  previous: false,
})
const rangeOf = (prefix: string) => ({ from: bytes(prefix), to: prefixEnd(bytes(prefix)) })
const deleteStep = (prefix: string): Step => ({ type: 'delete', ...rangeOf(prefix), previous: false })

describe('a quota', () => {
  it('rejects every kind of write that would exceed it, and changes nothing', async () => {
    const replica = await withQuotas({ 'a/': { maxKeys: 1 } })
    succeeded(replica.put('a/1', 'x'))
    const hash = replica.machine.stateHash()
    const pair = (key: string) => ({ key: bytes(key), value: bytes('x') })
    const writes: Operation[] = [
      put('a/2', 'x'),
      { type: 'put', ...pair('a/2'), ttlMs: 1000 },
      { type: 'putMany', puts: [pair('b'), pair('a/2')] },
      { type: 'cas', key: bytes('a/2'), expected: { type: 'absent' }, newValue: bytes('x') },
      transaction({ then: [putStep('b', 'x'), putStep('a/2', 'x')] }),
    ]
    for (const write of writes)
      assert.equal(rejected(replica.run(write)), 'quota exceeded: prefix "a/" is limited to 1 key')
    assert.equal(replica.machine.stateHash(), hash)
    const stale = { type: 'modRevision', modRevision: 9 } as const
    const cas = replica.run({ type: 'cas', key: bytes('a/2'), expected: stale, newValue: bytes('x') })
    assert.equal(succeeded(cas).succeeded, false)
  })

  it('applies along with those around it', async () => {
    const replica = await withQuotas({ 'a/': { maxBytes: 20 }, 'a/b/': { maxKeys: 1 } })
    succeeded(replica.put('a/b/1', 'x'))
    assert.match(rejected(replica.put('a/b/2', 'x')), /"a\/b\/" is limited to 1 key/)
    assert.match(rejected(replica.put('a/b/1', 'x'.repeat(16))), /"a\/" is limited to 20 bytes/)
    succeeded(replica.put('a/c', 'x'.repeat(11)))
    assert.deepEqual(usageOf(replica), ['a/ 2 20', 'a/b/ 1 6'])
  })

  it('lets a prefix that is over it shrink', async () => {
    const replica = await withQuotas({})
    for (const key of ['a1', 'a2', 'a3']) replica.put(key, 'xxx')
    succeeded(replica.run(setQuota('a', { maxBytes: 1, maxKeys: 1 })))
    succeeded(replica.put('a1', 'yyy'))
    succeeded(replica.put('a1', 'y'))
    rejected(replica.put('a1', 'yy'))
    succeeded(replica.run(transaction({ then: [putStep('a4', 'x'), deleteStep('a2')] })))
    replica.delete('a3')
    assert.deepEqual(usageOf(replica), ['a 2 6'])
  })

  it('only reports writes in log mode', async () => {
    const replica = await withQuotas({ a: { maxKeys: 1, mode: 'log' } })
    for (const key of ['a1', 'a2']) succeeded(replica.put(key, ''))
    succeeded(replica.run({ type: 'put', key: bytes('a3'), value: bytes(''), ttlMs: 1000 }))
    assert.deepEqual(
      replica.machine.takeQuotaViolations().map(({ count }) => count),
      [2],
    )
    assert.deepEqual(replica.machine.takeQuotaViolations(), [])
  })

  it('gets back the room of keys that expire', async () => {
    const replica = await withQuotas({ a: { maxKeys: 1 } })
    const { lease } = succeeded(
      replica.run({ type: 'put', key: bytes('a1'), value: bytes('x'), ttlMs: 1000 }),
    )
    replica.apply(
      EntryKind.Expiry,
      encodeExpiry({ leases: [lease!], decidedAt: replica.machine.applied.index }),
    )
    assert.deepEqual(usageOf(replica), ['a 0 0'])
  })

  it('counts a large prefix over several turns, and takes effect after the last', async () => {
    const replica = await withQuotas({}, { workPerTurn: 10 })
    const puts = Array.from({ length: 2000 }, (_, i) => ({ key: bytes(`a${1000 + i}`), value: bytes('x') }))
    succeeded(replica.run({ type: 'putMany', puts }))
    const hash = replica.machine.stateHash()
    const entry = replica.log.command(setQuota('a', { maxKeys: 1 }))
    let turns = 1
    for (; replica.machine.applyPart(entry) === undefined; turns++)
      assert.deepEqual([replica.machine.stateHash(), usageOf(replica)], [hash, []])
    assert.ok(turns > 3)
    assert.deepEqual(usageOf(replica), ['a 2000 12000'])
    succeeded(replica.run(transaction({ then: [deleteStep('a1'), deleteStep('a2'), putStep('a3', '')] })))
    assert.deepEqual(usageOf(replica), ['a 1 2'])
  })

  it('rejects a put for good, even if a copy of it arrives once there is room', async () => {
    const replica = await withQuotas({ a: { maxBytes: 1 } })
    const session = replica.open()
    rejected(replica.put('a1', 'x', session, 1, 1))
    succeeded(replica.run(removeQuota('a')))
    rejected(replica.put('a1', 'x', session, 1, 1))
    const copy = encodeCommand({
      session,
      sequence: 1,
      firstUnacked: 1,
      operation: put('a1', 'x'),
      fast: true,
    })
    replica.apply(EntryKind.Recovery, encodeRecovery([copy]))
    assert.equal(replica.value('a1'), undefined)
  })

  it('keeps a new leader from recovering only the copies that nobody can have acknowledged', async () => {
    const replica = await withQuotas({ a: { maxBytes: 1 } })
    const session = replica.open()
    const copies = ['a1', 'b1'].map((key, i) =>
      encodeCommand({ session, sequence: i + 1, firstUnacked: 1, operation: put(key, 'x'), fast: true }),
    )
    replica.apply(EntryKind.Recovery, encodeRecovery(copies))
    assert.deepEqual([replica.value('a1'), replica.value('b1')], [undefined, 'x'])
  })

  it('needs its feature level and a limit, and leaves no trace in the table', async () => {
    const replica = await Replica.create()
    replica.raise(OldLevel.Identity)
    assert.ok('code' in replica.run(setQuota('a', { maxKeys: 1 })))
    replica.raise()
    for (const invalid of [setQuota('a', {}), setQuota('a'.repeat(1025), { maxKeys: 1 }), removeQuota('a')])
      assert.ok('code' in replica.run(invalid))
    succeeded(replica.run(setQuota('a', { maxKeys: 1 })))
    assert.equal(replica.machine.accessControl.size, replica.machine.accessControl.encoded.length)
    succeeded(replica.run(removeQuota('a')))
    assert.deepEqual([...replica.machine.accessControl.encoded], [0x20, 2])
  })

  it("never rejects a standby's replay, and is enforced after the promotion", async () => {
    const replica = await withQuotas({ b: { maxKeys: 5 } })
    const mirror = (change: ArchiveOrStandbyChange) =>
      replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(change))
    const none = bytes('')
    succeeded(mirror({ type: 'follow', source: 's', sourceId: bytes('id'), prefix: none }))
    succeeded(mirror({ type: 'copy', revision: 1, entries: [], leases: [], deleted: [], isLast: true }))
    succeeded(mirror({ type: 'quotas', quotas: [quotaOf('gone', { maxKeys: 1 })] }))
    succeeded(
      mirror({ type: 'quotas', quotas: [quotaOf('a', { maxKeys: 1 }), quotaOf('b', { maxKeys: 1 })] }),
    )
    const changes = ['a1', 'a2', 'b1'].map((key) => ({
      ...{ key: bytes(key), value: none, createRevision: 2, version: 1, lease: 0n },
    }))
    succeeded(mirror({ type: 'replay', records: [{ ...EMPTY_RECORD, revision: 2, changes }] }))
    succeeded(mirror({ type: 'promote', firstRevision: 100, force: false }))
    assert.ok('code' in mirror({ type: 'quotas', quotas: [] }))
    assert.deepEqual(usageOf(replica), ['a 2 4', 'b 1 2'])
    rejected(replica.put('a3', ''))
    succeeded(replica.put('b2', ''))
  })

  it('decides random transactions by what they do without it, and counts the same after a restart', async () => {
    const keys = ['a', 'aa', 'aab', 'ab', 'b', 'ba', 'bb', 'c']
    const key = fc.constantFrom(...keys)
    const range = fc.oneof(
      key.map(rangeOf),
      key.map((name) => ({ from: bytes(name), to: keyAfter(bytes(name)) })),
    )
    const condition = fc
      .tuple(
        range,
        fc.constantFrom('equal', 'greater', 'less'),
        fc.constantFrom('version', 'modRevision'),
        fc.nat(3),
      )
      .map(([span, comparison, subject, operand]): Condition => ({
        ...span,
        comparison,
        subject,
        with: operand,
      }))
    const putting = fc.tuple(key, fc.nat(6)).map(([name, size]) => putStep(name, 'x'.repeat(size)))
    const simple = fc.oneof(
      putting,
      putting,
      range.map((span): Step => ({ type: 'delete', ...span, previous: false })),
    )
    const branches = (step: fc.Arbitrary<Step>) => {
      const steps = fc.array(step, { maxLength: 3 })
      return fc.record({ conditions: fc.array(condition, { maxLength: 1 }), then: steps, otherwise: steps })
    }
    const nested = branches(simple).map((parts): Step => ({ type: 'transaction', ...parts }))
    const transactions = fc.array(branches(fc.oneof(simple, nested)).map(transaction), {
      minLength: 15,
      maxLength: 15,
    })
    const quotas = { '': { maxBytes: 25 }, a: { maxKeys: 2 }, aa: { maxBytes: 8 }, b: { maxBytes: 9 } }
    const measure = (replica: Replica): [keys: number, bytes: number][] =>
      Object.keys(quotas).map((prefix) => {
        const live = keys.filter((name) => name.startsWith(prefix) && replica.value(name) !== undefined)
        return [live.length, live.reduce((sum, name) => sum + name.length + replica.value(name)!.length, 0)]
      })
    let rejections = 0
    const property = fc.property(transactions, async (all) => {
      const limited = await withQuotas(quotas)
      const accepted: Operation[] = []
      let free = await withQuotas({})
      for (const each of all) {
        const before = measure(free)
        if ('code' in free.run(each)) continue
        const after = measure(free)
        const isOver = Object.values<Partial<Quota>>(quotas).some(
          ({ maxKeys = Infinity, maxBytes = Infinity }, i) =>
            [maxKeys, maxBytes].some((max, j) => after[i]![j]! > Math.max(max, before[i]![j]!)),
        )
        assert.equal('code' in limited.run(each), isOver)
        if (isOver) {
          rejections++
          free = await withQuotas({})
          for (const earlier of accepted) free.run(earlier)
        } else accepted.push(each)
        assert.deepEqual(
          keys.map((name) => limited.value(name)),
          keys.map((name) => free.value(name)),
        )
        assert.deepEqual(
          limited.machine.quotas.map((usage) => [usage.keys, usage.bytes]),
          measure(free),
        )
      }
      limited.checkpoint()
      assert.deepEqual(usageOf(await Replica.restored(limited)), usageOf(limited))
    })
    await fc.assert(property, { numRuns: 30, seed: 55 })
    assert.ok(rejections > 0)
  })

  it('measures the details of jobs, whether they precede a quota or a restart', async () => {
    const replica = await withQuotas({})
    const write = (name: string, text: string) =>
      replica.run({ type: 'put', key: Buffer.from(name), value: Buffer.from(text) })
    const detailsOf = ({ machine }: Replica) =>
      machine.quotas.map((each) => [each.detailsKeys, each.detailsBytes])
    for (const name of ['a/1.balsa-job', 'a/b/2.balsa-job', 'a/b/3.balsa-job', 'a/b/3.balsa-jobs'])
      write(name, 'x')
    for (const prefix of ['a/b/', 'a/']) succeeded(replica.run(setQuota(prefix, { maxKeys: 9 })))
    write('a/1.balsa-job', 'xxx')
    replica.run({ type: 'delete', key: Buffer.from('a/b/3.balsa-job') })
    replica.checkpoint()
    for (const each of [replica, await Replica.restored(replica)])
      assert.deepEqual(detailsOf(each), [
        [2, 32],
        [1, 16],
      ])
  })
})
