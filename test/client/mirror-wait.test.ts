import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { describe, it } from 'node:test'
import { Mirror, waitForRevision } from '../../src/client/watches/mirror.ts'
import { Reporter } from '../../src/client/monitoring/reporter.ts'
import { type ErrorDetail, refusal } from '../../src/wire/errors/error-detail.ts'
import { watchResponse } from '../../src/wire/keys/watch.ts'
import { Outcome, warmCluster } from './support.ts'

/** A connected mirror at revision 5. Stream 0 is its watch, and a reload takes it to revision 50. */
async function setUp() {
  const { cluster, clock, client } = await warmCluster()
  const scans = [5, 50]
  const mirror = await Mirror.open(
    {
      scan: () => ({ revision: scans.shift(), async *[Symbol.asyncIterator]() {} }) as never,
      watch: (fromRevision) => client.watch({ key: 'k' }, { fromRevision }),
    },
    { clock, reporter: new Reporter(), isClientClosed: () => false, timeoutMs: 5000 },
  )

  /** Responds on a stream, with a put at each of the revisions in `puts`. */
  async function respond(stream: number, revision: number, puts: number[] = [], error?: ErrorDetail) {
    const entry = { key: Buffer.from('k'), value: Buffer.from('v'), createRevision: 6, version: 1, lease: 0n }
    const events = puts.map((modRevision) => ({ entry: { ...entry, modRevision }, previous: undefined }))
    cluster.watches.at(stream)!.listener.message(watchResponse.encode({ revision, events, error }))
    await clock.settle()
  }

  await clock.advance(20)
  await respond(0, 5)
  const openStreams = () => cluster.watches.filter(({ isOpen }) => isOpen).length
  return { cluster, clock, client, mirror, respond, openStreams }
}

describe('waiting for a revision of a mirror', () => {
  it('sends nothing if the revision has arrived, or arrives soon', async () => {
    const { cluster, clock, mirror, respond } = await setUp()
    await waitForRevision(mirror, 5)
    const seen = waitForRevision(mirror, 7).then(() => mirror.get('k')?.modRevision)
    await respond(0, 7, [6, 7])
    assert.equal(await seen, 7)
    await Promise.all([waitForRevision(mirror, 8), respond(0, 8)])
    await clock.advance(1000)
    assert.equal(cluster.watches.length, 1)
  })

  it('needs no keepalive for a revision outside the range, even after a node that lags or refuses', async () => {
    const { clock, mirror, respond, openStreams } = await setUp()
    const all = Promise.all([7, 8, 9].map((revision) => waitForRevision(mirror, revision)))
    await clock.advance(50)
    assert.equal(openStreams(), 2)
    await respond(1, 6)
    await clock.advance(50)
    await respond(2, 0, [], refusal('RESOURCE_EXHAUSTED', 'too many watches'))
    await clock.advance(50)
    await respond(3, 9)
    await all
    await clock.advance(1000)
    assert.deepEqual([mirror.revision, openStreams()], [9, 1])
  })

  it('continues until the map has a change that another node has already reported', async () => {
    const { clock, mirror, respond } = await setUp()
    const seen = new Outcome(waitForRevision(mirror, 9).then(() => mirror.has('k')))
    await clock.advance(50)
    await respond(1, 9, [7])
    assert.deepEqual([seen.settled, mirror.revision], [false, 6])
    await respond(0, 9, [7])
    await clock.advance(50)
    assert.equal(seen.value, true)
  })

  it('outlasts a silent node by default', async () => {
    const { clock, mirror, respond } = await setUp()
    const waiting = waitForRevision(mirror, 6)
    await clock.advance(7000)
    assert.equal(mirror.connected, false)
    await respond(-1, 6, [6])
    await waiting
  })

  for (const code of ['COMPACTED', 'RESTORED'] as const)
    it(`outlasts a reload after ${code}`, async () => {
      const { clock, mirror, respond } = await setUp()
      const [early, late] = [waitForRevision(mirror, 50), waitForRevision(mirror, 51)]
      await respond(0, 0, [], refusal(code, 'gone'))
      await early
      await clock.advance(50)
      await respond(-1, 51, [51])
      await late
    })

  for (const [cause, code] of [
    ['a timeout', 'TIMEOUT'],
    ['an abort', 'ABORTED'],
    ['closing the mirror', 'ABORTED'],
    ['closing the client', 'ABORTED'],
    ['an error', 'PERMISSION_DENIED'],
  ] as const)
    it(`rejects, and leaves nothing behind, after ${cause}`, async () => {
      const { clock, client, mirror, respond, openStreams } = await setUp()
      const abort = new AbortController()
      const { signal } = abort
      mirror.on('error', () => {})
      const rejected = assert.rejects(waitForRevision(mirror, 9, { signal, timeoutMs: 500 }), {
        code,
        message: /^waitFor/,
      })
      await clock.advance(50)
      if (cause === 'an abort') abort.abort()
      if (cause === 'closing the mirror') mirror.close()
      if (cause === 'closing the client') void client.close()
      if (cause === 'an error') await respond(0, 0, [], refusal(code, 'denied'))
      await clock.advance(1000)
      await rejected
      assert.equal(openStreams(), mirror.connected ? 1 : 0)
      assert.deepEqual(getEventListeners(signal, 'abort'), [])
      if (cause !== 'a timeout') await assert.rejects(waitForRevision(mirror, 5, { signal }), { code })
    })

  it('rejects invalid arguments', async () => {
    const { mirror } = await setUp()
    const invalid = { code: 'INVALID_ARGUMENT' }
    for (const other of [undefined, new Map(), Promise.resolve(mirror)])
      await assert.rejects(waitForRevision(other as never, 5), invalid)
    for (const revision of [undefined, 0, 1.5, '5', { revision: 5 }])
      await assert.rejects(waitForRevision(mirror, revision as never), invalid)
    for (const options of [100, { timeout: 1 }, { timeoutMs: 0 }, { signal: {} }])
      await assert.rejects(waitForRevision(mirror, 5, options as never), invalid)
  })
})
