import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { queued } from '../api/support/locks-client.ts'
import { assertKeepsNoPools } from '../support/garbage.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

const LONG = { ttlMs: 600_000 }

let node: LiveNode
let root: BalsaClient
/** Has a namespace, whose prefix is joined to every key. */
let client: BalsaClient
const ended = Promise.withResolvers<void>()

const ignore = (promise: Promise<unknown>): void => void promise.catch(() => {})

/** Resolves once a task has started. It then runs until the tests end. */
function running(start: (task: () => Promise<void>) => Promise<unknown>): Promise<void> {
  return new Promise((resolve) => ignore(start(() => (resolve(), ended.promise))))
}

async function assertWaitersKeepNoPools(
  name: string,
  holders: number,
  join: (i: number) => Promise<unknown>,
): Promise<void> {
  await assertKeepsNoPools(async (i) => {
    ignore(join(i))
    await queued(client, name, holders + i + 1)
  })
}

describe("the library keeps no views of Node's buffer pool for", () => {
  before(async () => {
    node = await startLiveNode()
    root = new BalsaClient({ endpoints: [node.clientAddress] })
    client = root.namespace('app/')
  })
  after(async () => {
    ended.resolve()
    await root.close()
    await node.stop()
  })

  it('a namespace', () => assertKeepsNoPools((i) => Promise.resolve(client.namespace(`user/${i}/`))))

  it('a watch', () =>
    assertKeepsNoPools(async (i) => {
      const watch = client.watch({ from: `watched/${i}a`, to: `watched/${i}b` })
      await until('the watch to connect', () => watch.connected)
    }))

  it('a change that has not been consumed', async () => {
    const watch = client.watch({ key: 'buffered' }, { previous: true })
    let received = 0
    watch.progressed = (revision) => void (received = revision)
    await watch.begun
    await assertKeepsNoPools(async (i) => {
      const { revision } = await client.put('buffered', `${i}`)
      await until('the change', () => received >= revision)
    })
  })

  it('a loop that waits for its next change', () =>
    assertKeepsNoPools(async (i) => {
      const { revision } = await client.put(`loop/${i}`, 'value')
      const changes = client.watch({ key: `loop/${i}` }, { fromRevision: revision })[Symbol.asyncIterator]()
      const first = await changes.next()
      ignore(changes.next())
      return first
    }))

  it('a mirror and its entries', () =>
    assertKeepsNoPools(async (i) => {
      await client.put(`mirror/${i}/scanned`, 'value')
      const mirror = await client.mirror({ prefix: `mirror/${i}/` })
      await mirror.waitFor((await client.put(`mirror/${i}/watched`, 'value')).revision)
      return mirror
    }))

  it('results', () =>
    assertKeepsNoPools(async (i) => {
      const key = `result/${i}`
      return [
        await client.put(key, 'value'),
        await client.get(key),
        await client.cas(key, { value: 'other' }, 'new'),
        await client.update(key, () => 'new'),
        await client.transaction({ then: [{ get: key }] }),
        await client.scan({ key }).toArray(),
        await client.keys({ key }).toArray(),
        await client.list(key).toArray(),
        await client.history(key).toArray(),
        await client.delete(key),
      ]
    }))

  it('a lease', () => assertKeepsNoPools(() => client.lease(LONG)))

  it('a key with a TTL', () => assertKeepsNoPools((i) => client.put(`ttl/${i}`, 'value', LONG)))

  it('a lock', () => assertKeepsNoPools((i) => running((task) => client.lock(`held ${i}`, task, LONG))))

  it('a leader', () =>
    assertKeepsNoPools((i) => running((task) => client.lead(`led ${i}`, task, { value: 'me', ...LONG }))))

  it('a running job', () =>
    assertKeepsNoPools((i) =>
      running((task) => client.runOnce(`job ${i}`, task, { rememberMs: DAY_MS, lock: `lock ${i}`, ...LONG })),
    ))

  it('a waiter for a lock', () => assertWaitersKeepNoPools('lock', 0, () => client.lock('lock', LONG)))

  it('a waiter for a semaphore', () =>
    assertWaitersKeepNoPools('semaphore', 0, () => client.lock('semaphore', { permits: 3, ...LONG })))

  it('a candidate', () =>
    assertWaitersKeepNoPools('election', 0, () => client.elect('election', { value: 'me', ...LONG })))

  it('a waiter for a job', () =>
    assertWaitersKeepNoPools('job', 0, () =>
      client.runOnce('job', () => ended.promise, { rememberMs: DAY_MS, ...LONG }),
    ))

  it("a waiter for a job's lock", () =>
    assertWaitersKeepNoPools('named', 0, (i) =>
      client.runOnce(`named ${i}`, () => ended.promise, { rememberMs: DAY_MS, lock: 'named', ...LONG }),
    ))

  it('an observer of an election', () =>
    assertKeepsNoPools(async (i) => {
      await client.elect(`observed ${i}`, { value: 'me', ...LONG })
      const leaders = client.watchLeader(`observed ${i}`)[Symbol.asyncIterator]()
      await leaders.next()
      ignore(leaders.next())
    }))
})
