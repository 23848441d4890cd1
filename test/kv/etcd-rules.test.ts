import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Level } from '../../src/kv/feature-level.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import { keyAfter, WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { stepResultsOf } from '../../src/wire/keys/transaction.ts'
import type { Condition, Step, Transaction } from '../../src/wire/types.ts'
import { bytes, hashOf, Replica, succeeded } from './support.ts'

const LEASE = 7n

function run(
  replica: Replica,
  body: Partial<Transaction>,
  etcdRules = true,
  maxAnswerBytes = 1000,
): ApplyResult {
  const whole = { conditions: [], then: [], otherwise: [], ...body }
  return replica.run({ type: 'transaction', ...whole, maxAnswerBytes, etcdRules })
}

/** The reason of a refusal, or its code. */
function refusal(result: ApplyResult): string {
  assert.ok('code' in result, 'it is refused')
  return result.reason ?? result.code
}

function exists(key: string): Condition {
  const range = { from: bytes(key), to: keyAfter(bytes(key)) }
  return { ...range, subject: 'version', comparison: 'greater', with: 0 }
}

function put(key: string, value: string, more: Partial<Extract<Step, { type: 'put' }>> = {}): Step {
  return { type: 'put', key: bytes(key), value: bytes(value), previous: false, ...more }
}

function scan(revision?: number, limit = 0): Step {
  return { ...WHOLE_RANGE, type: 'range', from: bytes('a'), to: bytes('c'), revision, limit }
}

function nested(body: Partial<Transaction>): Step {
  return { type: 'transaction', conditions: [], then: [], otherwise: [], ...body }
}

async function leveled(): Promise<Replica> {
  const replica = await Replica.create()
  replica.raise()
  return replica
}

/** What the first step read, as text. */
function read(result: ApplyResult): string[] {
  const [first] = stepResultsOf({ bytes: succeeded(result).results!.bytes })
  assert.equal(first?.type, 'range')
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
  return [...first.entries].map((entry) => `${text(entry!.key)}=${text(entry!.value)}`)
}

describe('the untaken branch of a transaction', () => {
  const large = put('b', 'x'.repeat(900))
  const refused: readonly (readonly [what: string, steps: Step[]])[] = [
    ['a missing lease', [put('k', 'x', { lease: LEASE })]],
    ['an answer that is too large', [large, scan(), scan()]],
  ]

  for (const [what, steps] of refused)
    it(`is not refused for ${what}, once all nodes support that`, async () => {
      const replica = await Replica.create()
      const body = { conditions: [exists('missing')], then: steps, otherwise: [put('a', 'done')] }
      for (const level of [Level.First, OldLevel.EtcdRules - 1]) {
        replica.raise(level)
        assert.match(refusal(run(replica, body, false)), /LEASE_NOT_FOUND|INVALID_REQUEST/)
      }
      replica.raise()
      assert.equal(succeeded(run(replica, body, false)).succeeded, false)
      assert.equal(replica.value('a'), 'done')
      const { revision } = replica.machine
      assert.match(refusal(run(replica, { then: steps }, false)), /LEASE_NOT_FOUND|INVALID_REQUEST/)
      assert.equal(replica.machine.revision, revision)
    })

  it('is still checked in a nested transaction after a write, which may change the branch', async () => {
    const replica = await leveled()
    const inner = nested({ conditions: [exists('a')], otherwise: [put('k', 'x', { lease: LEASE })] })
    const body = { then: [put('a', ''), inner] }
    assert.equal(refusal(run(replica, body, false)), 'LEASE_NOT_FOUND')
    assert.equal(replica.value('a'), undefined)
    replica.put('a', '')
    assert.ok(succeeded(run(replica, body)).succeeded, "by etcd's rules, it is known before")
  })
})

describe("transactions under etcd's rules", () => {
  it('evaluate all conditions before the first write, whereas other transactions see earlier writes', async () => {
    for (const [etcdRules, value] of [
      [true, 'was missing'],
      [false, 'exists'],
    ] as const) {
      const replica = await leveled()
      const inner = nested({
        conditions: [exists('a')],
        then: [put('b', 'exists')],
        otherwise: [put('b', 'was missing')],
      })
      run(replica, { then: [put('a', ''), nested({ then: [inner] })] }, etcdRules)
      assert.equal(replica.value('b'), value)
    }
  })

  it("keep a key's value or lease, and are refused if the key does not exist", async () => {
    const replica = await leveled()
    replica.run({ type: 'grantLease', lease: LEASE, ttlMs: 1000 })
    replica.run({ type: 'grantLease', lease: 8n, ttlMs: 1000 })
    replica.run({ type: 'put', key: bytes('a'), value: bytes('1'), lease: LEASE })
    const entry = () => {
      const { value, lease, version } = replica.machine.get(bytes('a'))!
      return [Buffer.from(value).toString(), lease, version]
    }
    run(replica, { then: [put('a', '2', { keepsLease: true })] })
    assert.deepEqual(entry(), ['2', LEASE, 2])
    run(replica, { then: [put('a', '', { keepsValue: true, lease: 8n })] })
    assert.deepEqual(entry(), ['2', 8n, 3])
    run(replica, { then: [put('a', '', { keepsValue: true, keepsLease: true })] })
    assert.deepEqual(entry(), ['2', 8n, 4])
    const { revision } = replica.machine
    for (const kept of [{ keepsValue: true }, { keepsLease: true }]) {
      const then = [put('b', '1'), put('missing', '', kept)]
      assert.equal(refusal(run(replica, { then })), 'KEY_NOT_FOUND')
      const created = { conditions: [exists('missing')], then, otherwise: [put('c', 'new')] }
      assert.equal(succeeded(run(replica, created)).succeeded, false)
    }
    assert.deepEqual([replica.value('b'), replica.machine.revision], [undefined, revision + 2])
  })

  it('read older revisions if they are still available and the branch is taken', async () => {
    const replica = await leveled()
    const first = succeeded(replica.put('a', '1')).revision
    replica.put('b', '1')
    replica.put('a', '2')
    const { revision } = replica.machine
    const then = (...steps: Step[]) => ({ then: steps })
    assert.deepEqual(read(run(replica, then(scan(first), put('a', '3')))), ['a=1'])
    assert.deepEqual(read(run(replica, then(scan(first + 1, 1), put('a', '4')))), ['a=1'])
    assert.deepEqual(read(run(replica, then(scan(revision)))), ['a=2', 'b=1'])
    assert.equal(refusal(run(replica, then(put('a', '5'), scan(99)))), 'FUTURE_REVISION')
    replica.run({ type: 'compact', revision: first + 1 })
    // In etcd's terms, this is a compaction at the next revision.
    for (const gone of [first, first + 1]) {
      assert.equal(refusal(run(replica, then(put('a', '5'), scan(gone)))), 'COMPACTED')
      const other = { conditions: [exists('missing')], then: [scan(gone)], otherwise: [put('b', `${gone}`)] }
      assert.equal(succeeded(run(replica, other)).succeeded, false)
    }
    assert.deepEqual([replica.value('a'), replica.value('b')], ['4', `${first + 1}`])
    assert.deepEqual(read(run(replica, then(scan(first + 2)))), ['a=2', 'b=1'])
  })

  it('are refused before writing if their reads of older revisions are too large', async () => {
    const replica = await leveled()
    replica.put('a', 'x'.repeat(300))
    replica.put('b', 'x'.repeat(300))
    const { revision } = replica.machine
    replica.put('a', '')
    replica.put('b', '')
    const reads = (count: number) => [put('c', 'new'), ...Array.from({ length: count }, () => scan(revision))]
    assert.equal(refusal(run(replica, { then: reads(2) })), 'INVALID_REQUEST')
    assert.equal(refusal(run(replica, { then: reads(1) }, true, 600)), 'INVALID_REQUEST')
    assert.equal(replica.value('c'), undefined)
    succeeded(run(replica, { then: reads(1) }))
    assert.equal(replica.value('c'), 'new')
  })

  it('have the same effect when the log is replayed', async () => {
    const replica = await Replica.create()
    const missing = [put('k', 'x', { lease: LEASE })]
    const body = { conditions: [exists('missing')], then: missing, otherwise: [put('a', '1')] }
    run(replica, body, false)
    replica.raise()
    run(replica, body, false)
    run(replica, { then: [put('a', '', { keepsValue: true })] })
    const { machine } = await Replica.create()
    for (const entry of replica.log.entries) machine.apply(entry)
    assert.deepEqual([machine.stateHash(), machine.revision], [replica.machine.stateHash(), 3])
    replica.checkpoint()
    assert.equal(await hashOf(replica.store, replica.machine), machine.stateHash())
  })
})

describe('reads of older revisions in a transaction', () => {
  it('are refused before any read or write if they could scan too much', async () => {
    const replica = await leveled()
    for (let i = 0; i < 1000; i++) replica.put(`b${i}`, '')
    const { revision } = replica.machine
    const counts = (of: number, times: number): Step[] =>
      Array.from({ length: times }, () => ({ ...scan(of), countOnly: true }) as Step)
    const count = (then: Step[]): ApplyResult => run(replica, { then }, true, 100_000)
    const tooMany = count([put('new', ''), ...counts(revision, 1001)])
    assert.equal(refusal(tooMany), 'INVALID_REQUEST')
    assert.match((tooMany as { message: string }).message, /could scan 1001000 keys and changes/)
    assert.equal(replica.value('new'), undefined)
    succeeded(count(counts(revision, 1000)))
    // One key with many versions costs as much as many keys.
    for (let i = 0; i < 10_000; i++) replica.put('a', '')
    assert.match((count(counts(revision, 128)) as { message: string }).message, /could scan 1\d{6} keys/)
  })
})
