// A call belongs to the moment and the request in which it was made.
import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type ClientOptions, waitForRevision } from '../../src/index.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

let node: LiveNode
let client: BalsaClient
const connect = (options?: Partial<ClientOptions>) =>
  new BalsaClient({ endpoints: [node.clientAddress], ...options })

before(async () => {
  node = await startLiveNode()
  client = connect()
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('a buffer that is reused after the call', () => {
  function reusing<Result>(text: string, call: (bytes: Buffer) => Result): Result {
    const bytes = Buffer.from(text)
    const result = call(bytes)
    bytes.fill('x')
    return result
  }

  it('does not change the keys of an update', async () => {
    const team = client.namespace('team/')
    await reusing('one', (key) => team.update(key, () => '1'))
    await reusing('two', (key) => team.updateMany([key], () => ['2']))
    assert.deepEqual(await team.keyTexts({ prefix: '' }).toArray(), ['one', 'two'])
  })

  it('does not change the value of an update that waits for its turn', async () => {
    const scratch = Buffer.alloc(1)
    const append = (text: string) => client.update('scratch', () => (scratch.write(text), scratch))
    await Promise.all(['a', 'b', 'c'].map(append))
    const values = (await client.history('scratch').toArray()).map(({ entry }) => entry!.text())
    assert.deepEqual(values, ['c', 'b', 'a'])
  })

  it('does not change the range of a mirror', async () => {
    using mirror = await reusing('rules/', (prefix) => client.mirror({ prefix }))
    await waitForRevision(mirror, (await client.put('rules/1', '')).revision)
    assert.deepEqual([...mirror.keys()], ['rules/1'])
  })

  it('does not change the value of a later campaign', async () => {
    const stop = new AbortController()
    const values: string[] = []
    const term = async ({ key }: { key: string }) => {
      values.push((await client.delete(key, { previous: true })).previous!.text())
      if (values.length === 2) stop.abort()
    }
    await reusing('me', (value) => client.lead('boss', term, { value, stopSignal: stop.signal }))
    assert.deepEqual(values, ['me', 'me'])
  })
})

describe('the async context', () => {
  const user = new AsyncLocalStorage<string>()

  it('of the request that loads the library is not kept', async () => {
    const url = import.meta.resolve('../../src/client/network/detached.ts')
    const { detached } = (await user.run('ada', () => import(`${url}?again`))) as {
      detached: (run: () => unknown) => unknown
    }
    assert.equal(
      user.run('bob', () => detached(() => user.getStore())),
      undefined,
    )
  })

  it("of a hook is its own call's", async () => {
    const seen: string[] = []
    const note = (hook: string) => (call: { name: string }) =>
      void seen.push(`${hook} ${call.name} ${user.getStore()}`)
    await using shared = connect({ hooks: { onStart: note('start'), onEnd: note('end') } })
    await user.run('ada', () => shared.put('session', '', { ttlMs: 60_000 }))
    await user.run('bob', () => shared.touch('session'))
    await shared.get('session')
    const calls = ['put ada', 'get bob', 'renewLeases bob', 'get undefined']
    assert.deepEqual(
      seen,
      calls.flatMap((call) => [`start ${call}`, `end ${call}`]),
    )
  })

  it("of the logger, listeners and renewals is no request's", async () => {
    const seen = new Map<string, unknown>()
    const note = (what: string) => void seen.set(what, seen.get(what) ?? user.getStore())
    const log = (_: object, message: string) => note(message)
    const logger = { debug: log, info: log, warn: log, error: log }
    await using shared = user.run('ada', () =>
      connect({ logger, hooks: { onEnd: ({ name }) => name === 'renewLeases' && note(name) } }),
    )
    using mirror = await user.run('ada', async () => {
      shared.on('connect', () => note('connect'))
      await shared.lease({ ttlMs: 600 })
      return shared.mirror({ prefix: 'context/' })
    })
    mirror.on('change', () => note('change'))
    await Promise.all([once(mirror, 'change'), client.put('context/a', '')])
    await until('a renewal', () => seen.has('renewLeases'))
    for (const what of ['connected', 'connect', 'change', 'renewLeases'])
      assert.deepEqual([what, seen.has(what), seen.get(what)], [what, true, undefined])
  })
})
