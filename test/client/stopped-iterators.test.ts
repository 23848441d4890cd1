import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, waitForRevision } from '../../src/index.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

const RANGE = { prefix: 'k/' }
const NAMES = ['a', 'b', 'c', 'd']

let node: LiveNode
let client: BalsaClient
/** The revision that wrote all keys together. Each was then written once more. */
let first: number

const connect = () => new BalsaClient({ endpoints: [node.clientAddress] })

before(async () => {
  node = await startLiveNode()
  client = connect()
  first = (await client.putMany(NAMES.map((name) => [`k/${name}`, '']))).revision
  for (const name of NAMES) await client.put(`k/${name}`, 'again')
  for (const name of NAMES) await client.runOnce(`jobs/${name}`, () => {}, { rememberMs: Infinity })
})
after(async () => {
  await client.close()
  await node.stop()
})

type Iterate = (client: BalsaClient, signal: AbortSignal) => AsyncIterable<unknown>

const FINITE: Record<string, Iterate> = {
  scan: (from, signal) => from.scan(RANGE, { signal }),
  keys: (from, signal) => from.keys(RANGE, { signal }),
  keyTexts: (from, signal) => from.keyTexts(RANGE, { signal, pageSize: 1 }),
  list: (from, signal) => from.list('k/', { signal }),
  history: (from, signal) => from.history('k/a', { signal }),
  jobs: (from, signal) => from.jobs('jobs/', { signal }),
  changes: (from, signal) => from.changes(RANGE, { fromRevision: first, signal }),
  'changes of one revision': (from, signal) =>
    from.changes(RANGE, { fromRevision: first, toRevision: first, signal }),
}

const ENDLESS: Record<string, Iterate> = {
  watch: (from, signal) => from.watch(RANGE, { fromRevision: first, signal }),
  byRevision: (from, signal) => from.watch(RANGE, { fromRevision: first, signal }).byRevision(),
  watchLeader: (from, signal) => from.watchLeader('nobody', { signal }),
}

describe('an iterator that is stopped with items left', () => {
  for (const [name, iterate] of Object.entries({ ...FINITE, ...ENDLESS }))
    for (const way of ['an abort', 'the end of its client'])
      it(`yields nothing more: ${name} after ${way}`, async () => {
        await using own = connect()
        const stop = new AbortController()
        const items = iterate(own, stop.signal)[Symbol.asyncIterator]()
        assert.equal((await items.next()).done, false)
        // Lets the rest arrive.
        await own.count(RANGE)
        if (way === 'an abort') stop.abort()
        else await own.close()
        if (way === 'an abort' && name in ENDLESS) assert.equal((await items.next()).done, true)
        else await assert.rejects(items.next(), { code: 'ABORTED' })
      })

  it('is not what `changes` becomes for a slow reader', async () => {
    let count = 0
    for await (const { key } of client.changes(RANGE, { fromRevision: first }))
      count += await client.count({ key })
    assert.equal(count, 2 * NAMES.length)
  })
})

describe('a closed watch', () => {
  for (const [taken, delivered] of [
    [1, -1],
    [NAMES.length, 0],
    [NAMES.length + 1, 1],
  ] as const)
    it(`counts only whole revisions after ${taken} changes`, async () => {
      const watch = client.watch(RANGE, { fromRevision: first })
      const seen: unknown[] = []
      for await (const change of watch) if (seen.push(change) === taken) watch.close()
      assert.deepEqual([seen.length, watch.revision], [taken, first + delivered])
    })

  it('can be resumed although it had not begun', () => {
    const watch = client.watch(RANGE, { fromRevision: first, signal: AbortSignal.abort() })
    assert.equal(watch.revision + 1, first)
  })

  it('keeps its revision while others go on with its stream', async () => {
    using other = client.watch({ prefix: 'shared/' })
    const closed = client.watch({ prefix: 'shared/' })
    await Promise.all([other.begun, closed.begun])
    closed.close()
    const { revision } = await client.put('shared/a', '')
    await other[Symbol.asyncIterator]().next()
    assert.ok(closed.revision < revision)
  })
})

describe('a closed mirror', () => {
  it('emits nothing more, even within a revision', async () => {
    using witness = await client.mirror({ prefix: 'm/' })
    const mirror = await client.mirror({ prefix: 'm/' })
    const events: string[] = []
    mirror.on('change', ({ keyText }) => (events.push(keyText), mirror.close()))
    mirror.on('batch', () => events.push('batch'))
    const [one, other] = await Promise.all([client.putMany({ 'm/a': '', 'm/b': '' }), client.put('m/c', '')])
    await waitForRevision(witness, other.revision)
    await until('the first event', () => events.length > 0)
    assert.deepEqual([events, [...mirror.keys()], mirror.revision], [['m/a'], ['m/a', 'm/b'], one.revision])
  })
})

describe('a watch that nobody reads', () => {
  it('stops receiving large values, and later delivers them all', async () => {
    const value = Buffer.alloc(2 ** 20)
    using idle = client.watch({ key: 'large' }, { previous: true })
    await idle.begun
    let last = 0
    for (let i = 0; i < 20; i++) last = (await client.put('large', value)).revision
    await until('the pause', () => idle.isBehind)
    let count = 0
    for await (const { revision } of idle) if ((count++, revision === last)) break
    assert.equal(count, 20)
  })
})
