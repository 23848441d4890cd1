import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type MethodHandler, unaryHandler } from '../../../src/api/etcd/calls.ts'
import { errors } from '../../../src/api/etcd/errors.ts'
import { kvMethods } from '../../../src/api/etcd/kv/kv.ts'
import { loadEtcdProtos, methodsOf } from '../../../src/api/etcd/messages.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import type { LocalRead } from '../../../src/replica/pending.ts'
import { NodeBacklog } from '../../../src/rpc/backlog.ts'
import { type OutgoingMessage, concatParts } from '../../../src/rpc/message-framing.ts'
import { ResponseBudget } from '../../../src/rpc/response-budget.ts'
import type { UnaryCall } from '../../../src/rpc/unary-call.ts'
import { EncodedEntries } from '../../../src/wire/keys/reads.ts'
import type { KeyEntry } from '../../../src/wire/types.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

const KV = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')
const ALL = { key: Buffer.from('k'), range_end: Buffer.from('l') }
const REVISION = 500

/** 3 MB, in an order that differs for each field, and with ties. */
const ENTRIES: readonly KeyEntry[] = Array.from({ length: 1500 }, (_, i) => ({
  key: Buffer.from(`k${String(i).padStart(4, '0')}${'-'.repeat(100)}`),
  value: Buffer.alloc(1900, (i * 31) % 251),
  createRevision: 2,
  modRevision: 2 + ((i * 37) % 400),
  version: 1,
  lease: 0n,
}))

interface Listing {
  readonly kvs: readonly { key: Buffer; value: Buffer }[]
  readonly count: string
  readonly more: boolean
}

/** A node with a default budget of 2 MiB and a read-only store containing `ENTRIES`. */
function setUp(budgetBytes = 2 * 2 ** 20) {
  const clock = new ManualClock()
  const store = {
    reads: [] as LocalRead[],
    bytes: 0,
    failsAt: -1,
    async read(request: LocalRead) {
      if (store.reads.push(request) === store.failsAt) throw errors.compacted
      const { from, to, countOnly, keysOnly, total } = request.range!
      const within = ENTRIES.filter(
        ({ key }) => Buffer.compare(key, from) >= 0 && Buffer.compare(key, to!) < 0,
      )
      const entries = new EncodedEntries(request.pageBytes!)
      const more = !countOnly && !within.every((entry) => entries.addEntry(entry, keysOnly))
      store.bytes += entries.size
      return { revision: REVISION, entries, rest: { more, count: total || countOnly ? within.length : 0 } }
    },
  }
  const node = {
    clock,
    store,
    mayReadLocally: () => true,
    whenReplayed: async () => {},
    budget: new ResponseBudget(clock, new NodeBacklog(budgetBytes)),
    deps: { maxRequestBytes: 2 ** 20, maxTxnOps: 128 },
    replica: {
      machine: { revision: REVISION, accessControl: { enabled: false } },
      scheduler: new Scheduler(clock),
    },
    writeHeader() {},
  }
  const answers = kvMethods(node as unknown as EtcdNode)
  /** @param isReading false for a client that never takes its first slice */
  function call<Response = Listing>(name: string, request: object, isReading = true) {
    const method = KV[name]!
    let cancel = (): void => {}
    const response = new Promise<Response>((resolve, reject) => {
      const answer = (bytes: OutgoingMessage): void =>
        resolve(method.responseDeserialize(Buffer.from(concatParts(bytes))) as Response)
      const answerInSlices = (length: number) => {
        const slices: Uint8Array[] = []
        return {
          write: (bytes: Uint8Array) => (isReading ? void slices.push(bytes) : new Promise<void>(() => {})),
          end() {
            assert.equal(concatParts(slices).length, length)
            answer(slices)
          },
        }
      }
      const whenCancelled = (run: () => void): void => void (cancel = run)
      const accepted = {
        request: method.requestSerialize(request),
        respond: answer,
        respondInSlices: answerInSlices,
        onCancel: whenCancelled,
        fail: reject,
      }
      unaryHandler(method, answers[name] as MethodHandler)(accepted as unknown as UnaryCall)
    })
    return { response, cancel: () => cancel() }
  }
  return { clock, store, call }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

function assertEntries({ kvs }: Listing, expected: readonly KeyEntry[], hasValues = true): void {
  assert.equal(kvs.length, expected.length)
  for (const [i, { key, value }] of expected.entries())
    assert.ok(kvs[i]!.key.equals(key) && kvs[i]!.value.equals(hasValues ? value : Buffer.of()), `entry ${i}`)
}

describe("large reads of etcd's API", () => {
  it('are served in full even if they exceed the budget', async () => {
    const { call } = setUp()
    for (const listing of await Promise.all([call('Range', ALL).response, call('Range', ALL).response])) {
      assertEntries(listing, ENTRIES)
      assert.equal(listing.count, '1500')
    }
  })

  it('stop when they are canceled', async () => {
    const { call, store } = setUp()
    const { response, cancel } = call('Range', ALL)
    while (store.reads.length === 0) await Promise.resolve()
    cancel()
    await assert.rejects(response, { code: errors.canceled.code })
    assert.equal(store.reads.length, 1)
  })

  it('wait only a limited time behind a stalled reader, and small reads do not wait', async () => {
    const { call, clock } = setUp()
    const stalled = assert.rejects(call('Range', ALL, false).response, { details: errors.stalled.message })
    await turn()
    let isDone = false
    const next = call('Range', ALL).response.finally(() => (isDone = true))
    assertEntries(await call('Range', { ...ALL, range_end: ENTRIES[3]!.key }).response, ENTRIES.slice(0, 3))
    await turn()
    assert.equal(isDone, false)
    await clock.advance(10_000)
    await stalled
    assertEntries(await next, ENTRIES)
  })

  it('start over if a compaction overtakes them', async () => {
    const { call, store } = setUp()
    store.failsAt = 3
    assertEntries(await call('Range', ALL).response, ENTRIES)
  })

  it('sort stably across pages, and read only the values that they need', async () => {
    const newest = ENTRIES.toSorted((a, b) => b.modRevision - a.modRevision)
    for (const limit of [5, 1200, 0]) {
      const { call, store } = setUp()
      const listing = await call('Range', { ...ALL, limit, sort_target: 'MOD', sort_order: 'DESCEND' })
        .response
      assertEntries(listing, newest.slice(0, limit || undefined))
      assert.deepEqual([listing.count, listing.more], ['1500', limit > 0])
      if (limit === 5) assert.ok(store.bytes < 300_000)
    }
    const byValue = setUp().call('Range', { ...ALL, limit: 40, keys_only: true, sort_target: 'VALUE' })
    const lowest = ENTRIES.toSorted((a, b) => Buffer.compare(a.value, b.value))
    assertEntries(await byValue.response, lowest.slice(0, 40), false)
  })

  it('refuse a sort that needs more than the node can spare, before reading all of it', async () => {
    const { call, store } = setUp(2 ** 19)
    const sort = { ...ALL, sort_target: 'MOD' }
    await assert.rejects(call('Range', sort).response, { details: /the limit, or give the node more memory/ })
    assert.ok(store.bytes < 2_000_000)
    assert.equal((await call('Range', { ...sort, limit: 100 }).response).kvs.length, 100)
    assertEntries(await call('Range', ALL).response, ENTRIES)
    assert.equal(new ResponseBudget(new ManualClock(), new NodeBacklog()).maxResponseBytes, Infinity)
  })

  it('in a transaction cause no write, and are serializable only if all ranges are', async () => {
    for (const serializable of [true, false]) {
      const { call, store } = setUp()
      const { succeeded, responses } = await call<{
        succeeded: boolean
        responses: { response_range: Listing }[]
      }>('Txn', {
        compare: [{ ...ALL, target: 'MOD', result: 'LESS', mod_revision: REVISION }],
        success: [1, 2].map(() => ({ request_range: { ...ALL, serializable: true } })),
        failure: [{ request_range: { ...ALL, serializable } }],
      }).response
      assert.deepEqual([succeeded, responses.length], [true, 2])
      for (const { response_range: listing } of responses) assertEntries(listing, ENTRIES)
      assert.equal(store.reads[0]!.consistency, serializable ? 'stale' : 'linearizable')
      assert.ok(store.reads.every(({ range, revision }) => range!.countOnly || revision === REVISION))
    }
  })
})
