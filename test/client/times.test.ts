import assert from 'node:assert/strict'
import { after, before, describe, it, mock } from 'node:test'
import { queryTimes, TimesCall, type TimesSource } from '../../src/client/keys/times.ts'
import { systemClock } from '../../src/common/clock.ts'
import { BalsaClient, InvalidArgumentError, type ReadOptions, TimeoutError } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { realRuntime } from '../support/client-stack.ts'

const START = Date.now()
const minute = (count: number): Date => new Date(START + count * 60_000)
const ALL = { prefix: '' }

describe('the times of revisions', () => {
  let nowMs = START
  let node: LiveNode
  let root: BalsaClient
  let client: BalsaClient

  const reads = {
    get: async (options: ReadOptions) => [await client.get('a', options)],
    getMany: (options: ReadOptions) => client.getMany(['a', 'missing'], options),
    read: async (options: ReadOptions) => (await client.read(['a'], options)).entries,
    scan: async (options: ReadOptions) => client.scan(ALL, { ...options, pageSize: 1 }).toArray(),
    history: async (options: ReadOptions) =>
      (await client.history('a', { ...options, pageSize: 1 }).toArray()).map(({ entry }) => entry),
  }
  const keyReads = {
    count: (options: ReadOptions) => client.count(ALL, options),
    keys: async (options: ReadOptions) => client.keys(ALL, options).toArray(),
    keyTexts: async (options: ReadOptions) => client.keyTexts(ALL, options).toArray(),
    list: async (options: ReadOptions) => client.list('', options).toArray(),
  }

  before(async () => {
    mock.method(Date, 'now', () => nowMs)
    await allFeatures([(node = await startLiveNode())])
    root = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    client = root.namespace('app/')
    for (const write of [
      () => client.putMany({ a: '1', b: '1' }),
      () => client.put('a', '2'),
      () => client.delete('b'),
    ]) {
      nowMs += 60_000
      await write()
    }
  })
  after(async () => {
    mock.restoreAll()
    await root.close()
    await node.stop()
  })

  for (const [name, read] of Object.entries(reads))
    it(`are in the entries of ${name} only on request`, async () => {
      const [timed] = await read({ times: true })
      assert.deepEqual(
        [timed?.keyText, timed?.created?.date, timed?.modified?.date],
        ['a', minute(1), minute(2)],
      )
      const [plain] = await read({})
      assert.ok(!('created' in plain!) && !('modified' in plain!))
    })

  for (const [name, read] of Object.entries({ ...reads, ...keyReads }))
    it(`select the revision of ${name}`, async () => {
      assert.deepEqual(await read({ at: minute(1.5) }), await read({ revision: 2 }))
      for (const options of [{ at: minute(1), revision: 2 }, { at: new Date(NaN) }, { at: START as never }])
        await assert.rejects(read(options), { reason: 'INVALID_REQUEST' })
      await assert.rejects(read({ at: minute(-1) }), { code: 'COMPACTED', reason: 'TIME_NOT_RETAINED' })
      await assert.rejects(read({ at: minute(9) }), { reason: 'FUTURE_REVISION' })
    })

  it('are looked up in any order and number', async () => {
    const times = await client.timesOf([4, 2, 4, ...Array.from({ length: 2500 }, (_, i) => 100 + i)])
    assert.deepEqual(
      times.slice(0, 4).map((time) => time?.date),
      [minute(3), minute(1), minute(3), undefined],
    )
  })

  it('reach only the watches that request them', async () => {
    using plain = client.watch(ALL, { previous: true })
    using timed = client.watch(ALL, { previous: true, times: true })
    await Promise.all([plain.begun, timed.begun])
    nowMs += 60_000
    await client.delete('a')
    for await (const change of plain) {
      assert.deepEqual(Object.keys(change), ['type', 'key', 'keyText', 'revision', 'previous'])
      break
    }
    for await (const { time, previous } of timed) {
      assert.deepEqual([time?.date, previous?.modified?.date], [minute(4), minute(2)])
      break
    }
  })

  it('are accepted by a client whose clock is behind', async () => {
    const runtime = realRuntime()
    const clock = { ...runtime.clock, timeOfDay: () => START }
    await using behind = new BalsaClient({ endpoints: [node.clientAddress] }, { ...runtime, clock })
    assert.deepEqual(await behind.revisionAt(minute(2.5)), {
      revision: 3,
      approximate: false,
      ambiguous: false,
    })
  })

  it('require a login, and give no access to other keys', async () => {
    for (const change of [
      { action: 'addUser', user: 'root', password: 'secret' },
      { action: 'grantRole', user: 'root', role: 'root' },
      { action: 'addUser', user: 'web', password: 'secret' },
      { action: 'addRole', role: 'web' },
      { action: 'grantRole', user: 'web', role: 'web' },
      { action: 'grantPermission', role: 'web', range: { key: 'app/a' }, read: true },
      { action: 'enable' },
    ] as const)
      await root.changeAccessControl(change)
    const login = { user: 'web', password: 'secret' }
    await using web = new BalsaClient({ endpoints: [node.clientAddress], login, timeoutMs: 60_000 })
    const options = { at: minute(1.5), times: true }
    assert.deepEqual((await web.get('app/a', options))?.modified?.date, minute(1))
    await assert.rejects(web.get('app/b', options), { code: 'PERMISSION_DENIED' })
    await assert.rejects(root.timesOf([2]), { code: 'UNAUTHENTICATED' })
    await assert.rejects(root.revisionAt(minute(1)), { code: 'UNAUTHENTICATED' })
  })
})

describe('a lookup of times', () => {
  const failingWith = (error: InvalidArgumentError | TimeoutError): TimesSource => ({
    clock: systemClock(),
    timeoutMs: 1000,
    waitsForRateLimit: false,
    readTimes: (_query, _options, _complete, reject) => reject(error),
  })

  it('reports its errors', async () => {
    for (const error of [new InvalidArgumentError('at least one key is required'), new TimeoutError('')])
      await assert.rejects(queryTimes(failingWith(error), { revisions: [2] }), error)
  })

  it('gets the rest of the timeout, or all of it if the call waits for a rate limit', () => {
    let nowMs = 0
    const clock = { ...systemClock(), now: () => nowMs }
    const calls = [false, true].map(
      (waitsForRateLimit) =>
        new TimesCall({ ...failingWith(new TimeoutError('')), clock, waitsForRateLimit }),
    )
    nowMs = 600
    assert.deepEqual(
      calls.map((call) => call.nextOptions().timeoutMs),
      [400, 1000],
    )
  })
})
