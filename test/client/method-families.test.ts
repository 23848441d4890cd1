import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { BalsaClient, type Listing, type LockOptions, waitForRevision } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

type IterableMethod = {
  [Name in keyof BalsaClient]-?: BalsaClient[Name] extends (...args: never[]) => AsyncIterable<unknown>
    ? Name
    : never
}[keyof BalsaClient]

const RANGE = { prefix: 'job' }

/** The type checker finds a method that is missing here. Watches never end, so they cannot be collected. */
const LISTINGS: Record<
  Exclude<IterableMethod, 'watch' | 'watchLeader'>,
  (client: BalsaClient, signal?: AbortSignal) => Listing<unknown>
> = {
  scan: (client, signal) => client.scan(RANGE, { signal }),
  keys: (client, signal) => client.keys(RANGE, { signal }),
  keyTexts: (client, signal) => client.keyTexts(RANGE, { signal }),
  list: (client, signal) => client.list('job', { signal }),
  history: (client, signal) => client.history('job/done', { signal }),
  changes: (client, signal) => client.changes(RANGE, { fromRevision: 1, signal }),
  jobs: (client, signal) => client.jobs('job', { signal }),
}

const WAITS: Record<string, (client: BalsaClient, name: string, options: LockOptions) => Promise<unknown>> = {
  lock: (client, name, options) => client.lock(name, options),
  'lock with a task': (client, name, options) => client.lock(name, () => assert.fail(), options),
  runOnce: (client, name, options) =>
    client.runOnce(name, () => assert.fail(), { rememberMs: DAY_MS, ...options }),
  elect: (client, name, options) => client.elect(name, options),
  lead: (client, name, options) => client.lead(name, () => assert.fail(), options),
}

describe('similar methods', () => {
  let node: LiveNode
  let root: BalsaClient

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    root = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })

  after(async () => {
    await root.close()
    await node.stop()
  })

  for (const prefix of ['', 'team/'])
    describe(prefix ? 'in a namespace' : 'of a plain client', () => {
      let client: BalsaClient

      before(async () => {
        client = prefix ? root.namespace(prefix) : root
        await client.runOnce('job', () => {}, { rememberMs: Infinity })
      })

      for (const [method, list] of Object.entries(LISTINGS))
        it(`have toArray: ${method}`, async () => {
          const iterate = () => Array.fromAsync<unknown>(list(client))
          const toArray = (signal?: AbortSignal) =>
            (list(client, signal) as { toArray(): Promise<unknown[]> }).toArray()
          // The upper bound of the newest writes' time changes when the leader stamps the next entry.
          let items, array
          do [items, array] = [await iterate(), await toArray()]
          while (!isDeepStrictEqual(await iterate(), items))
          assert.ok(items.length > 0)
          assert.deepEqual(array, items)
          await assert.rejects(toArray(AbortSignal.abort()), { code: 'ABORTED' })
        })

      for (const [method, wait] of Object.entries(WAITS))
        for (const option of ['signal', 'stopSignal'])
          it(`wait even for their own client, until ${option} is aborted: ${method}`, async () => {
            const name = `${method} ${option}`
            await assert.rejects(wait(client, name, { [option]: {} }), { code: 'INVALID_ARGUMENT' })
            await using _held = await client.lock(name)
            const [used, { signal }] = [new AbortController(), new AbortController()]
            const outcome = wait(client, name, { signal, stopSignal: signal, [option]: used.signal })
            await until('a waiter', async () => (await client.count({ prefix: `${name}/` })) === 2)
            used.abort()
            await (method === 'lead' ? outcome : assert.rejects(outcome, { code: 'ABORTED' }))
            assert.deepEqual(getEventListeners(signal, 'abort'), [])
          })

      it('return a revision that a mirror can wait for', async () => {
        using mirror = await client.mirror({ prefix: 'm/' })
        const writes: [() => Promise<{ revision: number }>, string?][] = [
          [() => client.put('m/a', '1'), '1'],
          [() => client.cas('m/a', { value: '1' }, '2'), '2'],
          [() => client.update('m/a', () => '3'), '3'],
          [() => root.put('elsewhere', ''), '3'],
          [() => client.cas('m/a', { absent: true }, '4'), '3'],
          [() => client.delete('m/a')],
          [() => client.putMany({ 'm/a': '5' }), '5'],
          [() => client.deleteRange({ prefix: 'm/' })],
        ]
        for (const [write, expected] of writes) {
          const { revision } = await write()
          await waitForRevision(mirror, revision)
          assert.ok(mirror.revision >= revision)
          assert.equal(mirror.get('m/a')?.text(), expected)
        }
      })
    })
})
