import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { loadEtcdProtos, methodsOf, type WatchCreateRequest } from '../../src/api/etcd/messages.ts'
import type { EtcdNode } from '../../src/api/etcd/node.ts'
import { type WatchCancellation, Watcher, type WatcherDeps } from '../../src/api/etcd/watch.ts'
import { concatParts, type OutgoingMessage, sizeOf } from '../../src/rpc/message-framing.ts'
import { Scheduler } from '../../src/common/scheduler.ts'
import { KIB, MIB } from '../../src/common/units.ts'
import { STALL_MS } from '../../src/watch/budget.ts'
import { Watches } from '../../src/watch/watches.ts'
import { bytes, Replica } from '../kv/support.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { guardsOf } from '../requests/support/router.ts'
import { etcdEventFormat } from '../../src/api/etcd/watch-events.ts'

const method = methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch').Watch!
const KEYS = 'abcdefghijkl'
const DELETION = KEYS.length + 2

/** An etcd client that reads only on demand. */
class Client {
  sentBytes = 0
  unsentBytes = 0
  /** The keys of each response that has events. */
  readonly responses: string[] = []
  end: WatchCancellation | 'evicted' | undefined
  readonly #watcher: Watcher

  constructor(node: EtcdNode, from: string, revision: number, to: string | undefined) {
    const deps = {
      node,
      method,
      stream: this,
      isCongested: () => this.unsentBytes > 4 * MIB,
      onEnd: (_id: string, cancellation: WatchCancellation) => (this.end = cancellation),
      evict: () => {
        this.end = 'evicted'
        this.#watcher.close()
      },
    } as unknown as WatcherDeps
    const request = { filters: [], start_revision: String(revision) } as unknown as WatchCreateRequest
    this.#watcher = new Watcher(deps, '0', request, guardsOf().open({}, 'watch'))
    const range = { from: bytes(from), to: to === undefined ? undefined : bytes(to) }
    this.#watcher.open(range, true, etcdEventFormat(node))
  }

  send(message: OutgoingMessage): void {
    this.sentBytes += sizeOf(message)
    this.unsentBytes += sizeOf(message)
    const { events } = method.responseDeserialize(concatParts(message) as Buffer) as {
      events: { kv: { key: Buffer } }[]
    }
    if (events.length > 0)
      this.responses.push(events.map(({ kv }) => Buffer.from(kv.key).toString()).join(''))
  }

  read(): void {
    this.unsentBytes = 0
    this.#watcher.drained()
  }
}

/** A store with a value of 1 MiB for each key, and room for 3 MiB of events. */
async function setUp(maxResponseBytes = Infinity) {
  const clock = new ManualClock()
  const state = await Replica.create()
  state.raise()
  for (const key of KEYS) state.put(key, key.repeat(MIB))
  const watches = new Watches({
    state,
    clock,
    scheduler: new Scheduler(clock),
    maxBytes: 3 * MIB,
    mayServe: () => true,
    watchesToEnd: () => 'none',
    failed: (error) => assert.fail(String(error)),
  })
  const node = {
    replica: { watches, machine: state.machine },
    budget: { maxResponseBytes },
    writeHeader() {},
  } as unknown as EtcdNode
  async function apply(change: () => void): Promise<void> {
    await clock.settle()
    change()
    watches.applied()
    await clock.settle()
  }
  const then = [{ type: 'delete', from: bytes('a'), to: bytes('z'), previous: false }] as const
  return {
    clock,
    state,
    apply,
    watch: (from: string, revision = DELETION, to?: string) => new Client(node, from, revision, to),
    deleteAll: () =>
      apply(
        () =>
          void state.run({ type: 'transaction', conditions: [], then, otherwise: [], maxAnswerBytes: MIB }),
      ),
    /** Lets the clients read for a while. */
    read: async (clients: readonly Client[]): Promise<void> => {
      for (let round = 0; round < 100; round++) {
        await clock.advance(20)
        for (const client of clients) client.read()
      }
    },
  }
}

describe('the memory of watches', () => {
  it('ends an etcd watch whose revision does not fit, without reading the rest', async (t) => {
    const { state, watch, deleteAll } = await setUp(4 * MIB)
    const reads = t.mock.method(state.machine, 'replacedAt')
    const client = watch('a')
    await deleteAll()
    assert.deepEqual([client.end, client.responses], [{ compact_revision: DELETION + 1 }, []])
    assert.ok(reads.mock.callCount() < KEYS.length)
  })

  it('lets watchers of different ranges complete a large revision in turn', async () => {
    const { watch, deleteAll, read } = await setUp()
    const clients = ['a', 'b', 'c', 'd'].map((from) => watch(from))
    await deleteAll()
    await read([])
    assert.equal(clients.filter(({ responses }) => responses.length > 0).length, 1)
    await read(clients)
    for (const [i, { responses }] of clients.entries()) assert.deepEqual(responses, [KEYS.slice(i)])
  })

  for (const [name, keys, size] of [
    ['small events in several steps', ['h1', 'h2', 'h3'], 100 * KIB],
    ['no further events', ['a'], MIB],
  ] as const) {
    it(`completes a large revision for a watcher with ${name}, beside a client that does not read`, async () => {
      const { state, watch, deleteAll } = await setUp()
      for (const key of keys) state.put(key, 'v'.repeat(size))
      // The second step of 4 MiB ends among the keys that follow this one.
      state.put('h', 'h'.repeat(MIB - 150 * KIB))
      const revision = DELETION + keys.length + 1
      const [stalled, other] = [watch('b', revision), watch(keys[0], revision, `${keys.at(-1)}0`)]
      await deleteAll()
      assert.deepEqual([stalled.responses.length, other.responses], [1, [keys.join('')]])
    })
  }

  it('counts shared events once', async () => {
    const { watch, deleteAll } = await setUp()
    const clients = [watch('a'), watch('a'), watch('a')]
    await deleteAll()
    for (const { responses } of clients) assert.deepEqual(responses, [KEYS])
  })

  it('delivers every change once and in order to watchers that must wait', async () => {
    const { watch, deleteAll, read } = await setUp()
    await deleteAll()
    const starts = [0, 3, 6, 9]
    const clients = starts.map((start) => watch(KEYS[start]!, start + 2))
    await read(clients)
    for (const [i, start] of starts.entries())
      assert.equal(clients[i]!.responses.join(''), KEYS.slice(start).repeat(2))
  })

  it('delivers small events beside a stalled client, and evicts it only when others wait', async () => {
    const { clock, state, apply, watch, read } = await setUp()
    const [stalled, other] = [watch('a'), watch('x')]
    await apply(() => {
      for (const key of 'abcde') state.put(key, '')
    })
    await clock.advance(2 * STALL_MS)
    await apply(() => void state.put('x', 'small'))
    assert.deepEqual([stalled.end, other.responses], [undefined, ['x']])
    await apply(() => void state.put('y', 'y'.repeat(MIB)))
    await read([other])
    assert.deepEqual([stalled.end, other.responses], ['evicted', ['x', 'y']])
  })
})
