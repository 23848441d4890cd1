import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import type { PutStep } from '../../src/wire/keys/operations.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { outOfBoundsIn, stepResultsOf } from '../../src/wire/keys/transaction.ts'
import type { Step, Transaction } from '../../src/wire/types.ts'
import { bytes, Replica } from './support.ts'

const ALL = { from: bytes(''), to: undefined }

function apply(
  replica: Replica,
  body: Partial<Transaction>,
  maxAnswerBytes = 1000,
  ...session: [session: number, sequence: number] | []
): ApplyResult {
  const whole = { conditions: [], then: [], otherwise: [], ...body }
  return replica.run({ type: 'transaction', ...whole, maxAnswerBytes }, ...session)
}

function refusal(result: ApplyResult): string {
  assert.ok(result !== undefined && 'code' in result, 'it is refused')
  return result.message ?? ''
}

describe('transactions', () => {
  it('return the original response when repeated, even after a restart', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    replica.put('a', 'first')
    const then: Step[] = [{ type: 'put', key: bytes('a'), value: bytes('second'), previous: true }]
    const first = apply(replica, { then }, 1000, session, 1)
    replica.put('a', 'third')
    assert.deepEqual(apply(replica, { then }, 1000, session, 1), first)
    replica.checkpoint()
    const restarted = await Replica.restored(replica)
    // The restarted replica's log starts over, so pad it to the same length.
    while (restarted.log.entries.length < replica.log.entries.length) restarted.log.time(0)
    const again = apply(restarted, { then }, 1000, session, 1)
    assert.ok(again !== undefined && 'results' in again)
    const [put] = stepResultsOf(again.results)
    assert.equal(put?.type === 'put' && Buffer.from(put.previous!.value).toString(), 'first')
    assert.equal(restarted.value('a'), 'third')
  })

  it('stay stopped by a bound when repeated after there is room, like a single increment', async () => {
    const fields = { key: bytes('n'), value: bytes('1'), increment: 'boundedInt64', max: bytes('5') } as const
    const replica = await Replica.create()
    const session = replica.open()
    for (const send of [
      () => replica.run({ type: 'increment', ...fields }, session, 1),
      () => apply(replica, { then: [{ type: 'put', previous: false, ...fields }] }, 1000, session, 2),
    ]) {
      for (const value of ['5', '0']) {
        replica.put('n', value)
        const result = send()
        assert.ok(!('code' in result))
        assert.deepEqual([outOfBoundsIn(result)?.value, replica.value('n')], ['5', value])
      }
    }
  })

  it('are refused before writing if their response could be too large', async () => {
    const replica = await Replica.create()
    replica.put('a', 'small')
    replica.put('b', 'x'.repeat(2000))
    const { revision } = replica.machine
    const scan: Step = { ...WHOLE_RANGE, type: 'range', ...ALL, limit: 1 }
    const put: Step = { type: 'put', key: bytes('0'), value: bytes('x'.repeat(2000)), previous: false }
    const tooLarge: Step[][] = [
      // Once `a` is gone, the first entry is a large one.
      [{ type: 'delete', from: bytes('a'), to: bytes('b'), previous: false }, scan],
      [put, scan],
      [{ ...scan, limit: 0 }],
      [{ ...scan, minModRevision: 3 }],
      [{ type: 'delete', ...ALL, previous: true }],
      [{ ...put, key: bytes('b'), previous: true }],
    ]
    for (const then of tooLarge)
      for (const body of [{ then }, { otherwise: then }, { then: [transaction({ then })] }])
        assert.match(refusal(apply(replica, body)), /could exceed 1000 bytes/, JSON.stringify(then))
    assert.equal(replica.machine.revision, revision)
    for (const small of [scan, { ...scan, limit: 0, keysOnly: true }, { ...scan, countOnly: true }])
      assert.ok('results' in apply(replica, { then: [small] }))
  })

  it('may write a lot and read little', async () => {
    const replica = await Replica.create()
    replica.put('a', 'small')
    const put: Step = { type: 'put', key: bytes('b'), value: bytes('x'.repeat(900)), previous: false }
    const get: Step = { ...WHOLE_RANGE, type: 'range', from: bytes('a'), to: bytes('b'), limit: 1 }
    assert.ok('results' in apply(replica, { then: [put, get, get, get, get, get] }))
  })

  it('are refused if they would compare or delete too many bytes', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 6; i++) replica.put(`k${i}`, 'x'.repeat(1_000_000))
    const condition = { ...ALL, subject: 'value', comparison: 'notEqual', with: bytes('') } as const
    const twice = apply(replica, { conditions: [condition, condition] })
    assert.ok(twice !== undefined && 'succeeded' in twice && twice.succeeded)
    assert.match(
      refusal(apply(replica, { conditions: [condition, condition, condition] })),
      /bytes: split it/,
    )
  })

  it('skip any number of deleted keys quickly', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 20_000; i++) replica.put(`k${i}`, '')
    apply(replica, { then: [{ type: 'delete', ...ALL, previous: false }] })
    const scan: Step = { ...WHOLE_RANGE, type: 'range', ...ALL, limit: 1 }
    const began = process.cpuUsage()
    assert.ok('results' in apply(replica, { then: Array(2000).fill(scan) as Step[] }, 100_000))
    const { user } = process.cpuUsage(began)
    // Visiting each key would take forty million steps.
    assert.ok(user < 500_000, `${user} µs`)
  })

  it('delete at most 20,000 keys in an entry from before large deletions, and nothing if refused', async () => {
    const replica = await Replica.create()
    replica.raise(OldLevel.LargeDeletions - 1)
    for (let i = 0; i <= 20_000; i++) replica.put(`k${i}`, '')
    const deleteFrom = (key: string) =>
      apply(replica, { then: [{ type: 'delete', ...ALL, from: Buffer.from(key), previous: false }] })
    assert.match(refusal(deleteFrom('k0')), /20001 keys, but the limit is 20000/)
    assert.equal(replica.value('k1'), '')
    assert.ok('results' in deleteFrom('k1'))
    assert.deepEqual([replica.value('k0'), replica.value('k1')], ['', undefined])

    for (let i = 1; i <= 20_000; i++) replica.put(`k${i}`, '')
    replica.raise(OldLevel.LargeDeletions)
    assert.ok('results' in deleteFrom('k0'))
    assert.equal(replica.value('k0'), undefined)
  })

  it('compare a range of any size if its first key decides the result', async () => {
    const replica = await Replica.create()
    for (let i = 0; i <= 20_000; i++) replica.put(`k${i}`, '')
    const holds = (subject: 'version' | 'modRevision', comparison: 'equal' | 'greater', operand: number) =>
      apply(replica, { conditions: [{ ...ALL, subject, comparison, with: operand }] })
    const none = holds('version', 'equal', 0)
    assert.ok(none !== undefined && 'succeeded' in none && !none.succeeded)
    const any = holds('version', 'greater', 0)
    assert.ok(any !== undefined && 'succeeded' in any && any.succeeded)
    assert.match(refusal(holds('modRevision', 'greater', 1)), /compare 20001 keys, but the limit is 20000/)
  })
})

function transaction(body: Partial<Transaction>): Step {
  return { type: 'transaction', conditions: [], then: [], otherwise: [], ...body }
}

describe('a put with one condition', () => {
  const OPTIONS: Record<Exclude<keyof PutStep, 'key' | 'type' | 'value'>, Partial<PutStep>[]> = {
    lease: [{ lease: 1n }, { lease: 2n }],
    previous: [{ previous: true }],
    keepsValue: [{ keepsValue: true, value: bytes('') }],
    keepsLease: [{ keepsLease: true }],
    ttlMs: [{ ttlMs: 1000 }],
    increment: [{ increment: 'int64' }],
    min: [{ increment: 'boundedInt64', min: bytes('500') }],
    max: [{ increment: 'boundedInt64', max: bytes('500') }],
  }

  it('has the same effect as with the condition twice, which needs a plan', async () => {
    const rng = Rng.of(1, 'guarded puts')
    const limits = { maxLeases: 1, maxLargeLeaseBytes: 200 }
    const [direct, planned] = [await Replica.create(limits), await Replica.create(limits)]
    for (const replica of [direct, planned]) {
      replica.raise()
      replica.run({ type: 'grantLease', lease: 1n, ttlMs: 1000 })
    }
    const outcomeOf = (result: ApplyResult) =>
      'code' in result ? result : { ...result, results: result.results?.bytes }
    for (let i = 0; i < 1000; i++) {
      const key = `${rng.below(30)}`
      const condition = {
        from: bytes(key),
        to: bytes(`${key}\0`),
        subject: rng.pick(['modRevision', 'createRevision', 'version'] as const),
        comparison: rng.pick(['equal', 'notEqual', 'less', 'greater', 'missingOrNotEqual'] as const),
        with: rng.pick([0, 1, direct.machine.revision]),
      }
      const options = rng.chance(0.3) ? {} : rng.pick(Object.values(OPTIONS).flat())
      const then: Step[] = [
        {
          type: 'put',
          key: bytes(rng.pick([key, 'other'])),
          value: bytes(`${i}`),
          previous: false,
          ...options,
        },
      ]
      // Kubernetes reads the key if its condition fails.
      const read: Step = { type: 'range', ...WHOLE_RANGE, from: condition.from, to: condition.to }
      const otherwise = rng.pick([[], [read]])
      const maxBytes = rng.pick([15, 16, 1000])
      assert.deepEqual(
        outcomeOf(apply(direct, { conditions: [condition], then, otherwise }, maxBytes)),
        outcomeOf(apply(planned, { conditions: [condition, condition], then, otherwise }, maxBytes)),
      )
      assert.equal(direct.machine.stateHash(), planned.machine.stateHash())
    }
    assert.ok(direct.machine.revision > 100)
  })
})
