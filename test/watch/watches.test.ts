import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { StateMachine } from '../../src/kv/types.ts'
import type { EventFormat } from '../../src/watch/events.ts'
import {
  type OpenWatch,
  PROGRESS_MS,
  Watches,
  type WatchGuard,
  type WatchesToEnd,
} from '../../src/watch/watches.ts'
import { type WatchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { bytes, inherit, Replica } from '../kv/support.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { Priority, Scheduler } from '../../src/common/scheduler.ts'

/** A watch client that records what it was sent, such as `2 a=1`, or `@3` for progress up to revision 3. */
class Client {
  guard?: WatchGuard
  readonly received: string[] = []
  last: readonly Uint8Array[] | undefined
  congested = false
  isEnded = false

  send(message: readonly Uint8Array[]): void {
    assert.ok(!this.isEnded)
    this.last = message
    const { revision, events, error } = watchResponse.decode(Buffer.concat(message))
    for (const { entry, previous } of events) {
      const text = (value: Uint8Array | undefined): string =>
        Buffer.from(value ?? [])
          .toString()
          .slice(0, 9)
      const now = entry.version === 0 ? ' deleted' : `=${text(entry.value)}`
      this.received.push(
        `${entry.modRevision} ${text(entry.key)}${now}${previous ? ` was ${text(previous.value)}` : ''}`,
      )
    }
    this.received.push(error === undefined ? `@${revision}` : error.code)
  }

  end(): void {
    this.isEnded = true
  }

  /** Returns what has arrived since the last call. */
  take(): string[] {
    return this.received.splice(0)
  }
}

const TUNING = { rowChanges: 3, cacheBytes: 0 }

/** A node with its watches. */
class Fixture {
  readonly clock = new ManualClock()
  readonly scheduler = new Scheduler(this.clock)
  replica: Replica
  readonly watches: Watches
  toEnd: WatchesToEnd = 'none'

  private constructor(replica: Replica) {
    this.replica = replica
    this.watches = new Watches({
      scheduler: this.scheduler,
      mayServe: () => true,
      maxWatches: 1000,
      state: this,
      clock: this.clock,
      watchesToEnd: () => this.toEnd,
      failed: (error) => assert.fail(String(error)),
    })
  }

  static async create(): Promise<Fixture> {
    return new Fixture(await Replica.create({}, TUNING))
  }

  get machine(): StateMachine {
    return this.replica.machine
  }

  /** Replaces the node's state with another node's, as a snapshot does. */
  replace(other: Replica): void {
    this.replica = other
    this.watches.stateReplaced()
  }

  watch(request: Partial<Omit<WatchRequest, 'from' | 'to'>> & { from?: string; to?: string } = {}) {
    const { from = '', to, ...others } = request
    const client = new Client()
    const range = { from: bytes(from), to: to === undefined ? undefined : bytes(to) }
    const open = this.watches.open({ revision: 0, previous: false, ...others, ...range }, client)
    return { client, open }
  }

  put(key: string, value: string): void {
    this.replica.put(key, value)
    this.watches.applied()
  }
}

describe('watches', () => {
  it('send events as they happen, and report progress', async () => {
    const setting = await Fixture.create()
    setting.put('a', 'before')
    const all = setting.watch({ previous: true })
    const some = setting.watch({ from: 'b', to: 'c' })
    await setting.clock.settle()
    assert.deepEqual(all.client.take(), ['@2'])
    setting.put('a', '1')
    setting.put('b', '2')
    setting.replica.delete('a')
    setting.replica.put('b1', '3')
    setting.watches.applied()
    assert.deepEqual(all.client.take(), [
      ...['3 a=1 was before', '@3', '4 b=2', '@4'],
      ...['5 a deleted was 1', '6 b1=3', '@6'],
    ])
    assert.deepEqual(some.client.take(), ['@2', '4 b=2', '@4', '6 b1=3', '@6'])
    all.open.close()
    some.open.close()
    setting.put('b', '4')
    assert.equal(setting.watches.size, 0)
    assert.deepEqual(some.client.take(), [])
  })

  it('hold events while their guard is undecided, and then lose none', async () => {
    const setting = await Fixture.create()
    const { client, open } = setting.watch()
    await setting.clock.settle()
    client.take()
    let isDecided = false
    client.guard = { user: undefined, refusal: undefined, mayReconnect: false, allows: () => isDecided }
    setting.put('a', '1')
    setting.put('a', '2')
    await setting.clock.advance(2 * PROGRESS_MS)
    assert.deepEqual(client.take(), [])
    isDecided = true
    open.recheck()
    await setting.clock.settle()
    assert.deepEqual(client.take(), ['2 a=1', '3 a=2', '@3'])
  })

  it('start in the past and continue with live events', async () => {
    const setting = await Fixture.create()
    for (let i = 2; i <= 50; i++) setting.put(i % 5 === 0 ? 'rare' : 'often', `${i}`)
    const { client } = setting.watch({ from: 'rare', revision: 20 })
    await setting.clock.settle()
    setting.put('rare', 'new')
    const wanted = [20, 25, 30, 35, 40, 45, 50].map((i) => `${i} rare=${i}`)
    assert.deepEqual(
      client.take().filter((each) => !each.startsWith('@')),
      [...wanted, '51 rare=new'],
    )
  })

  it('wait for a revision that the node has not applied yet', async () => {
    const setting = await Fixture.create()
    const { client } = setting.watch({ revision: 4 })
    await setting.clock.settle()
    setting.put('a', '2')
    setting.put('a', '3')
    setting.put('a', '4')
    await setting.clock.settle()
    setting.put('a', '5')
    assert.deepEqual(
      client.take().filter((each) => !each.startsWith('@')),
      ['4 a=4', '5 a=5'],
    )
  })

  it('continue after a snapshot, even one that contains the revision they were waiting for', async () => {
    const setting = await Fixture.create()
    setting.put('a', '2')
    const live = setting.watch()
    const early = setting.watch({ revision: 4 })
    await setting.clock.settle()
    const other = await Replica.create({}, TUNING)
    for (let i = 2; i <= 5; i++) other.put('a', `${i}`)
    setting.replace(other)
    await setting.clock.advance(2 * PROGRESS_MS)
    setting.put('a', '6')
    assert.deepEqual(live.client.take(), ['@2', '3 a=3', '@3', '4 a=4', '5 a=5', '@5', '@5', '6 a=6', '@6'])
    assert.deepEqual(early.client.take(), ['4 a=4', '5 a=5', '@5', '@5', '6 a=6', '@6'])
  })

  it('end while the index is unloaded for a snapshot, and are served again afterward', async () => {
    const setting = await Fixture.create()
    const before = setting.watch()
    await setting.clock.settle()
    setting.machine.unload()
    setting.watches.stateReplaced()
    assert.ok(before.client.isEnded)
    assert.ok(setting.watch().client.isEnded)

    setting.replace(await Replica.create({}, TUNING))
    const after = setting.watch()
    await setting.clock.settle()
    setting.put('a', '2')
    assert.deepEqual(after.client.take(), ['@1', '2 a=2', '@2'])
  })

  it('buffer nothing for a client that does not read, and resume later without a gap', async () => {
    const setting = await Fixture.create()
    const slow = setting.watch()
    const other = setting.watch()
    await setting.clock.settle()
    slow.client.take()
    slow.client.congested = true
    for (let i = 2; i <= 9; i++) setting.put('a', `${i}`)
    await setting.clock.settle()
    assert.deepEqual(slow.client.take(), [])
    assert.equal(other.client.take().length, 17)
    slow.client.congested = false
    slow.open.drained()
    await setting.clock.settle()
    setting.put('a', '10')
    const received = slow.client.take().filter((each) => !each.startsWith('@'))
    assert.deepEqual(
      received,
      Array.from({ length: 9 }, (_, i) => `${i + 2} a=${i + 2}`),
    )
  })

  it('share history reads if they are behind together', async () => {
    const setting = await Fixture.create()
    setting.put('a', '1')
    const [first, second, other] = [{}, {}, { previous: true }].map((more) =>
      setting.watch({ revision: 1, ...more }),
    )
    await setting.clock.settle()
    assert.deepEqual(first!.client.take(), ['2 a=1', '@2'])
    assert.equal(first!.client.last, second!.client.last)
    assert.notEqual(first!.client.last, other!.client.last)
    setting.replica.put('a', '2')
    const later = setting.watch({ revision: 1 })
    await setting.clock.settle()
    assert.deepEqual(later.client.take(), ['2 a=1', '3 a=2', '@3'], 'with what has come since')
  })

  it("resume if another of the client's streams was blocking them", async () => {
    const setting = await Fixture.create()
    const { client } = setting.watch()
    await setting.clock.settle()
    client.take()
    client.congested = true
    setting.put('a', '1')
    client.congested = false
    await setting.clock.advance(PROGRESS_MS)
    assert.deepEqual(client.take(), ['2 a=1', '@2'])
  })

  it('end with an error if they fall behind the compaction', async () => {
    const setting = await Fixture.create()
    for (let i = 2; i <= 9; i++) setting.put('a', `${i}`)
    const slow = setting.watch({ revision: 6 })
    slow.client.congested = true
    await setting.clock.settle()
    setting.replica.run({ type: 'compact', revision: 6 })
    slow.client.congested = false
    slow.open.drained()
    await setting.clock.settle()
    assert.deepEqual(slow.client.take(), ['COMPACTED'])
    assert.ok(slow.client.isEnded)
    assert.equal(setting.watches.size, 0)
    const after = setting.watch({ revision: 7 })
    await setting.clock.settle()
    assert.equal(after.client.take()[0], '7 a=7')
  })

  it('resume in a restored cluster from inherited history, and end if they have seen more', async () => {
    const setting = await Fixture.create()
    for (let i = 2; i <= 4; i++) setting.put('a', `${i}`)
    setting.replica.checkpoint()
    inherit(setting.replica.store, 1000)
    setting.replica = await Replica.restored(setting.replica)
    const starts = [4, 5, 6, 7, 1003, 1004, 1005]
    const clients = starts.map((revision) => setting.watch({ revision }).client)
    const outcomes = async (): Promise<string[]> => {
      await setting.clock.settle()
      return clients.map((client) => client.take().join())
    }
    assert.deepEqual(await outcomes(), [
      ...['4 a=4,@1004', '@1004', 'COMPACTED', 'COMPACTED', 'COMPACTED', '@1004', '@1004'],
    ])
    // Its log starts over, which does not matter here.
    setting.replica.log.entries.length = setting.machine.applied.index
    setting.put('a', 'new')
    const news = '1005 a=new,@1005'
    assert.deepEqual(await outcomes(), [news, news, '', '', '', news, news])
  })

  it('report a revision only with its last change, however many messages it takes', async () => {
    const setting = await Fixture.create()
    const { client } = setting.watch()
    await setting.clock.settle()
    client.take()
    const value = Buffer.alloc(600_000, 'v')
    const puts = ['a', 'b', 'c', 'd', 'e'].map((key) => ({ key: bytes(key), value }))
    setting.replica.run({ type: 'putMany', puts })
    setting.watches.applied()
    const events = puts.map(({ key }) => `2 ${key.toString()}=vvvvvvvvv`)
    assert.deepEqual(client.take(), [
      ...events.slice(0, 2),
      '@1',
      ...events.slice(2, 4),
      '@1',
      events[4],
      '@2',
    ])
  })

  it('receive a large deletion in batches: live ones together, late ones from their own position', async () => {
    const setting = await Fixture.create()
    const names = Array.from({ length: 9000 }, (_, i) => `k${10_000 + i}`)
    setting.replica.run({
      type: 'putMany',
      puts: names.map((key) => ({ key: bytes(key), value: bytes('') })),
    })
    setting.watches.applied()
    const [live, slow, other] = [setting.watch(), setting.watch({ from: 'k' }), setting.watch({ from: 'x' })]
    await setting.clock.settle()
    for (const { client } of [live, slow, other]) client.take()
    const range = { from: bytes('k'), to: bytes('l') }
    setting.replica.run({
      ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 1000 },
      then: [{ type: 'delete', ...range, previous: false }],
    })
    setting.watches.applied()
    const first = live.client.received.length
    assert.ok(first > 1000 && first < 8000, `${first} at once`)
    assert.deepEqual([live.client.received.at(-1), live.open.isLive], ['@2', false])
    // One watch that starts midway, one that stops reading for a while, and a change after the deletion.
    const late = setting.watch({ revision: 3 })
    slow.client.congested = true
    setting.put('x', '1')
    await setting.clock.settle()
    slow.client.congested = false
    slow.open.drained()
    await setting.clock.settle()
    const events = [...names.map((name) => `3 ${name} deleted`), '4 x=1']
    for (const { client, open } of [live, slow, late]) {
      const received = client.take()
      assert.deepEqual(
        received.filter((line) => !line.startsWith('@')),
        events,
      )
      assert.deepEqual([received.at(-1), open.isLive], ['@4', true])
      const whole = received.findIndex((line) => line === '@3' || line === '@4')
      assert.ok(whole > received.indexOf('3 k18999 deleted'), 'a revision is named with its last change')
    }
    assert.deepEqual(other.client.take(), ['4 x=1', '@4'])
  })

  it('receive all of a large deletion although a compaction overtakes it, and hold back its cleanup', async () => {
    const setting = await Fixture.create()
    const puts = Array.from({ length: 9000 }, (_, i) => ({ key: bytes(`k${10_000 + i}`), value: bytes('x') }))
    setting.replica.run({ type: 'putMany', puts })
    setting.watches.applied()
    const { client } = setting.watch({ previous: true })
    await setting.clock.settle()
    setting.replica.run({
      ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 1000 },
      then: [{ type: 'delete', from: bytes('k'), to: undefined, previous: false }],
    })
    setting.watches.applied()
    assert.equal(client.received.at(-1), '@2')
    setting.replica.run({ type: 'compact', revision: 3 })
    setting.watches.applied()
    setting.replica.checkpoint()
    assert.ok(setting.watches.needsCompactedChanges)
    await setting.clock.settle()
    assert.equal(setting.watches.needsCompactedChanges, false)
    setting.replica.cleanUp()
    assert.deepEqual([client.received.at(-1), client.isEnded], ['@3', false])
    assert.equal(client.received.filter((each) => !each.startsWith('@')).length, puts.length)
  })

  it('receive previous values from before a compaction immediately, or later if their event format includes them', async () => {
    const setting = await Fixture.create()
    const news: string[] = []
    const form = (omitsCompactedPrevious: boolean): EventFormat<string> => ({
      name: `${omitsCompactedPrevious}`,
      omitsCompactedPrevious,
      createBuilder() {
        const events: string[] = []
        return {
          add: ({ entry, previous }) =>
            events.push(
              previous
                ? `${entry.modRevision} was ${Buffer.from(previous.value).toString()}`
                : `${entry.modRevision}`,
            ),
          finish: () => events.join(', '),
        }
      },
      errorMessage: ({ code }) => code,
    })
    const sink = { congested: false, send: (text: string) => news.push(text), end() {} }
    const watch = async (revision: number, beginsAnew: boolean): Promise<string | undefined> => {
      const request = { from: bytes(''), to: undefined, previous: true, revision }
      setting.watches.open(request, sink, form(beginsAnew))
      await setting.clock.settle()
      return news.splice(0)[0]
    }
    for (let i = 2; i <= 5; i++) setting.put('a', `${i}`)
    const all = '4 was 3, 5 was 4'
    assert.deepEqual([await watch(4, true), await watch(4, false)], [all, all])
    setting.replica.run({ type: 'compact', revision: 3 })
    assert.deepEqual([await watch(4, true), await watch(4, false)], ['4, 5 was 4', all])
    setting.replica.put('a', '6')
    setting.replica.run({ type: 'compact', revision: 5 })
    setting.watches.applied()
    assert.deepEqual(news.splice(0), Array(4).fill('6 was 5'), 'live ones have it whenever it was compacted')
  })

  it('send progress to idle clients, and end once the node is stale', async () => {
    const setting = await Fixture.create()
    const { client } = setting.watch({ from: 'x', to: 'y' })
    await setting.clock.advance(PROGRESS_MS)
    client.take()
    setting.put('a', '1')
    await setting.clock.advance(PROGRESS_MS)
    assert.deepEqual(client.take(), ['@2'])
    setting.toEnd = 'complete'
    setting.watches.becameStale()
    await setting.clock.advance(1)
    assert.deepEqual(client.take(), [])
    assert.equal(setting.watches.size, 0)

    const history = setting.watch({ from: 'a', to: 'b', revision: 2 })
    await setting.clock.advance(PROGRESS_MS)
    assert.match(history.client.take().join(), /a/)
    assert.equal(setting.watches.size, 0)
  })

  for (const [toEnd, remaining] of [
    ['none', ['plain', 'patient']],
    ['impatient', ['patient']],
    ['complete', []],
    ['all', []],
  ] as const)
    it(`leave ${remaining.join(' and ') || 'no'} watches open if ${toEnd} must end`, async () => {
      const setting = await Fixture.create()
      const request = { from: bytes('a'), to: undefined, revision: 0, previous: false }
      const open = new Set(['plain', 'patient'])
      for (const name of open) {
        const sink = { outlastsOutage: name === 'patient', end: () => void open.delete(name) }
        setting.watches.open(request, Object.assign(new Client(), sink))
      }
      setting.toEnd = toEnd
      await setting.clock.advance(2 * PROGRESS_MS)
      assert.deepEqual([...open], remaining)
    })

  for (const toEnd of ['complete', 'all'] as const)
    it(`${toEnd === 'all' ? 'end' : 'keep'} a watch that trails if ${toEnd} must end`, async (t) => {
      const setting = await Fixture.create()
      setting.put('a', '1')
      // Applying leaves no time for reading the history.
      const later = setting.scheduler.later.bind(setting.scheduler)
      t.mock.method(setting.scheduler, 'later', (...args: Parameters<typeof later>) => {
        if (args[0] !== Priority.Background) later(...args)
      })
      setting.toEnd = toEnd
      setting.watch({ from: 'a', to: 'b', revision: 2 })
      await setting.clock.advance(0)
      assert.equal(setting.watches.size, 1)
      setting.watches.becameStale()
      await setting.clock.advance(0)
      assert.equal(setting.watches.size, toEnd === 'all' ? 0 : 1)
    })

  it('send progress to one connection at a time, spread over the interval', async () => {
    const { watches, clock } = await Fixture.create()
    const request = { from: bytes('a'), to: undefined, revision: 0, previous: false }
    const sent: { connection: number; at: number }[] = []
    const all = Array.from({ length: 400 }, (_, i) => {
      const connection = i % 40
      const send = (): void => void sent.push({ connection, at: clock.now() })
      return watches.open(request, Object.assign(new Client(), { connection, send }))
    })
    await clock.advance(PROGRESS_MS)
    sent.length = 0
    await clock.advance(PROGRESS_MS)
    assert.equal(sent.length, 400)
    const runs = sent.filter(({ connection }, i) => connection !== sent[i - 1]?.connection)
    assert.equal(runs.length, 40, "a connection's messages share a socket write")
    for (let i = 4; i < runs.length; i++) assert.ok(runs[i]!.at - runs[i - 4]!.at >= PROGRESS_MS / 20)
    assert.deepEqual([...watches.countsByConnection().values()], Array(40).fill(10))
    for (const watch of all) watch.close()
    assert.deepEqual([watches.size, watches.countsByConnection().size, clock.timerCount], [0, 0, 0])
  })

  it('do no work for a watch that a change does not match', async () => {
    const setting = await Fixture.create()
    let visits = 0
    for (let i = 0; i < 500; i++) {
      const { client } = setting.watch({ from: `k${i}!`, to: `k${i}#` })
      Object.defineProperty(client, 'congested', { get: () => (visits++, false) })
    }
    await setting.clock.settle()
    visits = 0
    setting.put('k7!', '1')
    await setting.clock.settle()
    assert.equal(visits, 1)
  })

  it('read the history about once, whatever their ranges and start revisions', async () => {
    const setting = await Fixture.create()
    for (let i = 0; i < 400; i++) setting.put(`k${i % 100}!`, 'v')
    const { machine } = setting
    const changesFrom = machine.changesFrom.bind(machine)
    let reads = 0
    machine.changesFrom = (...place) => {
      const cursor = changesFrom(...place)!
      const advance = cursor.advance.bind(cursor)
      cursor.advance = (bytes, take, before) =>
        advance(bytes, (...change) => void (reads++, take(...change)), before)
      return cursor
    }
    const all = Array.from({ length: 100 }, (_, i) =>
      setting.watch({ from: `k${i}!`, to: `k${i}#`, revision: 2 + i }),
    )
    await setting.clock.settle()
    for (const { client } of all) assert.equal(client.take().filter((line) => line.endsWith('=v')).length, 4)
    assert.ok(reads <= 1200, `${reads} changes were read`)
  })

  it('are served over several turns if there are many, and not after they have closed', async () => {
    const setting = await Fixture.create()
    const all = Array.from({ length: 100 }, () => setting.watch())
    await setting.clock.settle()
    for (const { client } of all) {
      client.take()
      const send = client.send.bind(client)
      client.send = (message) => (setting.clock.spend(1), send(message))
    }
    setting.put('a', '1')
    assert.ok(all.filter(({ client }) => client.received.length > 0).length <= 16)
    const closed = all.pop()!
    closed.open.close()
    await setting.clock.settle()
    for (const { client } of all) assert.deepEqual(client.take(), ['2 a=1', '@2'])
    assert.deepEqual(closed.client.take(), [])
  })

  it('are refused beyond the limit, first on the connections that have many', async () => {
    const { watches } = await Fixture.create()
    const request = { from: bytes('a'), to: undefined, revision: 0, previous: false }
    const fill = (connection: number): OpenWatch[] => {
      const opened = []
      while (watches.refusalOf(connection, request) === undefined)
        opened.push(watches.open(request, Object.assign(new Client(), { connection })))
      return opened
    }
    const flood = fill(0)
    assert.equal(flood.length, 750)
    assert.equal(watches.refusalOf(0, request)?.code, 'RESOURCE_EXHAUSTED')
    assert.ok(watches.refusalOf(1, { from: Buffer.alloc(200_000), to: undefined }), 'long keys count more')
    for (let connection = 1; connection < 100; connection++) assert.ok(fill(connection).length > 0)
    for (let connection = 100; connection < 300; connection++) fill(connection)
    assert.equal(watches.size, 1000)
    for (const watch of flood) watch.close()
    assert.equal(watches.refusalOf(0, request), undefined)
  })

  it('match a naive model, however they are interrupted', async () => {
    const key = fc.constantFrom('a', 'b', 'c', 'd', 'e')
    const action = fc.oneof(
      {
        weight: 3,
        arbitrary: fc.record({ put: fc.uniqueArray(key, { minLength: 1 }), isLarge: fc.boolean() }),
      },
      fc.record({
        from: key,
        to: fc.option(key, { nil: undefined }),
        back: fc.integer({ min: -2, max: 20 }),
        previous: fc.boolean(),
      }),
      fc.record({ toggle: fc.nat() }),
      { weight: 2, arbitrary: fc.record({ turns: fc.nat(4) }) },
      fc.record({ rare: fc.constantFrom('close', 'compact', 'tick', 'tick'), which: fc.nat() }),
    )
    const scenario = fc.array(action, { minLength: 30, maxLength: 70 })
    const property = fc.property(scenario, async (actions) => {
      const setting = await Fixture.create()
      const { clock } = setting
      // Time advances on every clock read, so that work is interrupted at every opportunity.
      let now = 0
      const due: (() => void)[] = []
      clock.now = () => (now += 2)
      clock.soon = (run) => void due.push(run)
      const history: { revision: number; key: string; line: string; was: string }[] = []
      const values = new Map<string, string>()
      const all: (ReturnType<Fixture['watch']> & {
        start: number
        isClosed: boolean
        wanted: () => string[]
      })[] = []
      for (const action of actions) {
        const { revision, compactedRevision } = setting.machine
        if ('put' in action) {
          const text = `${revision}`.padEnd(9, '.')
          const value = bytes(text.padEnd(action.isLarge ? 70_000 : 0))
          setting.replica.run({
            type: 'putMany',
            puts: action.put.toSorted().map((key) => ({ key: bytes(key), value })),
          })
          for (const key of action.put.toSorted()) {
            const was = values.has(key) ? ` was ${values.get(key)}` : ''
            history.push({ revision: revision + 1, key, line: `${revision + 1} ${key}=${text}`, was })
            values.set(key, text)
          }
          setting.watches.applied()
        } else if ('from' in action) {
          const { from, to = 'z', previous } = action
          const start = Math.max(1, revision + 1 - action.back)
          const wanted = (): string[] =>
            history
              .filter(({ revision, key }) => revision >= start && key >= from && key < to)
              .map(({ line, was }) => line + (previous ? was : ''))
          for (let copy = 0; copy < 3; copy++)
            all.push({
              ...setting.watch({ from, to, previous, revision: start }),
              start,
              isClosed: false,
              wanted,
            })
        } else if ('turns' in action) {
          for (let turn = 0; turn < action.turns; turn++) for (const run of due.splice(0)) run()
        } else if ('toggle' in action) {
          const each = all[action.toggle % all.length]
          if (each !== undefined) each.client.congested = !each.client.congested
          each?.open.drained()
        } else if (action.rare === 'tick') clock.pass(PROGRESS_MS)
        else if (action.rare === 'compact') {
          const upTo = revision - (action.which % 12)
          if (upTo > compactedRevision) setting.replica.run({ type: 'compact', revision: upTo })
          setting.watches.applied()
        } else if (all.length > 0) {
          const each = all[action.which % all.length]!
          each.isClosed = true
          each.open.close()
        }
      }
      for (const { client, open } of all) {
        client.congested = false
        open.drained()
      }
      while (due.length > 0) due.shift()!()
      for (const { client, open, start, isClosed, wanted } of all) {
        const rest = wanted()
        const nextRevision = (): number => (rest.length === 0 ? Infinity : parseInt(rest[0]!))
        let told = 0
        for (const line of client.received) {
          if (line === 'COMPACTED') assert.ok(Math.max(start, told + 1) <= setting.machine.compactedRevision)
          else if (line.startsWith('@')) {
            assert.ok(Number(line.slice(1)) >= told, 'progress never goes back')
            told = Number(line.slice(1))
            assert.ok(told < nextRevision(), 'progress never overtakes an event')
          } else assert.equal(line, rest.shift())
        }
        if (isClosed || client.received.at(-1) === 'COMPACTED') continue
        assert.deepEqual(rest, [])
        assert.equal(open.isLive, start <= setting.machine.revision + 1)
        const last = client.received.findLast((line) => !line.startsWith('@'))
        assert.ok(last === undefined || told >= parseInt(last), 'the last revision is named')
      }
    })
    await fc.assert(property, { seed: 52, numRuns: 20 })
  })
})
