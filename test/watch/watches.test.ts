import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StateMachine } from '../../src/kv/types.ts'
import type { NewsForm } from '../../src/watch/events.ts'
import { PROGRESS_MS, Watches } from '../../src/watch/watches.ts'
import { type WatchRequest, watchResponse } from '../../src/wire/watch.ts'
import { bytes, inherit, Replica } from '../kv/support.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** A client of a watch: what it was sent, such as `2 a=1`, and `@3` for everything up to 3. */
class Client {
  user: string | undefined
  readonly got: string[] = []
  last: Uint8Array | undefined
  congested = false
  isOver = false

  send(message: Uint8Array): void {
    assert.ok(!this.isOver)
    this.last = message
    const { revision, events, error } = watchResponse.decode(message)
    for (const { entry, previous } of events) {
      const text = (value: Uint8Array | undefined): string =>
        Buffer.from(value ?? [])
          .toString()
          .slice(0, 9)
      const now = entry.version === 0 ? ' deleted' : `=${text(entry.value)}`
      this.got.push(
        `${entry.modRevision} ${text(entry.key)}${now}${previous ? ` was ${text(previous.value)}` : ''}`,
      )
    }
    this.got.push(error === undefined ? `@${revision}` : error.code)
  }

  end(): void {
    this.isOver = true
  }

  /** Returns what has come since the last call. */
  take(): string[] {
    return this.got.splice(0)
  }
}

const TUNING = { rowChanges: 3, cacheBytes: 0 }

/** A node with its watches. */
class Setting {
  readonly clock = new ManualClock()
  replica: Replica
  readonly watches: Watches
  isCurrent = true

  private constructor(replica: Replica) {
    this.replica = replica
    this.watches = new Watches({
      mayServe: () => true,
      state: this,
      clock: this.clock,
      isCurrent: () => this.isCurrent,
      failed: (error) => assert.fail(String(error)),
    })
  }

  static async create(): Promise<Setting> {
    return new Setting(await Replica.create({}, TUNING))
  }

  get machine(): StateMachine {
    return this.replica.machine
  }

  /** A snapshot brings the node to the state of another one. */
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
  it('send news as it comes, and how far everything was sent', async () => {
    const setting = await Setting.create()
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

  it('begin in the past, and go on with the present', async () => {
    const setting = await Setting.create()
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
    const setting = await Setting.create()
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

  it('go on after a snapshot, also if it brings what they have waited for', async () => {
    const setting = await Setting.create()
    setting.put('a', '2')
    const live = setting.watch()
    const early = setting.watch({ revision: 4 })
    await setting.clock.settle()
    const other = await Replica.create({}, TUNING)
    for (let i = 2; i <= 5; i++) other.put('a', `${i}`)
    setting.replace(other)
    await setting.clock.advance(2 * PROGRESS_MS)
    setting.put('a', '6')
    assert.deepEqual(live.client.take(), ['@2', '3 a=3', '4 a=4', '5 a=5', '@5', '@5', '6 a=6', '@6'])
    assert.deepEqual(early.client.take(), ['4 a=4', '5 a=5', '@5', '@5', '6 a=6', '@6'])
  })

  it('keep nothing for a client that does not read, and go on later without a gap', async () => {
    const setting = await Setting.create()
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
    const got = slow.client.take().filter((each) => !each.startsWith('@'))
    assert.deepEqual(
      got,
      Array.from({ length: 9 }, (_, i) => `${i + 2} a=${i + 2}`),
    )
  })

  it('are read for together if they are behind together', async () => {
    const setting = await Setting.create()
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

  it('go on if another stream of the client was what held them up', async () => {
    const setting = await Setting.create()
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
    const setting = await Setting.create()
    for (let i = 2; i <= 9; i++) setting.put('a', `${i}`)
    const slow = setting.watch({ revision: 6 })
    slow.client.congested = true
    await setting.clock.settle()
    setting.replica.run({ type: 'compact', revision: 6 })
    slow.client.congested = false
    slow.open.drained()
    await setting.clock.settle()
    assert.deepEqual(slow.client.take(), ['COMPACTED'])
    assert.ok(slow.client.isOver)
    assert.equal(setting.watches.size, 0)
    const after = setting.watch({ revision: 7 })
    await setting.clock.settle()
    assert.equal(after.client.take()[0], '7 a=7')
  })

  it('go on in a restored cluster from what it has inherited, and end if they have seen more', async () => {
    const setting = await Setting.create()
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
    // Its log begins again, which is no matter here.
    setting.replica.log.entries.length = setting.machine.applied.index
    setting.put('a', 'new')
    const news = '1005 a=new,@1005'
    assert.deepEqual(await outcomes(), [news, news, '', '', '', news, news])
  })

  it('name a revision only with its last change, however many messages it takes', async () => {
    const setting = await Setting.create()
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

  it('are sent a large deletion in parts: live ones together, late ones from where they are', async () => {
    const setting = await Setting.create()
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
    const first = live.client.got.length
    assert.ok(first > 1000 && first < 8000, `${first} at once`)
    assert.deepEqual([live.client.got.at(-1), live.open.isLive], ['@2', false])
    // One that comes in between, one that does not read for a while, and a change after the deletion.
    const late = setting.watch({ revision: 3 })
    slow.client.congested = true
    setting.put('x', '1')
    await setting.clock.settle()
    slow.client.congested = false
    slow.open.drained()
    await setting.clock.settle()
    const events = [...names.map((name) => `3 ${name} deleted`), '4 x=1']
    for (const { client, open } of [live, slow, late]) {
      const got = client.take()
      assert.deepEqual(
        got.filter((line) => !line.startsWith('@')),
        events,
      )
      assert.deepEqual([got.at(-1), open.isLive], ['@4', true])
      const whole = got.findIndex((line) => line === '@3' || line === '@4')
      assert.ok(whole > got.indexOf('3 k18999 deleted'), 'a revision is named with its last change')
    }
    assert.deepEqual(other.client.take(), ['4 x=1', '@4'])
  })

  it('end if a compaction overtakes a large deletion that live ones are being sent', async () => {
    const setting = await Setting.create()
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
    assert.equal(client.got.at(-1), '@2')
    setting.replica.run({ type: 'compact', revision: 3 })
    setting.watches.applied()
    setting.replica.checkpoint()
    // Some nodes would have what was replaced, others not any more.
    setting.replica.cleanUp()
    await setting.clock.settle()
    assert.equal(client.got.at(-1), 'COMPACTED')
    assert.ok(client.isOver)
  })

  it('hear what is replaced from before a compaction at once, or later if their form of news has it', async () => {
    const setting = await Setting.create()
    const news: string[] = []
    const form = (beginsAnew: boolean): NewsForm<string> => ({
      name: `${beginsAnew}`,
      beginsAnew,
      begin() {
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
      farewell: ({ code }) => code,
    })
    const sink = { user: undefined, congested: false, send: (text: string) => news.push(text), end() {} }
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

  it('tell quiet clients how far the node is, unless it knows no leader', async () => {
    const setting = await Setting.create()
    const { client } = setting.watch({ from: 'x', to: 'y' })
    await setting.clock.advance(PROGRESS_MS)
    client.take()
    setting.put('a', '1')
    await setting.clock.advance(PROGRESS_MS)
    assert.deepEqual(client.take(), ['@2'])
    setting.isCurrent = false
    await setting.clock.advance(3 * PROGRESS_MS)
    assert.deepEqual(client.take(), [])
  })
})
