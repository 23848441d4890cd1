import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { realRuntime } from '../support/client-stack.ts'
import { BalsaClient, type Change, type ChangesOptions, CompactedError } from '../../src/index.ts'
import { STAMP_VALID_MS } from '../../src/wire/keys/times.ts'
import { DIRECTORY_WITHOUT_SEGMENTS } from '../../src/storage/identity.ts'
import { unpackDirectory } from '../recorded/recording.ts'
import { withNode } from '../recorded/small-cluster.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const ALL = { prefix: '' }
const LONG_AGO = new Date(0)

async function listOf(changes: AsyncIterable<Change>): Promise<string[]> {
  const lines: string[] = []
  for await (const { keyText, previous, entry } of changes)
    lines.push(`${keyText} ${previous?.text() ?? '-'} ${entry?.text() ?? '-'}`)
  return lines
}

describe('client.changes', () => {
  let node: LiveNode
  let client: BalsaClient
  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  it('lists old and new values, and ends although the last revision is outside the range', async () => {
    const list = (options: ChangesOptions) => listOf(client.namespace('a/').changes(ALL, options))
    assert.deepEqual(await list({ since: LONG_AGO }), [])
    await client.put('a/k', '1')
    await client.put('a/k', '2')
    await client.delete('a/k')
    await client.put('b', '')
    assert.deepEqual(await list({ since: LONG_AGO }), ['k - 1', 'k 1 2', 'k 2 -'])
    assert.deepEqual(await list({ fromRevision: 3, toRevision: 3 }), ['k 1 2'])
    for (const fromRevision of [5, 6]) assert.deepEqual(await list({ fromRevision }), [])
    assert.deepEqual(await list({ fromRevision: 1, until: LONG_AGO }), [])
    for (const options of [{ fromRevision: 7 }, { fromRevision: 1, toRevision: 6 }])
      await assert.rejects(list(options), { reason: 'FUTURE_REVISION' })
  })

  it('splits the history at a time', async () => {
    const [time] = await client.timesOf([(await client.put('t', 'early')).revision])
    const between = new Date(time!.latest.getTime() + 1)
    await until('all earlier stamps to expire', () => Date.now() > between.getTime() + STAMP_VALID_MS + 50)
    await client.put('t', 'late')
    assert.deepEqual(await listOf(client.changes({ key: 't' }, { since: between })), ['t early late'])
    assert.deepEqual(await listOf(client.changes({ key: 't' }, { since: time!.date, until: between })), [
      't - early',
    ])
  })

  it('leaves out what is written during the loop, also after a pause for a slow caller', async () => {
    const pairs = Array.from({ length: 6000 }, (_, i) => [`many/${i}`, ''] as const)
    const { revision } = await client.putMany(pairs)
    for (let i = 0; i < 3; i++) await client.putMany(pairs)
    let count = 0
    for await (const { time } of client.changes({ prefix: 'many/' }, { fromRevision: revision })) {
      assert.ok(time)
      if (count++ === 0) await client.putMany(pairs)
    }
    assert.equal(count, 24_000)
  })

  it('fails if aborted midway', async () => {
    const controller = new AbortController()
    const changes = client
      .changes({ key: 't' }, { fromRevision: 1, signal: controller.signal })
      [Symbol.asyncIterator]()
    await changes.next()
    controller.abort()
    await assert.rejects(changes.next(), { code: 'ABORTED' })
  })

  it('times out if the cluster falls silent after the first read', async () => {
    const runtime = realRuntime()
    const { connector } = runtime
    const timers = new ManualClock()
    const [watch, startTimer] = [connector.watch.bind(connector), runtime.clock.after.bind(runtime.clock)]
    connector.watch = (endpoint, events) =>
      watch(endpoint, { ...events, message: () => void timers.advance(65_000) })
    runtime.clock.after = (ms, task) => (ms === 65_000 ? timers.after(ms, task) : startTimer(ms, task))
    await using deaf = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 }, runtime)
    await assert.rejects(listOf(deaf.changes({ key: 't' }, { fromRevision: 1 })), { code: 'TIMEOUT' })
  })

  it('refuses missing and contradictory bounds', () => {
    for (const options of [
      {},
      { since: LONG_AGO, fromRevision: 1 },
      { since: new Date(NaN) },
      { since: new Date(), until: LONG_AGO },
      { fromRevision: 3, toRevision: 2 },
      { fromRevision: 1, toRevision: 2, until: LONG_AGO },
    ])
      assert.throws(() => client.changes(ALL, options), { code: 'INVALID_ARGUMENT' })
  })

  it('refuses a start before the retained history, and names one that works', async () => {
    await client.compact(3)
    await assert.rejects(listOf(client.changes(ALL, { fromRevision: 3 })), { code: 'COMPACTED' })
    assert.deepEqual(await listOf(client.changes({ prefix: 'a/' }, { fromRevision: 4 })), ['a/k 2 -'])
    const error = await listOf(client.changes(ALL, { since: LONG_AGO })).catch((cause: unknown) => cause)
    assert.ok(error instanceof CompactedError)
    assert.equal(
      (await listOf(client.changes({ key: 't' }, { since: error.earliestTime }))).at(-1),
      't early late',
    )
  })

  it('needs a revision for changes from a release without times', async () => {
    const data = temporaryDirectory()
    unpackDirectory(DIRECTORY_WITHOUT_SEGMENTS, data)
    await withNode(data, async (other) => {
      const once = { key: 'once' }
      await assert.rejects(listOf(other.changes(once, { since: LONG_AGO })), { reason: 'TIME_NOT_RETAINED' })
      assert.deepEqual(await listOf(other.changes(once, { fromRevision: 1 })), ['once - 1'])
    })
  })
})
