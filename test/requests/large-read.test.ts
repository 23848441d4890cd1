import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PendingRead } from '../../src/replica/pending.ts'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import type { IncomingListener, IncomingStream } from '../../src/rpc/message-stream.ts'
import { ResponseBudget, STALL_MS } from '../../src/rpc/response-budget.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'
import { ExchangeService } from '../../src/api/balsa/exchange/service.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import { decodeServerFrame, encodeClientFrame, encodeClientHello } from '../../src/wire/exchange/frames.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { EncodedEntries, type ReadRequest } from '../../src/wire/keys/reads.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { CLUSTER, hostOf, unaryHandlers } from './support/router.ts'

const KEY = Buffer.from('k')
const ENTRY = {
  key: KEY,
  value: Buffer.alloc(50_000),
  createRevision: 1,
  modRevision: 1,
  version: 1,
  lease: 0n,
}
const getMany = (count: number): ReadRequest => ({
  keys: Array.from({ length: count }, () => KEY),
  consistency: 'stale',
  revision: 0,
})
const scan = (limit: number): ReadRequest => ({
  ...getMany(0),
  range: { ...WHOLE_RANGE, from: KEY, to: Buffer.from('l'), limit },
})

/** An Exchange client that reads only on demand. */
class Client implements IncomingStream {
  readonly congested = false
  readonly full = false
  readonly responses: string[] = []
  unsentBytes = 0
  isEnded = false
  isPaused = false
  listener!: IncomingListener
  #lastId = 0

  listen = (listener: IncomingListener): void => void (this.listener = listener)
  end = (): void => void (this.isEnded = true)
  fail = (): void => assert.fail('refused')
  abort = (): void => assert.fail('dropped')
  pause = (): void => void (this.isPaused = true)
  resume = (): void => void (this.isPaused = false)

  send(frame: Uint8Array): void {
    this.unsentBytes += frame.length
    for (const { id, body } of decodeServerFrame(frame).responses) this.responses.push(`${id} ${body.type}`)
  }

  request(...reads: ReadRequest[]): void {
    this.listener.message(
      encodeClientFrame(reads.map((read) => ({ id: ++this.#lastId, body: { type: 'read', ...read } }))),
    )
  }

  read(): void {
    const bytes = this.unsentBytes
    this.unsentBytes = 0
    this.listener.left?.(bytes)
  }
}

/** A node with room for one large response, whose ranges have ten entries. */
function setUp(readMs = 0, entry = ENTRY) {
  const clock = new ManualClock()
  const backlog = new NodeBacklog(2 * 2 ** 20)
  const budget = new ResponseBudget(clock, backlog)
  const requests: PendingRead[] = []
  const served: number[] = []
  function read(request: PendingRead): void {
    const { keys, range, pageBytes = Infinity } = request.body
    clock.spend(readMs)
    requests.push(request)
    if (range === undefined) {
      served.push(keys.length)
      return request.succeed({ revision: 1, entries: keys.map(() => (readMs > 0 ? undefined : entry)) })
    }
    const entries = new EncodedEntries(Math.min(pageBytes, 2 ** 22))
    while (entries.length < (range.limit || 10) && entries.addEntry(ENTRY, false));
    served.push(entries.length)
    request.succeed({ revision: 1, entries, rest: { more: entries.length < 10, count: 0 } })
  }
  const host = hostOf({ clock, budget, store: { read } })
  const service = new ExchangeService(host)
  function connect(connection: number): Client {
    const client = Object.assign(new Client(), { connection })
    service.handle(client)
    client.listener.message(
      encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: false, clusterId: CLUSTER }),
    )
    return client
  }
  function unary(body: ReadRequest) {
    const { path, request } = KV_METHODS.GetMany
    const state = { stage: 'waiting', cancel() {}, read() {} }
    const call = {
      request: request.encode(body),
      fail: () => (state.stage = 'failed'),
      onCancel: (run: () => void) => (state.cancel = run),
      respondInSlices: () => ({
        write: () =>
          new Promise<void>((resolve) => Object.assign(state, { stage: 'sending', read: resolve })),
        end: () => (state.stage = 'sent'),
      }),
    }
    unaryHandlers(host.router, host.replica.applied, [KV_METHODS.GetMany]).get(path)!(
      call as unknown as UnaryCall,
    )
    return state
  }
  return { clock, backlog, budget, requests, served, connect, unary }
}

describe("large reads through Balsa's API", () => {
  it('wait until the previous response has been read, while small reads proceed', async () => {
    const { clock, connect, served } = setUp()
    const client = connect(1)
    client.request(getMany(5), scan(0), scan(2), getMany(2), getMany(1))
    await clock.settle()
    assert.deepEqual(client.responses, ['1 read', '3 read', '4 read', '5 read'])
    assert.deepEqual(served.splice(0), [5, 2, 2, 2, 1])
    client.read()
    await clock.settle()
    assert.deepEqual([client.responses.slice(4), served], [['2 read'], [10]])
  })

  it('keep no result while they wait', async () => {
    const { clock, connect, requests } = setUp()
    connect(1).request(getMany(5), getMany(5))
    await clock.settle()
    assert.deepEqual(
      requests.map((request) => Reflect.get(request, 'result') !== undefined),
      [true, false],
    )
  })

  it('include those of a single value once many responses are unread', async () => {
    const { backlog, clock, connect } = setUp(0, { ...ENTRY, value: Buffer.alloc(500_000) })
    const client = connect(1)
    for (const expected of [2, 3]) {
      client.request(getMany(1), getMany(1))
      await clock.settle()
      assert.equal(client.responses.length, expected)
      backlog.bytes = backlog.limit
    }
    client.read()
    await clock.settle()
    assert.equal(client.responses.length, 4)
  })

  it('wait for other users of the budget, and are skipped if their client has disconnected', async () => {
    const { budget, clock, connect, served, unary } = setUp()
    const other = { connection: 9, evict() {} }
    budget.tryAdmit(other)
    const client = connect(1)
    client.request(scan(0))
    const call = unary(getMany(5))
    await clock.settle()
    assert.deepEqual([client.responses, call.stage], [[], 'waiting'])
    client.listener.closed(undefined)
    call.cancel()
    served.length = 0
    budget.release(other)
    await clock.settle()
    assert.deepEqual(served, [])
    assert.ok(budget.tryAdmit(other))
  })

  it('are dropped if they stall while the node has no room for them', async () => {
    const { backlog, clock, unary } = setUp()
    const [stalled, next] = [unary(getMany(5)), unary(getMany(5))]
    backlog.bytes = 3 * backlog.limit
    await clock.advance(STALL_MS)
    assert.deepEqual([stalled.stage, next.stage], ['failed', 'sending'])
  })

  it('release their slot when they are read, canceled or stalled', async () => {
    const { clock, unary } = setUp()
    const calls = [1, 2, 3, 4].map(() => unary(getMany(5)))
    const stages = async (): Promise<string> => {
      await clock.advance(0)
      await clock.settle()
      return calls.map(({ stage }) => stage).join(' ')
    }
    assert.equal(await stages(), 'sending waiting waiting waiting')
    calls[0]!.read()
    assert.equal(await stages(), 'sent sending waiting waiting')
    calls[1]!.cancel()
    assert.match(await stages(), /sending waiting$/)
    await clock.advance(STALL_MS)
    assert.equal(calls[3]!.stage, 'sending')
  })
})

describe('an Exchange frame with very many requests', () => {
  const many = Array.from({ length: 1000 }, () => getMany(1))

  it('takes turns, and keeps its place in the stream', async () => {
    const { clock, connect, served } = setUp(0.1)
    const [heavy, light] = [connect(1), connect(2)]
    heavy.request(...many)
    heavy.request(...many)
    heavy.request(getMany(1))
    heavy.listener.ended()
    assert.deepEqual([served.length, heavy.isPaused], [256, true])
    light.request(getMany(1))
    await Promise.resolve()
    assert.deepEqual([light.responses, heavy.isEnded], [['1 read'], false])
    await clock.settle()
    assert.deepEqual(
      heavy.responses,
      Array.from({ length: 2001 }, (_, i) => `${i + 1} read`),
    )
    assert.deepEqual([heavy.isPaused, heavy.isEnded], [false, true])
  })

  it('is dropped when its client disconnects', async () => {
    const { clock, connect, served } = setUp(0.1)
    const client = connect(1)
    client.request(...many)
    client.listener.closed(undefined)
    await clock.settle()
    assert.equal(served.length, 256)
  })
})
