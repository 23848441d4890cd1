import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { Pending, PendingWrite } from '../../src/replica/pending.ts'
import { Store } from '../../src/replica/store.ts'
import { decodeCommand, encodeCommand } from '../../src/wire/log/command.ts'
import { MAX_FAST_BYTES } from '../../src/wire/exchange/fast-writes.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import type { Operation, Transaction } from '../../src/wire/types.ts'
import type { RetentionHold } from '../../src/replica/state/compaction-schedule.ts'

const LIMITS = { maxKeyBytes: 1024, maxValueBytes: 1 << 20, maxRequestBytes: 1 << 21 }

/** The outcome of a command marked as fast: "written", "written fast", or the reason it is refused. */
function outcomeOf(operation: Operation, session = 7): string {
  const heard: string[] = []
  const request: Pending<unknown> = {
    succeed: () => assert.fail('nothing is written here'),
    fail: ({ message }) => void heard.push(message),
  }
  const never = (): void => assert.fail('only writes come here')
  const write = ({ fast }: PendingWrite): void => void heard.push(fast ? 'written fast' : 'written')
  const store = new Store({ write, read: never, readApplied: never, hold: never }, LIMITS)
  store.write({ session, sequence: 1, firstUnacked: 1, operation, fast: true }, request)
  assert.equal(heard.length, 1)
  return heard[0]!
}

describe("a node's store", () => {
  const key = Buffer.from('k')

  it('never logs a command that it does not understand', () => {
    const commands: Operation[] = [
      { type: 'put', key, value: key },
      { type: 'transaction', conditions: [], then: [], otherwise: [], maxAnswerBytes: 1000 },
    ]
    for (const operation of commands) {
      const exact = encodeCommand({ session: 7, sequence: 1, firstUnacked: 1, operation })
      const logged: Uint8Array[] = []
      const never = (): void => assert.fail('only writes come here')
      const write = ({ data }: PendingWrite): void => void logged.push(data)
      const request = { succeed: never, fail: never }
      const store = new Store({ write, read: never, readApplied: never, hold: never }, LIMITS)
      // Field 1 is a number. Some releases skip it as bytes, others refuse it after the operation.
      for (const added of ['', '0a00', 'fa0f03616263']) {
        const given = Buffer.concat([exact, Buffer.from(added, 'hex')])
        store.write(decodeCommand(given), request, given)
      }
      assert.deepEqual(
        logged.map((data) => Buffer.from(data)),
        Array(3).fill(Buffer.from(exact)),
      )
    }
  })

  it('refuses commands that could not be read back from the log, from any API', () => {
    const nested = (levels: number): Transaction => {
      const then = levels > 1 ? [{ type: 'transaction', ...nested(levels - 1) } as const] : []
      return { conditions: [], then, otherwise: [] }
    }
    const transaction = (levels: number): Operation => {
      return { type: 'transaction', ...nested(levels), maxAnswerBytes: 1000 }
    }
    /** Returns the operation that the log gets, or why it is refused. */
    const logged = (operation: Operation): Operation | string => {
      const heard: (Operation | string)[] = []
      const never = (): void => assert.fail('only writes come here')
      const write = ({ data }: PendingWrite): void => void heard.push(decodeCommand(data).operation)
      const request: Pending<unknown> = {
        user: 'ann',
        succeed: never,
        fail: ({ message }) => void heard.push(message),
      }
      const store = new Store({ write, read: never, readApplied: never, hold: never }, LIMITS)
      store.write({ session: 0, sequence: 0, firstUnacked: 0, operation }, request)
      return heard[0]!
    }
    const taken: Operation[] = [transaction(8), { type: 'revokeLease', lease: 2n ** 63n - 1n }]
    for (const operation of taken) assert.deepEqual(logged(operation), operation)
    const refused: [Operation, RegExp][] = [
      [transaction(9), /at most 8 levels deep/],
      [{ type: 'revokeLease', lease: 2n ** 63n }, /at most 2\^63 - 1/],
      [{ type: 'put', key, value: key, lease: -1n }, /cannot be encoded/],
    ]
    for (const [operation, words] of refused) assert.match(logged(operation) as string, words)
  })

  it('looks up keys of any length that fits in a request, even if too long to put', () => {
    const long = Buffer.alloc(LIMITS.maxKeyBytes + 1)
    const taken: unknown[] = []
    const refused: string[] = []
    const never = (): void => assert.fail('nothing is answered here')
    const request: Pending<unknown> = {
      succeed: never,
      fail: ({ reason = '' }) => void refused.push(reason),
    }
    const take = (call: unknown): void => void taken.push(call)
    const store = new Store({ write: take, read: take, readApplied: take, hold: never }, LIMITS)
    const read = { keys: [], consistency: 'linearizable', revision: 0 } as const
    store.read({ ...request, body: { ...read, keys: [long] } })
    store.read({ ...request, body: { ...read, range: { ...WHOLE_RANGE, from: long, to: undefined } } })
    const header = { session: 0, sequence: 0, firstUnacked: 0 }
    store.write({ ...header, operation: { type: 'delete', key: long } }, request)
    assert.deepEqual([taken.length, refused], [3, []])
    store.write({ ...header, operation: { type: 'put', key: long, value: key } }, request)
    store.read({ ...request, body: { ...read, keys: [Buffer.alloc(LIMITS.maxRequestBytes + 1)] } })
    assert.deepEqual([taken.length, refused], [3, ['REQUEST_TOO_LARGE', 'REQUEST_TOO_LARGE']])
  })

  it('treats a write as fast only if its result is known before it is ordered', () => {
    assert.equal(outcomeOf({ type: 'put', key, value: key }), 'written fast')
    const others: [Operation, number?][] = [
      [{ type: 'put', key, value: key, previous: true }],
      [{ type: 'put', key, value: Buffer.alloc(MAX_FAST_BYTES) }],
      [{ type: 'put', key, value: key }, 0],
      [{ type: 'grantLease', lease: 7n, ttlMs: 5000 }],
    ]
    for (const [operation, session] of others)
      assert.match(outcomeOf(operation, session), /^a fast write must be a small put or delete in a session/)
  })
})

describe('a compaction to a revision that the leader has not applied', () => {
  const latest = { session: 0, revision: 7, succeeded: false, current: undefined }

  /** The leader of term 2 has applied revision 1, and its log reaches revision 7. Returns what happens, in order. */
  async function compact(revision: number, appliedTerm: number, archive: 'none' | 'in the log' | 'proposed') {
    const steps: unknown[] = []
    const compaction = { retention: undefined as RetentionHold | undefined }
    const release = async (upTo: number) => void steps.push(`archives ${upTo}`)
    const write = ({ operation, request }: PendingWrite): void => {
      if (operation?.type !== 'compact') return
      if (operation.revision === revision) return void steps.push(`proposes ${revision}`)
      steps.push('applies its log')
      if (archive !== 'none') compaction.retention = { neededAfter: () => 1, hurry: () => true, release }
      request!.succeed(latest)
    }
    const never = (): void => assert.fail('only writes come here')
    const store = new Store({ write, read: never, readApplied: never, hold: never }, LIMITS, {
      compaction,
      driver: { status: { term: 2 } },
      state: { machine: { revision: 1, applied: { index: 3, term: appliedTerm, checksum: 0 } } },
    })
    if (archive === 'proposed') void store.changeArchiveOrStandby({ type: 'setArchive', archive: undefined })
    const command = {
      session: 4,
      sequence: 1,
      firstUnacked: 1,
      operation: { type: 'compact', revision },
    } as const
    store.write(command, { succeed: (result) => void steps.push(result), fail: never })
    await setImmediate()
    return steps
  }

  it('waits for an archive that a new leader has yet to find in its log', async () => {
    assert.deepEqual(await compact(5, 1, 'in the log'), ['applies its log', 'archives 5', 'proposes 5'])
  })

  it('waits for an archive that is only proposed', async () => {
    assert.deepEqual(await compact(5, 2, 'proposed'), ['applies its log', 'archives 5', 'proposes 5'])
  })

  it('gets an unsuccessful result, not an error, if there is an archive and the revision is in the future', async () => {
    assert.deepEqual(await compact(8, 1, 'in the log'), ['applies its log', latest])
  })

  it('stays in its session if there is no archive, and in its place if the leader knows that', async () => {
    assert.deepEqual(await compact(8, 1, 'none'), ['applies its log', 'proposes 8'])
    assert.deepEqual(await compact(8, 2, 'none'), ['proposes 8'])
  })
})
